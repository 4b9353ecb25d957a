/* Storage by handle: a row, a state and, for HNSW, a node.
 *
 * Rows and nodes are kept in pages, so growth copies at most one page. The first page starts with one slot
 * and doubles. A new vector takes the lowest free handle, and an empty page is freed. Adding or releasing a
 * vector invalidates pointers into the store. */
#ifndef GM_SEARCH_VECTOR_STORE_H
#define GM_SEARCH_VECTOR_STORE_H

#include "search/vector/kernel.h"

enum vector_state {
    VECTOR_FREE,
    /* Searches return these: */
    VECTOR_UNLINKED,  /* not in a graph */
    VECTOR_DUPLICATE, /* listed at a node with an identical row */
    VECTOR_LINKED,
    /* These have been removed, but are still in the graph: */
    VECTOR_PROXY,          /* represents its duplicates */
    VECTOR_TOMBSTONE_EVEN, /* waits for a sweep with an even number */
    VECTOR_TOMBSTONE_ODD,
};

struct vector_page {
    uint8_t *rows, *nodes; /* point into `memory` */
    void *memory;          /* owned; NULL if the page is empty */
    uint32_t used, slots;
};

struct vector_store {
    struct vector_params params;
    vector_kernel_fn *kernel;
    size_t row_size, node_size;
    struct vector_page *pages; /* owned */
    uint32_t page_count, page_cap;
    uint32_t page_shift, slot_mask; /* split a handle into page and slot */
    uint8_t *states;                /* owned; `limit` of them are valid */
    uint32_t limit, state_cap;      /* all handles are below `limit` */
    uint32_t free_from;             /* no lower handle is free */
    uint32_t used;
};

void vector_store_init(struct vector_store *s, const struct vector_params *p, size_t node_size);
void vector_store_clear(struct vector_store *s); /* frees all memory; the store remains usable */
/* The new vector is VECTOR_UNLINKED, and its node is uninitialized. */
uint32_t vector_store_add(struct vector_store *s, struct slice blob);
void vector_store_release(struct vector_store *s, uint32_t handle);
/* Sets the distance of each hit from `row`. */
void vector_store_measure(const struct vector_store *s, const void *row, struct vector_hit *hits,
                          uint32_t count);

static inline void *vector_store_row(const struct vector_store *s, uint32_t handle)
{
    return s->pages[handle >> s->page_shift].rows + (handle & s->slot_mask) * s->row_size;
}

static inline void *vector_store_node(const struct vector_store *s, uint32_t handle)
{
    return s->pages[handle >> s->page_shift].nodes + (handle & s->slot_mask) * s->node_size;
}

/* Whether the vector has been added and not removed. Takes any number. */
static inline bool vector_store_has(const struct vector_store *s, uint32_t handle)
{
    return handle < s->limit && s->states[handle] != VECTOR_FREE && s->states[handle] <= VECTOR_LINKED;
}

#endif
