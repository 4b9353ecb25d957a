#include "queue/heap.h"

#include "base/check.h"
#include "base/mem.h"
#include "queue/memory.h"

/* Higher priority first, then the lower position. */
static inline bool before(const struct queue_entry *a, const struct queue_entry *b)
{
    uint8_t pa = queue_entry_priority(a), pb = queue_entry_priority(b);

    if (pa == pb && a->at_back != b->at_back)
        return b->at_back;
    if (pa == pb && queue_entry_position(a) != queue_entry_position(b))
        return queue_entry_position(a) < queue_entry_position(b);
    return pa != pb ? pa > pb : a->offset_flags < b->offset_flags;
}

void queue_heap_push(struct queue_heap *h, struct queue_entry e)
{
    size_t i = h->count++;

    if (i == h->cap) {
        h->cap = h->cap == 0 ? 8 : h->cap * 2;
        queue_memory_resized(sizeof(e), i, h->cap);
        h->entries = mem_realloc(h->entries, h->cap * sizeof(*h->entries));
    }
    while (i > 0 && before(&e, &h->entries[(i - 1) / 2])) {
        h->entries[i] = h->entries[(i - 1) / 2];
        i = (i - 1) / 2;
    }
    h->entries[i] = e;
}

/* Puts e where i is free, or below it. */
static void sink(struct queue_heap *h, size_t i, struct queue_entry e)
{
    for (;;) {
        size_t child = 2 * i + 1;

        if (child >= h->count)
            break;
        if (child + 1 < h->count && before(&h->entries[child + 1], &h->entries[child]))
            child++;
        if (!before(&h->entries[child], &e))
            break;
        h->entries[i] = h->entries[child];
        i = child;
    }
    h->entries[i] = e;
}

struct queue_entry queue_heap_pop(struct queue_heap *h)
{
    struct queue_entry top = h->entries[0];

    DCHECK(h->count > 0);
    h->count--;
    sink(h, 0, h->entries[h->count]);
    if (h->count == 0 && h->cap > 64)
        queue_heap_fini(h);
    return top;
}

void queue_heap_remove(struct queue_heap *h, size_t i)
{
    struct queue_entry gone = h->entries[i];

    DCHECK(i < h->count);
    /* Everything above it is before it: what rises into each place from above keeps the order. */
    for (; i > 0; i = (i - 1) / 2)
        h->entries[i] = h->entries[(i - 1) / 2];
    h->entries[0] = gone;
    (void)queue_heap_pop(h);
}

void queue_heap_fini(struct queue_heap *h)
{
    queue_memory_resized(sizeof(*h->entries), h->cap, 0);
    mem_free(h->entries);
    *h = (struct queue_heap){0};
}

void queue_ring_push(struct queue_ring *r, struct queue_entry e)
{
    if (r->count == r->cap) {
        uint32_t cap = r->cap == 0 ? 8 : r->cap * 2;
        struct queue_entry *entries = mem_alloc(cap * sizeof(*entries));

        for (uint32_t i = 0; i < r->count; i++)
            entries[i] = *queue_ring_at(r, i);
        mem_free(r->entries);
        r->entries = entries;
        r->head = 0;
        queue_memory_resized(sizeof(e), r->cap, cap);
        r->cap = cap;
    }
    r->entries[(r->head + r->count++) & (r->cap - 1)] = e;
}

void queue_ring_push_front(struct queue_ring *r, struct queue_entry e)
{
    queue_ring_push(r, e); /* for its room */
    r->head = (r->head - 1) & (r->cap - 1);
    *queue_ring_at(r, 0) = e;
}

struct queue_entry queue_ring_pop(struct queue_ring *r)
{
    struct queue_entry e = *queue_ring_at(r, 0);

    DCHECK(r->count > 0);
    r->head = (r->head + 1) & (r->cap - 1);
    for (r->count--; r->removed > 0 && queue_ring_at(r, 0)->removed; r->removed--, r->count--)
        r->head = (r->head + 1) & (r->cap - 1);
    if (r->count == 0 && r->cap > 64)
        queue_ring_fini(r);
    return e;
}

static void close_gaps(struct queue_ring *r)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->count; i++) {
        if (!queue_ring_at(r, i)->removed)
            *queue_ring_at(r, kept++) = *queue_ring_at(r, i);
    }
    r->count = kept;
    r->removed = 0;
}

bool queue_ring_remove(struct queue_ring *r, int64_t offset)
{
    uint32_t low = 0, high = r->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (queue_entry_offset(queue_ring_at(r, middle)) < offset)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == r->count || queue_entry_offset(queue_ring_at(r, low)) != offset || queue_ring_at(r, low)->removed)
        return false;
    if (low == 0) {
        queue_ring_pop(r);
        return true;
    }
    queue_ring_at(r, low)->removed = 1;
    if (++r->removed > r->count / 2)
        close_gaps(r);
    return true;
}

void queue_ring_fini(struct queue_ring *r)
{
    queue_memory_resized(sizeof(*r->entries), r->cap, 0);
    mem_free(r->entries);
    *r = (struct queue_ring){0};
}
