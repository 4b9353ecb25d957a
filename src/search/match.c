#include "search/match.h"

#include <math.h>
#include <stdlib.h>

void matcher_init(struct matcher *m, struct search_index *x, struct search_source *source,
                  const struct search_query *q, enum search_scorer scorer)
{
    *m = (struct matcher){.query = q, .nodes = mem_calloc(q->node_count, sizeof(*m->nodes))};
    search_snapshot_begin(&m->snapshot, x, source);
    m->scoring = (struct search_scoring){scorer, (double)x->stats.documents,
                                         x->total_length / fmax((double)x->stats.documents, 1)};
}

void matcher_fini(struct matcher *m)
{
    search_snapshot_end(&m->snapshot);
    for (uint32_t i = 0; i < m->query->node_count; i++) {
        mem_free(m->nodes[i].terms);
        mem_free(m->nodes[i].vector);
    }
    mem_free(m->nodes);
    hits_fini(&m->gone);
    search_stemmers_fini(&m->stemmers);
}

struct search_hits match_all(struct matcher *m, const struct search_hits *within)
{
    enum { STEP = 1024 };
    struct search_hits all = {0};

    for (uint32_t i = 0; within != NULL && i < within->count; i++)
        hits_add(&all, within->items[i].id, 0);
    for (uint32_t id = 0;
         within == NULL && id < m->snapshot.id_limit && (id % STEP != 0 || matcher_work(m, STEP)); id++)
        if (search_snapshot_sees(&m->snapshot, id))
            hits_add(&all, id, 0);
    return all;
}

/* The number of matches. It is too high for nodes that are much cheaper with few candidates. */
static uint64_t estimate(struct matcher *m, const struct query_node *n)
{
    struct node_state *state = &m->nodes[n->number];

    if (state->is_estimated)
        return state->estimate;
    state->is_estimated = true;
    if (n->kind >= QUERY_TERM)
        return state->estimate = match_estimate_terms(m, n);
    state->estimate = n->kind == QUERY_OR ? 0 : (uint64_t)UINT32_MAX + (n->kind != QUERY_VECTOR_RANGE);
    for (uint32_t i = 0; i < n->count && (n->kind == QUERY_OR || n->kind == QUERY_AND); i++) {
        uint64_t of_child = estimate(m, n->children[i]);

        state->estimate =
            n->kind == QUERY_OR ? state->estimate + of_child : MIN_OF(state->estimate, of_child);
    }
    return state->estimate;
}

static int compare_estimates(const void *a, const void *b, void *matcher)
{
    const struct matcher *m = matcher;
    uint64_t x = m->nodes[(*(struct query_node *const *)a)->number].estimate;
    uint64_t y = m->nodes[(*(struct query_node *const *)b)->number].estimate;

    return (x > y) - (x < y);
}

static struct search_hits match(struct matcher *m, const struct query_node *n,
                                const struct search_hits *within);

static struct search_hits match_intersection(struct matcher *m, const struct query_node *n,
                                             const struct search_hits *within)
{
    struct query_node **order =
        memcpy(mem_alloc(n->count * sizeof(*order)), n->children, n->count * sizeof(*order));
    struct search_hits hits;

    (void)estimate(m, n);
    qsort_r(order, n->count, sizeof(*order), compare_estimates, m);
    hits = match(m, order[0], within);
    for (uint32_t i = 1; i < n->count && hits.count != 0; i++) {
        struct search_hits fewer = match(m, order[i], &hits);

        hits_add_values(&fewer, &hits);
        hits_fini(&hits);
        hits = fewer;
    }
    mem_free(order);
    if (n->slop >= 0 || n->in_order)
        match_phrase(m, n, &hits);
    return hits;
}

static struct search_hits match_union(struct matcher *m, const struct query_node *n,
                                      const struct search_hits *within)
{
    struct hits_union u = {.id_limit = m->snapshot.id_limit,
                           .merge = m->scoring.scorer == SCORER_DISMAX ? HITS_MAX : HITS_SUM};

    for (uint32_t i = 0; i < n->count; i++) {
        struct search_hits some = match(m, n->children[i], within);

        for (uint32_t k = 0; k < some.count; k++)
            hits_union_add(&u, some.items[k].id, some.items[k].value);
        hits_fini(&some);
    }
    return hits_union_finish(&u);
}

static struct search_hits match_unary(struct matcher *m, const struct query_node *n,
                                      const struct search_hits *within)
{
    struct search_hits some = match(m, n->children[0], within), all = match_all(m, within);

    if (n->kind == QUERY_NOT)
        hits_retain(&all, &some, false);
    else
        hits_add_values(&all, &some);
    hits_fini(&some);
    return all;
}

static struct search_hits match_keys(struct matcher *m, const struct query_node *n,
                                     const struct search_hits *within)
{
    struct search_hits hits = match_all(m, within);
    uint32_t kept = 0;

    for (uint32_t i = 0; i < hits.count && matcher_work(m, 16); i++) {
        struct slice key = document_key(search_snapshot_document(&m->snapshot, hits.items[i].id));

        if (bsearch(&key, n->keys, n->key_count, sizeof(key), slice_order) != NULL)
            hits.items[kept++] = hits.items[i];
    }
    hits.count = kept;
    return hits;
}

/* As in Redis, "*" scores like a term that every document has once. */
static struct search_hits match_wildcard(struct matcher *m, const struct query_node *n,
                                         const struct search_hits *within)
{
    struct search_hits hits = match_all(m, within);

    (void)n;
    for (uint32_t i = 0; i < hits.count; i++)
        hits.items[i].value =
            search_score_term(&m->scoring, &m->snapshot.index->slots[hits.items[i].id], 1, 1);
    return hits;
}

static struct search_hits match(struct matcher *m, const struct query_node *n,
                                const struct search_hits *within)
{
    static struct search_hits (*const by_kind[])(struct matcher *, const struct query_node *,
                                                 const struct search_hits *) = {
        [QUERY_ALL] = match_wildcard,
        [QUERY_AND] = match_intersection,
        [QUERY_OR] = match_union,
        [QUERY_NOT] = match_unary,
        [QUERY_OPTIONAL] = match_unary,
        [QUERY_KEYS] = match_keys,
        [QUERY_VECTOR_RANGE] = match_vectors,
        [QUERY_TERM] = match_terms,
    };
    struct search_hits hits = {0};

    if (matcher_work(m, 16))
        hits = by_kind[MIN_OF(n->kind, QUERY_TERM)](m, n, within);
    for (uint32_t i = 0; n->weight != 1 && i < hits.count; i++)
        hits.items[i].value *= n->weight;
    (void)matcher_work(m, hits.count);
    return hits;
}

struct search_hits match_query(struct matcher *m)
{
    const struct search_query *q = m->query;
    struct search_hits filtered, nearest;

    if (q->knn != NULL && q->root->kind == QUERY_ALL)
        return match_vectors(m, q->knn, NULL);
    filtered = match(m, q->root, NULL);
    if (q->knn == NULL)
        return filtered;
    nearest = match_vectors(m, q->knn, &filtered);
    hits_add_values(&nearest, &filtered);
    hits_fini(&filtered);
    return nearest;
}
