/* Sets of documents with a number for each: a frequency, a score or a distance. Zeroed ones are empty. */
#ifndef GM_SEARCH_HITS_H
#define GM_SEARCH_HITS_H

#include "base/vec.h"

struct search_hit {
    uint32_t id;
    double value;
};

struct search_hits {
    struct search_hit *items; /* owned; by ascending id */
    uint32_t count, cap;
};

static inline void hits_add(struct search_hits *h, uint32_t id, double value)
{
    VEC_RESERVE(h->items, h->count, h->cap, 16);
    h->items[h->count++] = (struct search_hit){id, value};
}

const struct search_hit *hits_find(const struct search_hits *h, uint32_t id); /* or NULL */
/* Keeps the documents that `other` has, or those that it lacks. */
void hits_retain(struct search_hits *h, const struct search_hits *other, bool if_present);
void hits_add_values(struct search_hits *h, const struct search_hits *other);
void hits_fini(struct search_hits *h);

enum hits_merge { HITS_SUM, HITS_MAX, HITS_MIN };

/* Collects hits in any order, and merges the values of equal ids. */
struct hits_union {
    uint32_t id_limit;
    enum hits_merge merge;
    /* private */
    struct search_hits list;
    bool is_unsorted;
    double *by_id; /* owned; replaces a long unsorted list; NaN: absent */
};
void hits_union_add(struct hits_union *u, uint32_t id, double value);
struct search_hits hits_union_finish(struct hits_union *u);

#endif
