/* A parsed FT.SEARCH or FT.AGGREGATE. Immutable; any thread.
 *
 * Every node parses the same arguments, finds its matches, and returns a row for each (execute.h). The node
 * of the client merges the rows and runs the steps of an aggregation (result.h). */
#ifndef GM_SEARCH_REQUEST_H
#define GM_SEARCH_REQUEST_H

#include "search/arguments.h"
#include "search/query.h"
#include "search/score.h"

#define SEARCH_NO_COLUMN UINT32_MAX

enum column_kind {
    COLUMN_COMPUTED, /* by a step */
    COLUMN_ABSENT,
    COLUMN_KEY,
    COLUMN_SCORE,
    COLUMN_DISTANCE,
    COLUMN_STORED, /* a field's value in the index */
    /* These read the key. */
    COLUMN_PATH,
    COLUMN_ALL, /* an array of names and values */
};

struct search_column {
    struct slice name;
    enum column_kind kind;
    bool is_hidden;
    uint32_t number; /* of the stored field, or in search_query.vectors */
    struct search_path path;
    enum key_format format;
};

struct search_sort_key {
    uint32_t column;
    bool descending;
};

enum reducer_kind {
    REDUCE_COUNT,
    REDUCE_COUNT_DISTINCT,
    REDUCE_COUNT_DISTINCTISH,
    REDUCE_TOLIST,
    REDUCE_FIRST_VALUE,
    REDUCE_RANDOM_SAMPLE,
    /* These use only numbers. */
    REDUCE_SUM,
    REDUCE_MIN,
    REDUCE_MAX,
    REDUCE_AVG,
    REDUCE_STDDEV,
    REDUCE_QUANTILE,
};

struct search_reducer {
    enum reducer_kind kind;
    struct slice name;
    uint32_t input;
    struct search_sort_key by; /* of FIRST_VALUE */
    double parameter;
};

enum step_kind { STEP_APPLY, STEP_FILTER, STEP_GROUP, STEP_ARRANGE };

struct search_step {
    enum step_kind kind;
    const struct search_expression *expression;
    uint32_t output;              /* a group has its keys and then its reducers from this column on */
    struct search_sort_key *keys; /* of a group or a sort */
    struct search_reducer *reducers;
    uint32_t key_count, reducer_count;
    uint64_t offset, limit;
};

struct search_request {
    struct search_arena arena;
    struct search_query query;
    bool is_aggregate, no_content, with_scores, with_sort_keys, with_cursor;
    enum search_scorer scorer;
    int64_t timeout_ms; /* negative: not given */
    uint64_t offset, limit;
    struct search_sort_key sort;
    uint32_t payload; /* a column */
    struct search_column *columns;
    struct search_step *steps;
    uint32_t column_count, step_count;
    uint32_t first_column; /* a GROUPBY drops the earlier ones */
    uint32_t cursor_rows, cursor_idle_ms;
};

/* `arguments` are lslices, beginning with the query. It borrows the schema. NULL: see the error. */
struct search_request *search_request_new(const struct search_schema *schema, bool is_aggregate,
                                          uint32_t default_dialect, struct slice arguments,
                                          struct search_error *e);
void search_request_free(struct search_request *r);

/* ---- for the parsers ---- */

/* columns.c. Those with an error parameter add a column and return its position. */
uint32_t columns_find(const struct search_request *r, struct slice name);
uint32_t columns_add(struct search_request *r, struct search_column column, struct search_error *e);
/* A distance, a field of the schema, or any other hash field or JSONPath. */
uint32_t columns_load(struct search_request *r, struct slice source, struct slice name,
                      struct search_error *e);
/* A distance or a field of the schema, in the form for sorting. */
uint32_t columns_add_property(struct search_request *r, struct slice name, struct search_error *e);
void columns_load_list(struct search_request *r, struct search_args list); /* "source [AS name] ..." */
void columns_load_all(struct search_request *r, struct search_error *e);
void columns_add_distances(struct search_request *r, struct search_error *e);
struct slice columns_bare_name(struct slice name); /* without "@" */

/* steps_parse.c. Steps refer to the query, whose parameters may follow them, so they are skipped at first.
 * False: the next argument begins no step. */
bool steps_skip(struct search_args *a);
void steps_parse(struct search_request *r, struct search_args *a); /* one that was skipped */

#endif
