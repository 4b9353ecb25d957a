/* The sort order of a large sorted set: a B+ tree ordered by score and then by name bytes. Branches store
 * subtree counts, so lookup by rank is as fast as lookup by element.
 *
 * The tree stores the scores and borrows the elements (members.c), which must not move while they are in it.
 * The caller holds the partition lock. */
#ifndef GM_KV_ZSET_BTREE_H
#define GM_KV_ZSET_BTREE_H

#include <stdbool.h>
#include <stdint.h>

struct order;

struct order_item {
    double score;
    const void *element;
};

struct order *order_new(void);
void order_free(struct order *o);
uint64_t order_bytes(const struct order *o); /* in allocator size classes */
void order_insert(struct order *o, double score, const void *element);
void order_remove(struct order *o, double score, const void *element); /* it must be present */
/* Counts the items for which `before` is true. They must form a prefix of the order. */
uint64_t order_rank(const struct order *o, bool (*before)(const struct order_item *item, const void *arg),
                    const void *arg);
/* Calls `fn` for the items from rank `place` onward, or backward with `back`, until it returns false. */
void order_walk(const struct order *o, uint64_t place, bool back,
                bool (*fn)(const struct order_item *item, void *arg), void *arg);
/* Checks the invariants; for tests. */
bool order_is_valid(const struct order *o, uint64_t count);

#endif
