/* Relevance scores, by the formulas of https://redis.io/docs/latest/develop/ai/search-and-query/advanced-concepts/scoring/. */
#ifndef GM_SEARCH_SCORE_H
#define GM_SEARCH_SCORE_H

enum search_scorer {
    SCORER_BM25STD,
    SCORER_BM25STD_TANH,
    SCORER_BM25STD_NORM,
    SCORER_BM25,
    SCORER_TFIDF,
    SCORER_TFIDF_DOCNORM,
    SCORER_DISMAX,
    SCORER_DOCSCORE
};
extern const char *const search_scorers[]; /* NULL last */

struct search_scoring {
    enum search_scorer scorer;
    double documents, average_length;
};

struct document_slot;

double search_idf(const struct search_scoring *s, double documents_with_term);
double search_score_term(const struct search_scoring *s, const struct document_slot *d, double idf,
                         double frequency);
double search_score_document(const struct search_scoring *s, const struct document_slot *d, double of_terms);

#endif
