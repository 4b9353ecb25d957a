/* The elements of a large sorted set in their order: by score, then by the bytes of their names. A B+ tree
 * whose branches count what is below them, so that a place is found as quickly as an element.
 *
 * It borrows the elements (members.c), which stay where they are while they are in it, and keeps the scores.
 * Under the partition's lock. */
#ifndef GM_KV_ZSET_ORDER_H
#define GM_KV_ZSET_ORDER_H

#include <stdbool.h>
#include <stdint.h>

struct order;

struct order_item {
    double score;
    const void *element;
};

struct order *order_new(void);
void order_free(struct order *o);
uint64_t order_bytes(const struct order *o); /* in the allocator's classes */
void order_insert(struct order *o, double score, const void *element);
void order_remove(struct order *o, double score, const void *element); /* is there */
/* How many items `before` is true for: those at the beginning of the order, and no others. */
uint64_t order_rank(const struct order *o, bool (*before)(const struct order_item *item, const void *arg),
                    const void *arg);
/* Calls fn for the item at `place` and those behind it, or with `back` those in front of it, until it returns
 * false. */
void order_walk(const struct order *o, uint64_t place, bool back,
                bool (*fn)(const struct order_item *item, void *arg), void *arg);
/* Checks the invariants; for tests. */
bool order_is_sound(const struct order *o, uint64_t count);

#endif
