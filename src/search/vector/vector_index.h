/* The vectors of one field, and the search for the nearest ones: exhaustive (FLAT) or in a graph (HNSW).
 *
 * Adding and removing are cheap. The graph follows in vector_index_maintain, and until then a search compares
 * the new vectors one by one, so that it finds every vector from the moment it is added.
 *
 * Functions with a const index may run concurrently. The others need exclusive access. */
#ifndef GM_SEARCH_VECTOR_INDEX_H
#define GM_SEARCH_VECTOR_INDEX_H

#include "base/slice.h"

enum { VECTOR_DIM_MAX = 32768, VECTOR_M_MIN = 2, VECTOR_M_MAX = 512, VECTOR_EF_CONSTRUCTION_MAX = 4096 };

enum vector_type {
    VECTOR_FLOAT32,
    VECTOR_FLOAT64,
    VECTOR_FLOAT16,
    VECTOR_BFLOAT16,
    VECTOR_INT8,
    VECTOR_UINT8
};
/* The squared Euclidean distance; 1 minus the inner product; 1 minus the cosine. */
enum vector_metric { VECTOR_L2, VECTOR_IP, VECTOR_COSINE };

struct vector_params {
    enum vector_type type;
    enum vector_metric metric;
    uint32_t dim;
    bool hnsw;
    uint32_t m, ef_construction;
};

/* A blob is a vector as clients send it: `dim` little-endian numbers of the type, at any alignment. */
size_t vector_blob_size(const struct vector_params *p);
bool vector_blob_is_valid(const struct vector_params *p,
                          struct slice blob); /* its size, and finite numbers */
/* Writes component i, rounded to the type. False: the type cannot represent the value. */
bool vector_blob_set(const struct vector_params *p, uint8_t *blob, uint32_t i, double value);

struct vector_index;
struct vector_index *vector_index_new(const struct vector_params *p, uint64_t seed);
void vector_index_free(struct vector_index *v);                      /* NULL is fine */
size_t vector_index_bytes_per_vector(const struct vector_params *p); /* on average, with its links */

/* Takes a valid blob. Returns a handle: a small number that is reused some time after its removal. */
uint32_t vector_index_add(struct vector_index *v, struct slice blob);
void vector_index_remove(struct vector_index *v, uint32_t handle);
bool vector_index_equals(const struct vector_index *v, uint32_t handle, struct slice blob);
/* One step of the graph's upkeep, which costs about as much as one insertion. False: there was nothing to do. */
bool vector_index_maintain(struct vector_index *v);
uint32_t vector_index_unlinked(const struct vector_index *v); /* vectors that wait to enter the graph */

/* A valid blob, converted for comparisons. Free it with mem_free. */
struct vector_query;
struct vector_query *vector_query_new(const struct vector_params *p, struct slice blob);
double vector_index_distance(const struct vector_index *v, const struct vector_query *q, uint32_t handle);

struct vector_hit {
    double distance; /* never NaN */
    uint32_t handle;
};

struct vector_search {
    const struct vector_query *query;
    uint32_t k; /* the nearest k; 0: all within `radius` */
    uint32_t ef;
    double radius, epsilon; /* a graph is explored up to radius * (1 + epsilon) */
    bool (*accepts)(void *arg, uint32_t handle);
    /* Called about every 50 microseconds of work; false ends the search. The index may change during the call, but
     * no vector that `accepts` would accept is added or removed. */
    bool (*proceed)(void *arg);
    void *arg;
};
/* Returns the accepted vectors, nearest first and each once; the caller frees *ret. There are fewer than k only
 * if fewer are accepted. ERR_CANCELLED. */
int vector_index_search(const struct vector_index *v, const struct vector_search *s, struct vector_hit **ret,
                        uint32_t *ret_count);

#endif
