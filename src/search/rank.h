/* The order of results, which all nodes must agree on. */
#ifndef GM_SEARCH_RANK_H
#define GM_SEARCH_RANK_H

#include "search/request.h"

struct search_rank {
    struct search_value sort_key;
    double score, distance; /* the latter of KNN, else 0 */
    uint64_t stamp;
    struct slice key;
};

/* Comparisons for heap.h, of structs that begin with a rank. */
static inline int search_rank_by_distance(const void *x, const void *y, const void *request)
{
    const struct search_rank *a = x, *b = y;

    (void)request;
    if (a->distance != b->distance)
        return a->distance < b->distance ? -1 : 1;
    return a->stamp != b->stamp ? (a->stamp < b->stamp ? -1 : 1) : slice_cmp(a->key, b->key);
}

static inline int search_rank_compare(const void *x, const void *y, const void *request)
{
    const struct search_request *r = request;
    const struct search_rank *a = x, *b = y;
    int order = 0;

    if (r->sort.column != SEARCH_NO_COLUMN)
        order = search_value_order(a->sort_key, b->sort_key, r->sort.descending);
    else if (!r->is_aggregate)
        order = (a->score < b->score) - (a->score > b->score);
    if (order != 0)
        return order;
    return r->sort.descending ? search_rank_by_distance(b, a, r) : search_rank_by_distance(a, b, r);
}

/* Whether the rows need no order, because an aggregation groups or sorts all of them anyway. */
static inline bool search_rank_is_unused(const struct search_request *r)
{
    if (r->sort.column != SEARCH_NO_COLUMN || r->offset != 0 || r->limit != INT64_MAX)
        return false;
    for (uint32_t i = 0; i < r->step_count; i++)
        if (r->steps[i].kind >= STEP_GROUP)
            return true;
    return false;
}

#endif
