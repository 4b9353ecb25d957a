/* The private structure of an index and its graph. Algorithm numbers refer to Malkov and Yashunin,
 * "Efficient and robust approximate nearest neighbor search using Hierarchical Navigable Small World graphs".
 *
 * The life cycle of a vector:
 * 1. It waits in `unlinked`.
 * 2. It becomes a linked node, or a duplicate of a node with an identical row (hnsw_insert.c). As nodes,
 *    identical vectors would use all their links for each other and disconnect the graph.
 * 3. A removed node is a proxy while it has duplicates, and then a tombstone. Traversals pass through
 *    tombstones, but no new link points to one. Linked nodes and proxies are called active.
 * 4. A sweep replaces all links to the tombstone, and then releases its handle (hnsw_remove.c). */
#ifndef GM_SEARCH_VECTOR_HNSW_H
#define GM_SEARCH_VECTOR_HNSW_H

#include "base/rand.h"
#include "search/vector/hit_heap.h"
#include "search/vector/store.h"
#include "search/vector/visited.h"

#define HNSW_NONE UINT32_MAX

enum { HNSW_LEVELS = 24, HNSW_LINKS_MAX = 2 * VECTOR_M_MAX };

struct hnsw_links {
    uint32_t count;
    uint32_t to[];
};

/* The links of level 0 follow the node. */
struct hnsw_node {
    uint8_t *upper;      /* owned; the links of levels 1 to `level` */
    uint32_t prev, next; /* in a list of active nodes, duplicates or tombstones */
    union {
        uint32_t position;   /* unlinked: in `unlinked` */
        uint32_t original;   /* duplicate: the node that lists it */
        uint32_t duplicates; /* in the graph: a list */
    };
    uint32_t level;
};

enum hnsw_sweep_phase { HNSW_SWEEP_IDLE, HNSW_SWEEP_REPAIR, HNSW_SWEEP_DETACH, HNSW_SWEEP_RELEASE };

struct hnsw_sweep {
    enum hnsw_sweep_phase phase;
    uint32_t number; /* of the current or last sweep */
    uint32_t cursor; /* the next handle of the phase */
    uint32_t steps;  /* since the last insertion */
};

/* A FLAT index uses only `store` and `count`. A list is the handle of its first node, or HNSW_NONE. */
struct vector_index {
    struct vector_store store;
    uint32_t count;     /* vectors that have been added and not removed */
    uint32_t *unlinked; /* owned */
    uint32_t unlinked_count, unlinked_cap;
    uint32_t active[HNSW_LEVELS]; /* lists by the highest level of the node */
    uint32_t tombstones[2];       /* lists by the parity of the sweep that releases them */
    uint32_t active_count, tombstone_count;
    struct hnsw_sweep sweep;
    uint64_t epoch;    /* while it is unchanged, every node that a traversal has reached stays in the graph */
    bool unnormalized; /* inner product: the graph has had a vector whose length is not 1 */
    struct rand rand;
};

/* The working memory of traversals. It starts zeroed. */
struct hnsw_walk {
    struct visited visited;
    struct hit_heap frontier; /* nodes to expand, with negated distances */
    struct hit_heap nearest;
    uint64_t compared; /* the number of distances computed */
};

static inline struct hnsw_node *hnsw_node(const struct vector_index *v, uint32_t handle)
{
    return vector_store_node(&v->store, handle);
}

static inline uint32_t hnsw_links_max(const struct vector_params *p, uint32_t level)
{
    return level == 0 ? 2 * p->m : p->m;
}

static inline size_t hnsw_links_size(const struct vector_params *p, uint32_t level)
{
    return sizeof(struct hnsw_links) + hnsw_links_max(p, level) * sizeof(uint32_t);
}

static inline struct hnsw_links *hnsw_links(const struct vector_index *v, uint32_t handle, uint32_t level)
{
    struct hnsw_node *node = hnsw_node(v, handle);

    if (level == 0)
        return (struct hnsw_links *)(node + 1);
    return (struct hnsw_links *)(node->upper + (level - 1) * hnsw_links_size(&v->store.params, level));
}

static inline bool hnsw_is_tombstone(const struct vector_index *v, uint32_t handle)
{
    return v->tombstone_count > 0 && v->store.states[handle] >= VECTOR_TOMBSTONE_EVEN;
}

/* hnsw_lists.c */
void hnsw_list_add(struct vector_index *v, uint32_t *list, uint32_t handle);
void hnsw_list_remove(struct vector_index *v, uint32_t *list, uint32_t handle);
void hnsw_unlinked_add(struct vector_index *v, uint32_t handle);
void hnsw_unlinked_remove(struct vector_index *v, uint32_t handle);

/* hnsw_walk.c */
void hnsw_walk_fini(struct hnsw_walk *w);
void hnsw_walk_reset(const struct vector_index *v, struct hnsw_walk *w);
void hnsw_walk_push(const struct vector_index *v, struct hnsw_walk *w, struct vector_hit hit);
struct vector_hit hnsw_walk_pop(const struct vector_index *v, struct hnsw_walk *w); /* the nearest */
/* Visits the new nodes among `links`, and writes their distances from `row` to `hits`. Returns their number. */
uint32_t hnsw_walk_expand(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                          const struct hnsw_links *links, struct vector_hit *hits);
/* Leaves the nearest `ef` active nodes of a level in w->nearest. `start` must be active. */
void hnsw_walk_level(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                     struct vector_hit start, uint32_t level, uint32_t ef);
/* Returns an active node near `row` from the levels above `level`, or else the entry point. The graph must
 * have an active node. `ef` is that of the traversal that follows. */
struct vector_hit hnsw_walk_descend(const struct vector_index *v, struct hnsw_walk *w, const void *row,
                                    uint32_t level, uint32_t ef);

/* hnsw_neighbors.c */
/* Adds links to the best nodes in w->nearest, which it empties, until the node has `limit` links. */
void hnsw_select_neighbors(struct vector_index *v, struct hnsw_walk *w, uint32_t handle, uint32_t level,
                           uint32_t limit);
/* Adds a link to an active node. If there is no room, it drops the least useful links. */
void hnsw_add_link(struct vector_index *v, struct hnsw_walk *w, uint32_t from, uint32_t to, uint32_t level);

/* hnsw_insert.c */
void hnsw_insert_step(struct vector_index *v); /* takes one of the unlinked vectors */

/* hnsw_remove.c */
void hnsw_remove(struct vector_index *v, uint32_t handle);
bool hnsw_sweep_is_due(const struct vector_index *v);
void hnsw_sweep_step(struct vector_index *v);

#endif
