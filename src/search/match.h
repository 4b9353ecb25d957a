/* Finds the documents that match a query. Each node of the query yields a set. An intersection begins with its
 * smallest operand, and evaluates the others only within the result so far.
 *
 * The caller holds the snapshot's lock. After an error, which is in the meter, results are incomplete. */
#ifndef GM_SEARCH_MATCH_H
#define GM_SEARCH_MATCH_H

#include "search/hits.h"
#include "search/query.h"
#include "search/score.h"
#include "search/snapshot.h"

/* What is computed once for a node. */
struct node_state {
    const struct search_term **terms; /* owned */
    uint32_t term_count, term_cap;
    uint64_t postings, estimate;
    uint32_t most_postings; /* of one term */
    bool is_expanded, is_sorted, is_estimated;
    struct vector_query *vector; /* owned */
};

struct matcher {
    struct search_snapshot snapshot;
    const struct search_query *query;
    struct search_scoring scoring;
    struct node_state *nodes; /* owned */
    struct search_stemmers stemmers;
    struct search_hits gone; /* KNN skips these documents */
};

/* Begins a snapshot. Unlock the index before the end. */
void matcher_init(struct matcher *m, struct search_index *x, struct search_source *source,
                  const struct search_query *q, enum search_scorer scorer);
void matcher_fini(struct matcher *m);
/* The matches with the sum of their terms' scores. */
struct search_hits match_query(struct matcher *m);

static inline bool matcher_work(struct matcher *m, uint64_t work)
{
    return search_snapshot_work(&m->snapshot, work);
}

/* ---- In these, `within` limits the candidates; NULL: all documents. ---- */

struct search_hits match_all(struct matcher *m, const struct search_hits *within); /* with values of 0 */

/* match_terms.c */
struct node_state *match_expand(struct matcher *m, const struct query_node *n);
uint64_t match_estimate_terms(struct matcher *m, const struct query_node *n);
struct search_hits match_terms(struct matcher *m, const struct query_node *n,
                               const struct search_hits *within);

/* match_phrase.c: keeps the documents in which the operands of an AND are as near and ordered as it demands. */
void match_phrase(struct matcher *m, const struct query_node *n, struct search_hits *hits);

/* match_vectors.c */
struct search_hits match_vectors(struct matcher *m, const struct query_node *n,
                                 const struct search_hits *within); /* values of 0 */
/* That of the document's nearest vector; NaN if it has none, or none within the clause's radius. */
double match_distance(struct matcher *m, const struct query_node *n, const struct search_document *d);

#endif
