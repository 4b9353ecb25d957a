/* Ready messages that the cursor has passed: a heap of those that came back (a lower position first, within a
 * higher priority), and for priority queues a ring a priority of those never delivered. 16 bytes an entry;
 * not synchronised. */
#ifndef GM_QUEUE_HEAP_H
#define GM_QUEUE_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct queue_entry {
    uint64_t offset_flags; /* as in struct queue_handle */
    uint32_t size;         /* of the body */
    uint32_t removed : 1;  /* in a ring: it only keeps its place */
    uint32_t at_back : 1;  /* in the heap: it follows the undelivered messages below its position */
    uint32_t moved : 30;   /* in the heap: its position minus its offset */
};
#define QUEUE_MOVED_MAX 0x3fffffff /* too far to store: it follows all others */

static inline int64_t queue_entry_offset(const struct queue_entry *e)
{
    return (int64_t)(e->offset_flags >> 16);
}
static inline uint8_t queue_entry_priority(const struct queue_entry *e)
{
    return (uint8_t)e->offset_flags;
}
static inline int64_t queue_entry_position(const struct queue_entry *e)
{
    return e->moved == QUEUE_MOVED_MAX ? INT64_MAX : queue_entry_offset(e) + e->moved;
}

struct queue_heap {
    struct queue_entry *entries; /* owned; entries[0] is next */
    size_t count, cap;
};
void queue_heap_push(struct queue_heap *h, struct queue_entry e);
struct queue_entry queue_heap_pop(struct queue_heap *h); /* not empty */
void queue_heap_remove(struct queue_heap *h, size_t i);  /* entries[i] */
void queue_heap_fini(struct queue_heap *h);

struct queue_ring {
    struct queue_entry *entries; /* owned; cap is a power of two */
    uint32_t head, count, cap;
    uint32_t removed; /* of `count`; never the first */
};
void queue_ring_push(struct queue_ring *r, struct queue_entry e);
void queue_ring_push_front(struct queue_ring *r, struct queue_entry e);
struct queue_entry queue_ring_pop(struct queue_ring *r); /* not empty */
static inline struct queue_entry *queue_ring_at(const struct queue_ring *r, uint32_t i)
{
    return &r->entries[(r->head + i) & (r->cap - 1)];
}
bool queue_ring_remove(struct queue_ring *r, int64_t offset); /* of ascending ones; false: it is not there */
void queue_ring_fini(struct queue_ring *r);

#endif
