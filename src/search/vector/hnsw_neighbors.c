/* The choice of a node's links (algorithm 4). A candidate is redundant if it is nearer to one of the node's
 * neighbors than to the node, because a traversal reaches it through that neighbor. */
#include "search/vector/hnsw.h"

#include "base/check.h"

static bool has_link(const struct hnsw_links *links, uint32_t to)
{
    for (uint32_t i = 0; i < links->count; i++)
        if (links->to[i] == to)
            return true;
    return false;
}

static bool is_redundant(const struct vector_index *v, struct hnsw_walk *w, struct vector_hit candidate,
                         struct vector_hit *neighbors, uint32_t count)
{
    const void *row = vector_store_row(&v->store, candidate.handle);

    for (uint32_t at = 0; at < count; at += KERNEL_ROWS) {
        uint32_t batch = MIN_OF(count - at, KERNEL_ROWS);
        bool redundant = false;

        vector_store_measure(&v->store, row, neighbors + at, batch);
        w->compared += batch;
        for (uint32_t i = 0; i < batch; i++)
            redundant |= neighbors[at + i].distance < candidate.distance;
        if (redundant)
            return true;
    }
    return false;
}

/* Adds the node's neighbors to w->nearest. */
static void push_neighbors(const struct vector_index *v, struct hnsw_walk *w, uint32_t handle,
                           const struct hnsw_links *links)
{
    struct vector_hit hits[HNSW_LINKS_MAX];

    for (uint32_t i = 0; i < links->count; i++)
        hits[i].handle = links->to[i];
    vector_store_measure(&v->store, vector_store_row(&v->store, handle), hits, links->count);
    w->compared += links->count;
    for (uint32_t i = 0; i < links->count; i++)
        hit_heap_push(&w->nearest, hits[i]);
}

void hnsw_select_neighbors(struct vector_index *v, struct hnsw_walk *w, uint32_t handle, uint32_t level,
                           uint32_t limit)
{
    struct hnsw_links *links = hnsw_links(v, handle, level);
    struct vector_hit nearer[HNSW_LINKS_MAX]; /* the neighbors that precede the candidate */
    uint32_t count = hit_heap_sort(&w->nearest), nearer_count = 0;
    bool had_links = links->count > 0;

    for (uint32_t i = 0; i < count && links->count < limit; i++) {
        struct vector_hit candidate = w->nearest.hits[i];

        if (candidate.handle == handle)
            continue;
        if (!had_links || !has_link(links, candidate.handle)) {
            if (is_redundant(v, w, candidate, nearer, nearer_count))
                continue;
            links->to[links->count++] = candidate.handle;
        }
        nearer[nearer_count++] = candidate;
    }
}

/* Replaces the link to the tombstone that is nearest to `to`. False: there is no link to a tombstone. */
static bool replace_tombstone(const struct vector_index *v, struct hnsw_links *links, uint32_t to)
{
    uint32_t *best = NULL;
    double best_distance = 0;

    for (uint32_t i = 0; i < links->count; i++) {
        struct vector_hit hit = {.handle = links->to[i]};

        if (!hnsw_is_tombstone(v, hit.handle))
            continue;
        vector_store_measure(&v->store, vector_store_row(&v->store, to), &hit, 1);
        if (best == NULL || hit.distance < best_distance) {
            best = &links->to[i];
            best_distance = hit.distance;
        }
    }
    if (best != NULL)
        *best = to;
    return best != NULL;
}

void hnsw_add_link(struct vector_index *v, struct hnsw_walk *w, uint32_t from, uint32_t to, uint32_t level)
{
    struct hnsw_links *links = hnsw_links(v, from, level);
    uint32_t limit = hnsw_links_max(&v->store.params, level);
    struct vector_hit added = {.handle = to};

    if (has_link(links, to))
        return;
    if (links->count < limit) {
        links->to[links->count++] = to;
        return;
    }
    if (replace_tombstone(v, links, to))
        return;
    vector_store_measure(&v->store, vector_store_row(&v->store, from), &added, 1);
    w->nearest.count = 0;
    hit_heap_push(&w->nearest, added);
    push_neighbors(v, w, from, links);
    links->count = 0;
    hnsw_select_neighbors(v, w, from, level, limit);
}
