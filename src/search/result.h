/* Merges the parts of all nodes (execute.h), and runs the steps of an aggregation. Errors are in the meter. */
#ifndef GM_SEARCH_RESULT_H
#define GM_SEARCH_RESULT_H

#include "search/rank.h"

struct search_row {
    struct search_rank rank;
    struct search_value *values; /* by column */
};

struct search_result {
    struct search_arena arena;
    struct search_row *rows; /* owned */
    size_t count, cap;
    uint64_t total; /* before the last LIMIT */
};

/* The result borrows from the request and the parts. `seed` is for random samples. */
void search_result_init(struct search_result *result, const struct search_request *r,
                        const struct slice *parts, uint32_t count, uint64_t seed, struct search_meter *m);
void search_result_fini(struct search_result *result);

/* group.c: replaces the rows with their groups. */
void search_result_group(struct search_result *result, const struct search_request *r,
                         const struct search_step *step, uint64_t seed, struct search_meter *m);

#endif
