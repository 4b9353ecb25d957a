/* GROUPBY and its reducers. All of them are exact. */
#include <math.h>

#include "base/hash.h"
#include "base/map.h"
#include "base/vec.h"
#include "search/heap.h"
#include "search/result.h"

struct member {
    const struct search_row *row;
    struct member *next;
};

struct group {
    struct map_slot slot;
    struct slice key;            /* the encoded values; data NULL: new */
    struct search_value *values; /* of its row */
    struct member *members;
    const struct search_row *first; /* by rank */
    uint64_t count;
};

struct grouping {
    const struct search_request *request;
    const struct search_step *step;
    struct search_arena *arena;
    struct search_meter *meter;
    struct map groups;
    struct buf key;
    struct search_value *key_values;
    struct search_value *inputs; /* owned: of one reducer in one group */
    size_t input_count, input_cap;
    struct rand rand;
};

static struct group *find_group(struct grouping *g)
{
    uint64_t hash = g->key.len == 0 ? 0 : hash_bytes(g->key.data, g->key.len) >> 1;
    struct group *group;

    do
        group = map_insert(&g->groups, hash++, sizeof(*group));
    while (group->key.data != NULL && !slice_eq(group->key, buf_slice(&g->key)));
    if (group->key.data == NULL) {
        group->key = search_copy(g->arena, buf_slice(&g->key));
        group->values = search_alloc(g->arena, g->request->column_count * sizeof(*group->values));
        memcpy(group->values + g->step->output, g->key_values, g->step->key_count * sizeof(*group->values));
    }
    return group;
}

static void add_member(struct grouping *g, struct group *group, const struct search_row *row)
{
    struct member *m = search_alloc(g->arena, sizeof(*m));

    *m = (struct member){row, group->members};
    group->members = m;
    if (group->count++ == 0 || search_rank_by_distance(row, group->first, NULL) < 0)
        group->first = row;
}

/* A row with an array joins a group for each item. */
static void add_row(struct grouping *g, const struct search_row *row, uint32_t key)
{
    size_t len = g->key.len;
    struct search_value v;

    if (key == g->step->key_count) {
        add_member(g, find_group(g), row);
        return;
    }
    v = row->values[g->step->keys[key].column];
    if (v.type == SEARCH_ARRAY && v.len == 0)
        v.type = SEARCH_NULL;
    for (uint32_t i = 0; i < (v.type == SEARCH_ARRAY ? v.len : 1); i++) {
        g->key_values[key] = v.type == SEARCH_ARRAY ? v.items[i] : v;
        search_put_value(&g->key, g->key_values[key]);
        if (!search_meter_add(g->meter, 8 + g->request->column_count + g->key.len / 16))
            return;
        add_row(g, row, key + 1);
        g->key.len = len;
    }
}

/* ---- reducers ---- */

static void add_input(struct grouping *g, const struct search_reducer *r, struct search_value v)
{
    double number;

    if (!search_meter_add(g->meter, 4))
        return;
    for (uint32_t i = 0; v.type == SEARCH_ARRAY && i < v.len; i++)
        add_input(g, r, v.items[i]);
    if (v.type == SEARCH_NULL || v.type == SEARCH_ARRAY)
        return;
    if (r->kind >= REDUCE_SUM && v.type == SEARCH_STRING) {
        if (!slice_to_double(search_string_of(v), &number))
            return;
        v = search_number(number);
    }
    VEC_RESERVE(g->inputs, g->input_count, g->input_cap, 16);
    g->inputs[g->input_count++] = v;
}

static int compare_values(const void *a, const void *b, const void *arg)
{
    (void)arg;
    return search_value_order(*(const struct search_value *)a, *(const struct search_value *)b, false);
}

static size_t sort_inputs(struct grouping *g, size_t max)
{
    return search_heap_sort(
        (struct search_heap){g->inputs, g->input_count, sizeof(*g->inputs), compare_values, NULL}, max,
        g->meter);
}

/* This and the next move their result to the first inputs, and return its length. */
static size_t keep_distinct(struct grouping *g)
{
    size_t kept = 0;

    for (size_t i = 0, count = sort_inputs(g, SIZE_MAX); i < count; i++)
        if (kept == 0 || search_value_order(g->inputs[kept - 1], g->inputs[i], false) != 0)
            g->inputs[kept++] = g->inputs[i];
    return kept;
}

static size_t keep_sample(struct grouping *g, size_t size)
{
    for (size_t i = size; i < g->input_count; i++) {
        uint64_t place = rand_below(&g->rand, i + 1);

        if (place < size)
            g->inputs[place] = g->inputs[i];
    }
    return MIN_OF(size, g->input_count);
}

static struct search_value list_of_inputs(const struct grouping *g, size_t count)
{
    struct search_value list = {.type = SEARCH_ARRAY, .items = search_alloc(g->arena, count * sizeof(list))};

    for (; list.len < count; list.len++)
        list.items[list.len] = g->inputs[list.len];
    return list;
}

static double reduce_numbers(struct grouping *g, const struct search_reducer *r)
{
    double count = (double)g->input_count, sum = 0, squares = 0, min = INFINITY, max = -INFINITY;

    if (r->kind == REDUCE_QUANTILE) {
        size_t rank = sort_inputs(g, (size_t)fmax(ceil(r->parameter * count), 1));

        return rank == 0 ? NAN : g->inputs[rank - 1].number;
    }
    for (size_t i = 0; i < g->input_count; i++) {
        sum += g->inputs[i].number;
        min = fmin(min, g->inputs[i].number);
        max = fmax(max, g->inputs[i].number);
    }
    if (r->kind != REDUCE_STDDEV)
        return r->kind == REDUCE_MIN   ? min
               : r->kind == REDUCE_MAX ? max
               : r->kind == REDUCE_SUM ? sum
                                       : sum / count;
    for (size_t i = 0; i < g->input_count; i++)
        squares += pow(g->inputs[i].number - sum / count, 2);
    return count < 2 ? 0 : sqrt(squares / (count - 1));
}

static struct search_value first_value(const struct search_reducer *r, const struct group *group)
{
    const struct search_row *best = group->first;

    for (const struct member *m = group->members; m != NULL && r->by.column != SEARCH_NO_COLUMN;
         m = m->next) {
        int order =
            search_value_order(m->row->values[r->by.column], best->values[r->by.column], r->by.descending);

        if (order < 0 || (order == 0 && search_rank_by_distance(m->row, best, NULL) < 0))
            best = m->row;
    }
    return best->values[r->input];
}

static struct search_value reduce(struct grouping *g, const struct search_reducer *r,
                                  const struct group *group)
{
    if (r->kind == REDUCE_COUNT)
        return search_number((double)group->count);
    if (r->kind == REDUCE_FIRST_VALUE)
        return first_value(r, group);
    g->input_count = 0;
    for (const struct member *m = group->members; m != NULL; m = m->next)
        add_input(g, r, m->row->values[r->input]);
    if (r->kind >= REDUCE_SUM)
        return search_number(reduce_numbers(g, r));
    if (r->kind == REDUCE_RANDOM_SAMPLE)
        return list_of_inputs(g, keep_sample(g, (size_t)r->parameter));
    return r->kind == REDUCE_TOLIST ? list_of_inputs(g, keep_distinct(g))
                                    : search_number((double)keep_distinct(g));
}

void search_result_group(struct search_result *result, const struct search_request *r,
                         const struct search_step *step, uint64_t seed, struct search_meter *m)
{
    struct grouping g = {.request = r, .step = step, .arena = &result->arena, .meter = m};
    struct search_row *members = result->rows;

    rand_seed(&g.rand, seed);
    g.key_values = search_alloc(g.arena, step->key_count * sizeof(*g.key_values));
    for (size_t i = 0; i < result->count && search_meter_add(m, 4); i++)
        add_row(&g, &members[i], 0);
    result->rows = NULL;
    result->count = result->cap = 0;
    for (const struct group *group = NULL;
         (group = map_next(&g.groups, group)) != NULL && search_meter_add(m, 8);) {
        for (uint32_t i = 0; i < step->reducer_count && search_meter_add(m, group->count); i++)
            group->values[step->output + step->key_count + i] = reduce(&g, &step->reducers[i], group);
        VEC_RESERVE(result->rows, result->count, result->cap, 16);
        result->rows[result->count++] = (struct search_row){
            {.distance = group->first->rank.distance, .stamp = group->first->rank.stamp, .key = group->key},
            group->values};
    }
    mem_free(members);
    mem_free(g.inputs);
    buf_fini(&g.key);
    map_fini(&g.groups);
}
