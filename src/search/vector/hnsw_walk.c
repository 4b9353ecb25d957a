/* Best-first traversal of the graph (algorithm 2). */
#include "search/vector/hnsw.h"

#include "base/check.h"

enum { TOMBSTONE_EXPANSIONS_MIN = 16 };

/* The paper descends with ef = 1, which can end in the wrong cluster. Level 0 then depends on the long links
 * of the oldest nodes, which removals delete. The descent therefore uses a fraction of the final ef. */
enum { DESCENT_EF_MIN = 2, DESCENT_EF_MAX = 16, DESCENT_EF_DIVISOR = 6 };

void hnsw_walk_fini(struct hnsw_walk *w)
{
    visited_fini(&w->visited);
    mem_free(w->frontier.hits);
    mem_free(w->nearest.hits);
}

void hnsw_walk_reset(const struct vector_index *v, struct hnsw_walk *w)
{
    visited_reset(&w->visited, v->store.limit);
    w->frontier.count = w->nearest.count = 0;
}

void hnsw_walk_push(const struct vector_index *v, struct hnsw_walk *w, struct vector_hit hit)
{
    __builtin_prefetch(hnsw_node(v, hit.handle));
    hit.distance = -hit.distance;
    hit_heap_push(&w->frontier, hit);
}

struct vector_hit hnsw_walk_pop(const struct vector_index *v, struct hnsw_walk *w)
{
    struct vector_hit hit = hit_heap_pop(&w->frontier);

    if (w->frontier.count > 0)
        mem_foresee(hnsw_node(v, w->frontier.hits[0].handle), v->store.node_size);
    hit.distance = -hit.distance;
    return hit;
}

uint32_t hnsw_walk_expand(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                          const struct hnsw_links *links, struct vector_hit *hits)
{
    struct visited visited = w->visited; /* a copy stays in registers */
    uint32_t count = 0;

    for (const uint32_t *to = links->to, *end = to + links->count; to < end; to++) {
        uint32_t handle = *to;

        hits[count].handle = handle;
        count += visited_add(&visited, handle);
    }
    vector_store_measure(&v->store, row, hits, count);
    w->compared += count;
    return count;
}

void hnsw_walk_level(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                     struct vector_hit start, uint32_t level, uint32_t ef)
{
    struct vector_hit hits[HNSW_LINKS_MAX];
    /* Tombstones do not count toward ef, so they need their own limit to keep the traversal short. */
    uint32_t tombstones = 0, tombstones_max = MAX_OF(ef, TOMBSTONE_EXPANSIONS_MIN);

    hnsw_walk_reset(v, w);
    visited_add(&w->visited, start.handle);
    hnsw_walk_push(v, w, start);
    hit_heap_push(&w->nearest, start);
    while (w->frontier.count > 0) {
        struct vector_hit next = hnsw_walk_pop(v, w);

        if (w->nearest.count == ef && next.distance > w->nearest.hits[0].distance)
            break;
        if (hnsw_is_tombstone(v, next.handle) && ++tombstones > tombstones_max)
            continue;
        uint32_t count = hnsw_walk_expand(v, w, row, hnsw_links(v, next.handle, level), hits);
        for (uint32_t i = 0; i < count; i++) {
            if (!hit_heap_admits(&w->nearest, ef, hits[i].distance))
                continue;
            hnsw_walk_push(v, w, hits[i]);
            if (!hnsw_is_tombstone(v, hits[i].handle))
                hit_heap_offer(&w->nearest, ef, hits[i]);
        }
    }
}

struct vector_hit hnsw_walk_descend(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                                    uint32_t level, uint32_t ef)
{
    uint32_t top = HNSW_LEVELS - 1;
    uint32_t descent_ef = MIN_OF(DESCENT_EF_MIN + ef / DESCENT_EF_DIVISOR, DESCENT_EF_MAX);

    CHECK(v->active_count > 0);
    while (v->active[top] == HNSW_NONE)
        top--;
    struct vector_hit best = {.handle = v->active[top]};
    vector_store_measure(&v->store, row, &best, 1);
    for (; top > level; top--) {
        hnsw_walk_level(v, w, row, best, top, descent_ef);
        hit_heap_sort(&w->nearest);
        best = w->nearest.hits[0];
    }
    return best;
}
