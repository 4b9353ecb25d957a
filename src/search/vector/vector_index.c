/* The life cycle of an index, and the scheduling of its maintenance. */
#include "search/vector/vector_index.h"

#include "base/check.h"
#include "search/vector/hnsw.h"

/* Sweep steps between two insertions. A sweep is urgent above one tombstone for four active nodes. */
enum { SWEEP_STEPS = 2, URGENT_SWEEP_STEPS = 8, URGENT_ACTIVE_PER_TOMBSTONE = 4 };

static size_t node_size(const struct vector_params *p)
{
    size_t align = _Alignof(struct hnsw_node);

    return p->hnsw ? (sizeof(struct hnsw_node) + hnsw_links_size(p, 0) + align - 1) / align * align : 0;
}

struct vector_index *vector_index_new(const struct vector_params *p, uint64_t seed)
{
    struct vector_index *v = mem_zalloc(sizeof(*v));
    struct vector_params params = *p;

    CHECK(p->dim > 0 && p->dim <= VECTOR_DIM_MAX);
    CHECK(!p->hnsw || (p->m >= VECTOR_M_MIN && p->m <= VECTOR_M_MAX));
    CHECK(!p->hnsw || p->ef_construction <= VECTOR_EF_CONSTRUCTION_MAX);
    params.ef_construction = MAX_OF(p->ef_construction, p->m);
    vector_store_init(&v->store, &params, node_size(p));
    for (int level = 0; level < HNSW_LEVELS; level++)
        v->active[level] = HNSW_NONE;
    v->tombstones[0] = v->tombstones[1] = HNSW_NONE;
    rand_seed(&v->rand, seed);
    return v;
}

static void free_upper_links(struct vector_index *v, uint32_t list)
{
    for (uint32_t handle = list; handle != HNSW_NONE; handle = hnsw_node(v, handle)->next)
        mem_free(hnsw_node(v, handle)->upper);
}

void vector_index_free(struct vector_index *v)
{
    if (v == NULL)
        return;
    for (int level = 1; level < HNSW_LEVELS; level++)
        free_upper_links(v, v->active[level]);
    free_upper_links(v, v->tombstones[0]);
    free_upper_links(v, v->tombstones[1]);
    vector_store_clear(&v->store);
    mem_free(v->unlinked);
    mem_free(v);
}

size_t vector_index_bytes_per_vector(const struct vector_params *p)
{
    size_t upper_links = p->hnsw ? hnsw_links_size(p, 1) / (p->m - 1) : 0, state = 1;

    return vector_row_size(p) + node_size(p) + upper_links + state;
}

uint32_t vector_index_add(struct vector_index *v, struct slice blob)
{
    uint32_t handle = vector_store_add(&v->store, blob);

    v->count++;
    if (v->store.params.hnsw)
        hnsw_unlinked_add(v, handle);
    return handle;
}

void vector_index_remove(struct vector_index *v, uint32_t handle)
{
    CHECK(vector_store_has(&v->store, handle));
    v->count--;
    if (v->store.params.hnsw)
        hnsw_remove(v, handle);
    else
        vector_store_release(&v->store, handle);
}

bool vector_index_equals(const struct vector_index *v, uint32_t handle, struct slice blob)
{
    CHECK(vector_store_has(&v->store, handle));
    if (blob.len != vector_blob_size(&v->store.params))
        return false;
    struct vector_query *q = vector_query_new(&v->store.params, blob);
    bool equal = memcmp(q->row, vector_store_row(&v->store, handle), v->store.row_size) == 0;

    mem_free(q);
    return equal;
}

bool vector_index_maintain(struct vector_index *v)
{
    bool urgent = v->tombstone_count > v->active_count / URGENT_ACTIVE_PER_TOMBSTONE;
    uint32_t steps_max = urgent ? URGENT_SWEEP_STEPS : SWEEP_STEPS;

    if (hnsw_sweep_is_due(v) && (v->unlinked_count == 0 || v->sweep.steps < steps_max)) {
        hnsw_sweep_step(v);
        v->sweep.steps++;
        return true;
    }
    if (v->unlinked_count == 0)
        return false;
    hnsw_insert_step(v);
    v->sweep.steps = 0;
    return true;
}

uint32_t vector_index_unlinked(const struct vector_index *v)
{
    return v->unlinked_count;
}

double vector_index_distance(const struct vector_index *v, const struct vector_query *q, uint32_t handle)
{
    struct vector_hit hit = {.handle = handle};

    CHECK(vector_store_has(&v->store, handle));
    vector_store_measure(&v->store, q->row, &hit, 1);
    return hit.distance;
}
