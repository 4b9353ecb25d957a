/* Nearest-neighbor and range searches, in the graph or by a scan of all vectors.
 *
 * The index may change in `proceed`, so only handles are kept across a call of `checkpoint`. A scan runs in
 * handle order, which no change affects. A graph search restarts if a sweep may have released its nodes. */
#include <math.h>

#include "base/check.h"
#include "base/err.h"
#include "search/vector/hnsw.h"

/* Costs are estimates in nanoseconds. */
enum {
    COST_PER_PROCEED = 50000,
    COST_FILTER = 8,   /* one call of `accepts` */
    COST_ROW_LINE = 5, /* comparing ROW_ALIGN bytes */
    COST_VISIT = 40,   /* reaching a node in the graph */
    COST_SORT = 60,    /* for each result */
};

enum {
    SCAN_BATCH = 64,
    SCAN_ALWAYS = 256, /* an index of this size is scanned, */
    SCAN_PER_EF = 8,   /* and so is one with this many vectors for each unit of ef */
    RANGE_EF_MIN = 32, /* a range search must reach the range first */
    GRAPH_ATTEMPTS = 2,
};

enum outcome { OUTCOME_OK, OUTCOME_RESTART, OUTCOME_SCAN, OUTCOME_CANCELLED };

struct search {
    const struct vector_index *v;        /* borrowed */
    const struct vector_search *request; /* borrowed */
    uint32_t k, ef;
    double radius;         /* no result is farther */
    double explore_radius; /* a range search expands all nodes within it */
    struct hit_heap results;
    struct hnsw_walk walk;
    uint64_t epoch;            /* of the index when the traversal began */
    uint64_t tested, accepted; /* measure the selectivity of the filter */
    uint64_t row_cost, cost, proceed_at;
};

/* False: the search is cancelled. */
static bool checkpoint(struct search *s)
{
    if (s->cost < s->proceed_at)
        return true;
    s->proceed_at = s->cost + COST_PER_PROCEED;
    return s->request->proceed == NULL || s->request->proceed(s->request->arg);
}

static inline bool accepts(struct search *s, uint32_t handle)
{
    s->cost += COST_FILTER;
    if (!vector_store_has(&s->v->store, handle))
        return false;
    bool accepted = s->request->accepts == NULL || s->request->accepts(s->request->arg, handle);
    s->tested++;
    s->accepted += accepted;
    return accepted;
}

static inline bool is_result(const struct search *s, double distance)
{
    return distance <= s->radius && hit_heap_admits(&s->results, s->k, distance);
}

static inline void offer(struct search *s, struct vector_hit hit)
{
    if (is_result(s, hit.distance))
        hit_heap_offer(&s->results, s->k, hit);
}

/* Compares the unvisited vectors among `handles`, or with NULL all handles below `count`. */
static enum outcome scan(struct search *s, const uint32_t *handles, uint32_t count)
{
    for (uint32_t at = 0; at < count;) {
        struct vector_hit hits[SCAN_BATCH];
        uint32_t batch = 0;

        if (!checkpoint(s))
            return OUTCOME_CANCELLED;
        for (; at < count && batch < SCAN_BATCH && s->cost < s->proceed_at; at++) {
            uint32_t handle = handles == NULL ? at : handles[at];

            if (accepts(s, handle) && (handles == NULL || visited_add(&s->walk.visited, handle))) {
                hits[batch++].handle = handle;
                s->cost += s->row_cost;
            }
        }
        vector_store_measure(&s->v->store, s->request->query->row, hits, batch);
        for (uint32_t i = 0; i < batch; i++)
            offer(s, hits[i]);
    }
    return OUTCOME_OK;
}

static bool scan_is_cheaper(const struct search *s)
{
    double selectivity = (s->accepted + 1.0) / (s->tested + 1.0);

    return s->cost > (double)s->v->store.limit * COST_FILTER + selectivity * s->v->count * s->row_cost;
}

static enum outcome graph_checkpoint(struct search *s)
{
    if (s->cost < s->proceed_at)
        return OUTCOME_OK;
    if (!checkpoint(s))
        return OUTCOME_CANCELLED;
    if (scan_is_cheaper(s))
        return OUTCOME_SCAN;
    visited_reserve(&s->walk.visited, s->v->store.limit);
    return s->epoch == s->v->epoch ? OUTCOME_OK : OUTCOME_RESTART;
}

static bool is_duplicate_of(const struct vector_index *v, uint32_t handle, uint32_t original)
{
    return vector_store_has(&v->store, handle) && v->store.states[handle] == VECTOR_DUPLICATE &&
           hnsw_node(v, handle)->original == original;
}

/* A node counts once toward ef, however many of its duplicates are accepted. */
static enum outcome visit_duplicates(struct search *s, struct vector_hit node, bool *counts)
{
    uint32_t handle = hnsw_node(s->v, node.handle)->duplicates;

    while (handle != HNSW_NONE && (!*counts || is_result(s, node.distance))) {
        enum outcome outcome = graph_checkpoint(s);

        if (outcome != OUTCOME_OK)
            return outcome;
        if (!is_duplicate_of(s->v, handle, node.handle))
            return OUTCOME_RESTART;
        s->cost += COST_VISIT;
        if (accepts(s, handle) && visited_add(&s->walk.visited, handle)) {
            offer(s, (struct vector_hit){node.distance, handle});
            *counts = true;
        }
        handle = hnsw_node(s->v, handle)->next;
    }
    return OUTCOME_OK;
}

static enum outcome visit(struct search *s, struct vector_hit hit)
{
    const struct vector_index *v = s->v;
    enum outcome outcome = OUTCOME_OK;
    bool counts = accepts(s, hit.handle);

    hnsw_walk_push(v, &s->walk, hit);
    if (counts)
        offer(s, hit);
    /* A range search needs no minimum number of accepted vectors. */
    counts |= s->request->k == 0 && !hnsw_is_tombstone(v, hit.handle);
    /* Reading the node is a cache miss, which an index without duplicates avoids. */
    if (v->store.used > v->unlinked_count + v->active_count + v->tombstone_count)
        outcome = visit_duplicates(s, hit, &counts);
    /* A range search also expands ef nodes outside the range, which can lead to other parts of it. */
    if (counts && (s->request->k > 0 || hit.distance > s->explore_radius))
        hit_heap_offer(&s->walk.nearest, s->ef, hit);
    return outcome;
}

/* Algorithm 5. The traversal passes through rejected nodes, but they do not count toward ef. */
static enum outcome traverse(struct search *s)
{
    const void *row = s->request->query->row;
    struct hnsw_walk *w = &s->walk;
    struct vector_hit hits[HNSW_LINKS_MAX], start = hnsw_walk_descend(s->v, w, row, 0, s->ef);

    s->epoch = s->v->epoch;
    hnsw_walk_reset(s->v, w);
    visited_add(&w->visited, start.handle);
    enum outcome outcome = visit(s, start);
    while (outcome == OUTCOME_OK && w->frontier.count > 0) {
        struct vector_hit next = hnsw_walk_pop(s->v, w);

        if (w->nearest.count == s->ef && next.distance > w->nearest.hits[0].distance)
            break;
        uint32_t count = hnsw_walk_expand(s->v, w, row, hnsw_links(s->v, next.handle, 0), hits);
        s->cost += COST_VISIT + count * (COST_VISIT + s->row_cost);
        for (uint32_t i = 0; i < count && outcome == OUTCOME_OK; i++)
            if (hit_heap_admits(&w->nearest, s->ef, hits[i].distance))
                outcome = visit(s, hits[i]);
        if (outcome == OUTCOME_OK)
            outcome = graph_checkpoint(s);
    }
    /* With fewer than ef, the traversal ran out of nodes, and unreachable ones may be accepted. */
    return outcome == OUTCOME_OK && w->nearest.count < s->ef ? OUTCOME_SCAN : outcome;
}

static enum outcome search_graph(struct search *s)
{
    uint32_t *unlinked = NULL, count = s->v->unlinked_count, active = s->v->active_count;

    if (active <= SCAN_ALWAYS || active / SCAN_PER_EF <= s->ef || active < count)
        return OUTCOME_SCAN;
    /* With the inner product, short vectors get no incoming links, but a range may contain them. */
    if (s->request->k == 0 && s->v->unnormalized)
        return OUTCOME_SCAN;
    /* These vectors may enter a part of the graph that the traversal has passed, so the list is copied. */
    if (count > 0)
        unlinked = memcpy(mem_alloc(count * sizeof(*unlinked)), s->v->unlinked, count * sizeof(*unlinked));
    s->results.count = 0;
    enum outcome outcome = traverse(s);
    if (outcome == OUTCOME_OK)
        outcome = scan(s, unlinked, count);
    mem_free(unlinked);
    return outcome;
}

/* False: the search is cancelled. */
static bool collect_results(struct search *s)
{
    enum outcome outcome = OUTCOME_RESTART;

    for (int i = 0; i < GRAPH_ATTEMPTS && outcome == OUTCOME_RESTART; i++)
        outcome = search_graph(s);
    hnsw_walk_fini(&s->walk);
    if (outcome == OUTCOME_RESTART || outcome == OUTCOME_SCAN) {
        s->results.count = 0;
        outcome = scan(s, NULL, s->v->store.limit);
    }
    return outcome == OUTCOME_OK;
}

/* False: the search is cancelled. */
static bool sort_results(struct search *s)
{
    while (s->results.count > 0) {
        hit_heap_sort_step(&s->results);
        s->cost += COST_SORT;
        if (!checkpoint(s))
            return false;
    }
    return true;
}

int vector_index_search(const struct vector_index *v, const struct vector_search *s, struct vector_hit **ret,
                        uint32_t *ret_count)
{
    struct search search = {
        .v = v,
        .request = s,
        .k = s->k,
        .ef = MAX_OF(s->ef, s->k),
        .radius = INFINITY,
        .row_cost = v->store.row_size / ROW_ALIGN * COST_ROW_LINE,
        .proceed_at = COST_PER_PROCEED,
    };

    if (s->k == 0) {
        search.k = UINT32_MAX;
        search.ef = MAX_OF(s->ef, RANGE_EF_MIN);
        search.radius = s->radius;
        /* The radius may be infinite, or negative with the inner product. */
        search.explore_radius = fmax(s->radius, s->radius + fabs(s->radius) * s->epsilon);
    }
    bool collected = collect_results(&search);
    uint32_t count = search.results.count;
    if (!collected || !sort_results(&search)) {
        mem_free(search.results.hits);
        return ERR_CANCELLED;
    }
    *ret = search.results.hits;
    *ret_count = count;
    return 0;
}
