#include "search/score.h"

#include <math.h>

#include "search/index_private.h"

#define K1 1.2f
#define B 0.75
#define TANH_FACTOR 4

const char *const search_scorers[] = {"BM25STD",       "BM25STD.TANH", "BM25STD.NORM", "BM25", "TFIDF",
                                      "TFIDF.DOCNORM", "DISMAX",       "DOCSCORE",     NULL};

double search_idf(const struct search_scoring *s, double documents_with_term)
{
    double n = fmax(fmin(documents_with_term, s->documents), 1);

    if (s->scorer <= SCORER_BM25STD_NORM)
        return log(1 + (s->documents - n + 0.5) / (n + 0.5));
    return floor(log2(1 + (s->documents + 1) / n));
}

double search_score_term(const struct search_scoring *s, const struct document_slot *d, double idf,
                         double frequency)
{
    if (s->scorer <= SCORER_BM25STD_NORM)
        return idf * frequency * (K1 + 1) /
               (frequency + K1 * (1 - B + B * (s->average_length > 0 ? d->length / s->average_length : 1)));
    if (s->scorer == SCORER_BM25)
        return idf * frequency / (frequency + K1 * (0.5 + 0.5 * s->average_length));
    return s->scorer == SCORER_DISMAX ? frequency : idf * frequency;
}

double search_score_document(const struct search_scoring *s, const struct document_slot *d, double of_terms)
{
    switch (s->scorer) {
    case SCORER_BM25STD_TANH:
        return tanh(d->score * of_terms / TANH_FACTOR);
    case SCORER_TFIDF:
        return d->score * of_terms / fmaxf(d->document->max_frequency, 1);
    case SCORER_TFIDF_DOCNORM:
        return d->score * of_terms / fmaxf(d->length, 1);
    case SCORER_DISMAX:
        return of_terms;
    case SCORER_DOCSCORE:
        return d->score;
    default:
        return d->score * of_terms;
    }
}
