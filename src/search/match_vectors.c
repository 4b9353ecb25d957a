/* KNN and VECTOR_RANGE. A few candidates are compared one by one; otherwise the vector index applies the filter. */
#include <math.h>

#include "search/heap.h"
#include "search/match.h"

struct filter {
    struct matcher *m;
    uint32_t field;
    const struct search_hits *within;
};

static const struct vector_query *query_of(struct matcher *m, const struct query_node *n)
{
    struct node_state *state = &m->nodes[n->number];

    if (state->vector == NULL)
        state->vector = vector_query_new(&n->fields.items[0]->vector, n->vector->blob);
    return state->vector;
}

double match_distance(struct matcher *m, const struct query_node *n, const struct search_document *d)
{
    const struct search_field *f = n->fields.items[0];
    double least = NAN;

    for (const struct document_vector *v = document_vectors(d); v < document_vectors(d) + d->vector_count;
         v++)
        if (v->field == f->number && matcher_work(m, 8 + f->vector.dim / 32))
            least = fmin(least, vector_index_distance(m->snapshot.index->fields[f->number].vectors,
                                                      query_of(m, n), v->handle));
    return n->kind == QUERY_KNN || least <= n->vector->radius ? least : NAN;
}

/* The version of the vector's document that the snapshot may see. */
static uint32_t owner_of(const struct filter *f, uint32_t handle)
{
    const struct search_snapshot *s = &f->m->snapshot;
    uint32_t id = s->index->fields[f->field].owners[handle];
    const struct search_document *d;

    if (id == SEARCH_NO_ID || s->index->slots[id].since <= s->version)
        return id;
    for (d = search_snapshot_document(s, id); d != NULL && s->index->slots[d->id].since > s->version;)
        d = d->older;
    for (uint32_t i = 0; d != NULL && i < d->vector_count; i++)
        if (document_vectors(d)[i].field == f->field && document_vectors(d)[i].handle == handle)
            return d->id;
    return SEARCH_NO_ID;
}

static bool accepts(void *filter, uint32_t handle)
{
    const struct filter *f = filter;
    uint32_t id = owner_of(f, handle);

    return id != SEARCH_NO_ID && (f->m->gone.count == 0 || hits_find(&f->m->gone, id) == NULL) &&
           (f->within != NULL ? hits_find(f->within, id) != NULL : search_snapshot_sees(&f->m->snapshot, id));
}

static bool proceed(void *filter)
{
    return matcher_work(((struct filter *)filter)->m, SEARCH_METER_INTERVAL);
}

/* A node that answers for a part of its graph visits as many vectors for that part of `ef`. */
static uint32_t search_width(const struct matcher *m, const struct query_vector *v)
{
    return MAX_OF((uint32_t)ceil(MAX_OF(v->ef, v->batch_size) * m->snapshot.source->share), v->k);
}

/* The filter costs two cache misses for each visited vector. If it rejects only the few documents that have just
 * changed or expired, a search without it usually has the same result. */
static int find_vectors(struct filter *f, struct vector_search s, struct vector_hit **ret,
                        uint32_t *ret_count)
{
    const struct vector_index *index = f->m->snapshot.index->fields[f->field].vectors;

    if (s.k != 0 && f->within == NULL && f->m->gone.count == 0 && f->m->snapshot.source->share == 1) {
        uint32_t accepted = 0;
        int err = vector_index_search(index, &s, ret, ret_count);

        while (err == 0 && accepted < *ret_count && accepts(f, (*ret)[accepted].handle))
            accepted++;
        if (err != 0 || accepted == *ret_count)
            return err;
        mem_free(*ret);
    }
    s.accepts = accepts;
    return vector_index_search(index, &s, ret, ret_count);
}

static struct search_hits search_index(struct matcher *m, const struct query_node *n,
                                       const struct search_hits *within)
{
    const struct query_vector *v = n->vector;
    struct filter f = {m, n->fields.items[0]->number, within};
    struct vector_search s = {query_of(m, n), v->k, search_width(m, v), v->radius, v->epsilon, NULL,
                              proceed,        &f};

    /* A document may have several of the nearest vectors. */
    for (;; s.k = (uint32_t)MIN_OF((uint64_t)s.k * 4, (uint64_t)UINT32_MAX)) {
        struct hits_union u = {.id_limit = m->snapshot.id_limit, .merge = HITS_MIN};
        struct search_hits hits = {0};
        struct vector_hit *found;
        uint32_t count;

        if (find_vectors(&f, s, &found, &count) != 0)
            return hits;
        for (uint32_t i = 0; i < count; i++)
            hits_union_add(&u, owner_of(&f, found[i].handle), found[i].distance);
        mem_free(found);
        hits = hits_union_finish(&u);
        if (hits.count >= v->k || count < s.k)
            return hits;
        hits_fini(&hits);
    }
}

static struct search_hits compare_each(struct matcher *m, const struct query_node *n,
                                       const struct search_hits *within)
{
    struct search_hits hits = match_all(m, within);
    uint32_t kept = 0;

    hits_retain(&hits, &m->gone, false);
    for (uint32_t i = 0; i < hits.count; i++) {
        hits.items[i].value = match_distance(m, n, search_snapshot_document(&m->snapshot, hits.items[i].id));
        if (!isnan(hits.items[i].value))
            hits.items[kept++] = hits.items[i];
    }
    hits.count = kept;
    return hits;
}

static int compare_distances(const void *a, const void *b, const void *snapshot)
{
    const struct search_hit *x = a, *y = b;

    if (x->value != y->value)
        return x->value < y->value ? -1 : 1;
    return search_snapshot_document(snapshot, x->id)->stamp < search_snapshot_document(snapshot, y->id)->stamp
               ? -1
               : 1;
}

static void keep_nearest(struct matcher *m, struct search_hits *hits, uint32_t k)
{
    struct search_heap heap = {hits->items, hits->count, sizeof(*hits->items), compare_distances,
                               &m->snapshot};
    struct hits_union nearest = {.id_limit = m->snapshot.id_limit};

    for (search_heap_build(&heap, m->snapshot.meter); k > 0 && matcher_work(m, 32); k--)
        hits_union_add(&nearest, ((const struct search_hit *)search_heap_pop(&heap))->id, 0);
    hits_fini(hits);
    *hits = hits_union_finish(&nearest);
}

/* A graph search compares about `ef` times M vectors, divided by the share that passes the filter. */
static bool has_few_candidates(const struct matcher *m, const struct query_node *n, double candidates)
{
    const struct vector_params *p = &n->fields.items[0]->vector;

    return !p->hnsw || candidates * candidates <=
                           (double)MAX_OF(n->vector->ef, n->vector->k) * p->m * m->scoring.documents;
}

struct search_hits match_vectors(struct matcher *m, const struct query_node *n,
                                 const struct search_hits *within)
{
    struct search_hits hits = {0};

    if (n->kind == QUERY_KNN && n->vector->k == 0)
        return hits;
    if (n->vector->is_exhaustive || (within != NULL && has_few_candidates(m, n, within->count)))
        hits = compare_each(m, n, within);
    else
        hits = search_index(m, n, within);
    if (n->kind == QUERY_KNN && hits.count > n->vector->k)
        keep_nearest(m, &hits, n->vector->k);
    for (uint32_t i = 0; i < hits.count; i++)
        hits.items[i].value = 0;
    return hits;
}
