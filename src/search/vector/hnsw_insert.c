/* Insertion into the graph (algorithm 1). */
#include "search/vector/hnsw.h"

#include <math.h>

#include "base/check.h"

/* For a squared length. It allows for the rounding of BFLOAT16. */
#define UNIT_LENGTH_TOLERANCE 0.02

/* Each level has 1/m of the nodes of the level below. */
static void init_node(struct vector_index *v, uint32_t handle)
{
    const struct vector_params *p = &v->store.params;
    struct hnsw_node *node = hnsw_node(v, handle);

    *node = (struct hnsw_node){.duplicates = HNSW_NONE};
    while (node->level < HNSW_LEVELS - 1 && rand_below(&v->rand, p->m) == 0)
        node->level++;
    if (node->level > 0)
        node->upper = mem_calloc(node->level, hnsw_links_size(p, 1));
    hnsw_links(v, handle, 0)->count = 0;
}

static double distance_to_itself(const struct vector_store *s, uint32_t handle)
{
    struct vector_hit self = {.handle = handle};

    vector_store_measure(s, vector_store_row(s, handle), &self, 1);
    return self.distance;
}

static uint32_t find_identical(const struct vector_store *s, const struct hit_heap *candidates,
                               uint32_t handle)
{
    const void *row = vector_store_row(s, handle);
    double distance = distance_to_itself(s, handle);

    for (uint32_t i = 0; i < candidates->count; i++) {
        struct vector_hit hit = candidates->hits[i];

        if (hit.distance == distance && memcmp(row, vector_store_row(s, hit.handle), s->row_size) == 0)
            return hit.handle;
    }
    return HNSW_NONE;
}

/* Sets the node's outgoing links and returns HNSW_NONE, or returns a node with an identical row. */
static uint32_t find_neighbors(struct vector_index *v, struct hnsw_walk *w, uint32_t handle)
{
    const struct vector_params *p = &v->store.params;
    const void *row = vector_store_row(&v->store, handle);
    uint32_t top = hnsw_node(v, handle)->level;
    struct vector_hit start = hnsw_walk_descend(v, w, row, top, p->ef_construction);

    for (int level = MIN_OF(top, hnsw_node(v, start.handle)->level); level >= 0; level--) {
        hnsw_walk_level(v, w, row, start, level, p->ef_construction);
        uint32_t original = find_identical(&v->store, &w->nearest, handle);
        if (original != HNSW_NONE)
            return original;
        hnsw_select_neighbors(v, w, handle, level, p->m);
        start.handle = hnsw_links(v, handle, level)->to[0];
        vector_store_measure(&v->store, row, &start, 1);
    }
    return HNSW_NONE;
}

static void activate(struct vector_index *v, struct hnsw_walk *w, uint32_t handle)
{
    uint32_t top = hnsw_node(v, handle)->level;

    v->store.states[handle] = VECTOR_LINKED;
    hnsw_list_add(v, &v->active[top], handle);
    v->active_count++;
    if (v->store.params.metric == VECTOR_IP)
        v->unnormalized |= fabs(distance_to_itself(&v->store, handle)) > UNIT_LENGTH_TOLERANCE;
    for (uint32_t level = 0; level <= top; level++) {
        const struct hnsw_links *links = hnsw_links(v, handle, level);

        for (uint32_t i = 0; i < links->count; i++)
            hnsw_add_link(v, w, links->to[i], handle, level);
    }
}

static void add_duplicate(struct vector_index *v, uint32_t handle, uint32_t original)
{
    struct hnsw_node *node = hnsw_node(v, handle);

    mem_free(node->upper);
    *node = (struct hnsw_node){.original = original};
    v->store.states[handle] = VECTOR_DUPLICATE;
    hnsw_list_add(v, &hnsw_node(v, original)->duplicates, handle);
}

void hnsw_insert_step(struct vector_index *v)
{
    /* A random order makes the graph independent of how a bulk load was sorted. */
    uint32_t handle = v->unlinked[rand_below(&v->rand, v->unlinked_count)];
    struct hnsw_walk w = {0};

    hnsw_unlinked_remove(v, handle);
    init_node(v, handle);
    uint32_t original = v->active_count > 0 ? find_neighbors(v, &w, handle) : HNSW_NONE;
    if (original == HNSW_NONE)
        activate(v, &w, handle);
    else
        add_duplicate(v, handle, original);
    hnsw_walk_fini(&w);
}
