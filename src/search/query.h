/* A parsed query. docs/redis/search.md has the syntax. Immutable once parsed. */
#ifndef GM_SEARCH_QUERY_H
#define GM_SEARCH_QUERY_H

#include "search/schema.h"

enum query_kind {
    QUERY_ALL,
    QUERY_AND,
    QUERY_OR, /* without children it matches nothing */
    QUERY_NOT,
    QUERY_OPTIONAL,
    QUERY_KEYS,
    QUERY_VECTOR_RANGE,
    QUERY_KNN, /* not part of the tree */
    /* The others select terms of their fields. */
    QUERY_TERM,
    QUERY_PREFIX,
    QUERY_GLOB,
    QUERY_FUZZY,
    QUERY_NUMERIC,
    QUERY_GEO,
    QUERY_MISSING,
};

struct query_fields {
    const struct search_field **items;
    uint32_t count;
};

struct query_vector {
    struct slice blob;
    struct slice yields; /* the distance's name; may be empty */
    uint32_t k, ef, batch_size;
    double radius, epsilon;
    bool is_exhaustive;
};

struct query_node {
    enum query_kind kind;
    uint32_t number; /* below search_query.node_count */
    struct query_node **children;
    uint32_t count;
    int32_t slop; /* of an AND; negative: any distance */
    bool in_order, is_stemmed;
    uint8_t edits;
    double weight;
    struct query_fields fields;
    union {
        struct slice text;
        struct {
            double min, max; /* inclusive */
        };
        struct {
            const struct slice *keys; /* sorted */
            uint32_t key_count;
        };
        struct geo_area *area;
        struct query_vector *vector;
    };
};

struct search_param {
    struct slice name, value;
};

struct search_query {
    /* The caller sets these. */
    const struct search_schema *schema;
    struct search_arena *arena;
    struct search_param *params; /* sorted */
    uint32_t param_count, dialect, language;
    struct query_fields text_fields; /* for words without a field */
    bool verbatim, in_order;
    int32_t slop;
    /* The parser sets these. */
    struct query_node *root;
    struct query_node *knn;      /* NULL: none */
    struct query_node **vectors; /* all vector clauses */
    uint32_t node_count, vector_count;
};

/* The query borrows from `text`. */
bool search_query_parse(struct search_query *q, struct slice text, struct search_error *e);

/* For the filters that a command adds in its arguments. */
struct query_node *query_node_new(struct search_query *q, enum query_kind kind);
void query_node_add(struct search_query *q, struct query_node *parent, struct query_node *child);
/* `range` is what a query would have between square brackets. */
struct query_node *query_parse_filter(struct search_query *q, const struct search_field *f,
                                      struct slice range, struct search_error *e);

#endif
