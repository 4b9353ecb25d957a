#include "search/result.h"

#include <math.h>

#include "base/vec.h"
#include "search/heap.h"

static void read_row(struct search_result *result, const struct search_request *r, struct reader *part)
{
    struct search_row row = {.rank.key = reader_lslice(part),
                             .values = search_alloc(&result->arena, r->column_count * sizeof(*row.values))};

    row.rank.stamp = reader_uvarint(part);
    row.rank.score = search_read_value(part, NULL).number;
    row.rank.distance = search_read_value(part, NULL).number;
    for (uint32_t i = 0; i < r->column_count; i++)
        row.values[i] = search_read_value(part, &result->arena);
    if (r->sort.column != SEARCH_NO_COLUMN)
        row.rank.sort_key = row.values[r->sort.column];
    VEC_RESERVE(result->rows, result->count, result->cap, 16);
    result->rows[result->count++] = row;
}

/* Returns the highest score. */
static double read_part(struct search_result *result, const struct search_request *r, struct slice bytes,
                        struct search_meter *m)
{
    struct reader part = reader_of(bytes);
    double highest;

    result->total += reader_be64(&part);
    highest = search_read_value(&part, NULL).number;
    while (reader_left(&part) != 0 && !part.bad && search_meter_add(m, 8 + 2 * r->column_count))
        read_row(result, r, &part);
    if (part.bad)
        search_fail(&m->error, "ERR a node returned malformed search results");
    return highest;
}

static void normalize_scores(struct search_result *result, const struct search_request *r, double highest)
{
    for (size_t i = 0; i < result->count; i++) {
        struct search_row *row = &result->rows[i];

        row->rank.score /= highest;
        for (uint32_t k = 0; k < r->column_count; k++)
            if (r->columns[k].kind == COLUMN_SCORE)
                row->values[k] = search_number(row->rank.score);
    }
}

static void arrange(struct search_result *result, int (*compare)(const void *, const void *, const void *),
                    const void *arg, uint64_t offset, uint64_t limit, struct search_meter *m)
{
    size_t end = search_heap_sort(
        (struct search_heap){result->rows, result->count, sizeof(*result->rows), compare, arg},
        offset + limit, m);

    result->count = end - MIN_OF(offset, end);
    if (offset != 0 && result->count != 0)
        memmove(result->rows, result->rows + offset, result->count * sizeof(*result->rows));
}

/* Later steps keep the present order where they have no other. */
static void fix_order(struct search_result *result)
{
    for (size_t i = 0; i < result->count; i++)
        result->rows[i].rank = (struct search_rank){.stamp = i};
}

static int compare_by_keys(const void *x, const void *y, const void *arg)
{
    const struct search_row *a = x, *b = y;
    const struct search_step *step = arg;

    for (uint32_t i = 0; i < step->key_count; i++) {
        struct search_sort_key key = step->keys[i];
        int order = search_value_order(a->values[key.column], b->values[key.column], key.descending);

        if (order != 0)
            return order;
    }
    return search_rank_by_distance(a, b, NULL);
}

static void evaluate(struct search_result *result, const struct search_step *step, struct search_meter *m)
{
    size_t kept = 0;

    for (size_t i = 0; i < result->count && search_meter_add(m, 4); i++) {
        struct search_value v = search_evaluate(step->expression, result->rows[i].values, &result->arena, m);

        if (step->kind == STEP_APPLY)
            result->rows[i].values[step->output] = v;
        if (step->kind == STEP_APPLY || search_value_is_true(v))
            result->rows[kept++] = result->rows[i];
    }
    result->total -= result->count - kept;
    result->count = kept;
}

static void run_step(struct search_result *result, const struct search_request *r,
                     const struct search_step *step, uint64_t seed, struct search_meter *m)
{
    if (step->kind == STEP_GROUP) {
        search_result_group(result, r, step, seed, m);
        result->total = result->count;
        arrange(result, search_rank_by_distance, NULL, 0, result->count, m);
    } else if (step->kind == STEP_ARRANGE) {
        arrange(result, compare_by_keys, step, step->offset, step->limit, m);
        fix_order(result);
    } else {
        evaluate(result, step, m);
    }
}

void search_result_init(struct search_result *result, const struct search_request *r,
                        const struct slice *parts, uint32_t count, uint64_t seed, struct search_meter *m)
{
    double highest = 0;

    *result = (struct search_result){0};
    for (uint32_t i = 0; i < count; i++)
        highest = fmax(highest, read_part(result, r, parts[i], m));
    if (r->scorer == SCORER_BM25STD_NORM && highest > 0)
        normalize_scores(result, r, highest);
    if (r->query.knn != NULL && result->total > r->query.knn->vector->k) {
        result->total = r->query.knn->vector->k;
        arrange(result, search_rank_by_distance, r, 0, result->total, m);
    }
    if (!search_rank_is_unused(r)) {
        arrange(result, search_rank_compare, r, count == 1 ? 0 : r->offset, r->limit, m);
        if (r->is_aggregate)
            fix_order(result);
    }
    for (uint32_t i = 0; i < r->step_count && !search_failed(&m->error); i++)
        run_step(result, r, &r->steps[i], seed, m);
}

void search_result_fini(struct search_result *result)
{
    mem_free(result->rows);
    search_arena_fini(&result->arena);
}
