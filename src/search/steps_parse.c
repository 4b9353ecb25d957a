/* Parses the steps of FT.AGGREGATE. */
#include "search/request.h"
#include "search/text.h"

enum { SORTED_ROWS_DEFAULT = 10, SAMPLE_MAX = 1000 };

static struct slice parse_alias(struct search_args *a, struct slice otherwise)
{
    return search_arg_is(a, "AS") ? search_arg_text(a) : otherwise;
}

bool steps_skip(struct search_args *a)
{
    if (search_arg_is(a, "LOAD")) {
        if (!search_arg_is(a, "*"))
            (void)search_arg_list(a);
    } else if (search_arg_is(a, "APPLY")) {
        (void)parse_alias(a, search_arg_text(a));
    } else if (search_arg_is(a, "FILTER")) {
        (void)search_arg_text(a);
    } else if (search_arg_is(a, "LIMIT")) {
        (void)search_arg_text(a);
        (void)search_arg_text(a);
    } else if (search_arg_is(a, "SORTBY")) {
        (void)search_arg_list(a);
        if (search_arg_is(a, "MAX"))
            (void)search_arg_text(a);
    } else if (search_arg_is(a, "GROUPBY")) {
        for ((void)search_arg_list(a); search_arg_is(a, "REDUCE"); (void)parse_alias(a, SLICE_NONE)) {
            (void)search_arg_text(a);
            (void)search_arg_list(a);
        }
    } else {
        return false;
    }
    return true;
}

static bool is_grouped(const struct search_request *r)
{
    for (uint32_t i = 0; i < r->step_count; i++)
        if (r->steps[i].kind == STEP_GROUP)
            return true;
    return false;
}

static uint32_t resolve(void *request, struct slice name, struct search_error *e)
{
    struct search_request *r = request;
    uint32_t column = columns_find(r, name);

    if (column != SEARCH_NO_COLUMN && r->columns[column].kind != COLUMN_ALL)
        return column;
    if (is_grouped(r))
        search_fail(e, "Property `%.*s` not loaded nor in pipeline", SEARCH_QUOTE(name));
    return columns_add_property(r, name, e);
}

static uint32_t parse_property(struct search_request *r, struct search_args *a)
{
    return resolve(r, columns_bare_name(search_arg_text(a)), a->error);
}

static struct search_sort_key parse_sort_key(struct search_request *r, struct search_args *a)
{
    struct search_sort_key key = {.column = parse_property(r, a)};

    key.descending = !search_arg_is(a, "ASC") && search_arg_is(a, "DESC");
    return key;
}

static struct slice generated_name(struct search_request *r, const char *function, struct search_args list)
{
    struct buf text = {0};
    struct slice name;

    buf_printf(&text, "__generated_alias%s", function);
    for (uint32_t i = 0; i < list.left; i++) {
        buf_put_str(&text, i == 0 ? "" : ",");
        search_put_lower(&text, columns_bare_name(list.next[i]));
    }
    name = search_copy(&r->arena, buf_slice(&text));
    buf_fini(&text);
    return name;
}

static struct search_reducer parse_reducer(struct search_request *r, struct search_args *a)
{
    static const char *const names[] = {"count",
                                        "count_distinct",
                                        "count_distinctish",
                                        "tolist",
                                        "first_value",
                                        "random_sample",
                                        "sum",
                                        "min",
                                        "max",
                                        "avg",
                                        "stddev",
                                        "quantile",
                                        NULL};
    struct search_reducer reducer = {.by.column = SEARCH_NO_COLUMN};
    struct search_args list;

    (void)search_arg_is_unsupported(a, "COLLECT HLL HLL_SUM");
    reducer.kind = search_arg_choice(a, names);
    list = search_arg_list(a);
    reducer.name = parse_alias(a, generated_name(r, names[reducer.kind], list));
    if (reducer.kind != REDUCE_COUNT)
        reducer.input = parse_property(r, &list);
    if (reducer.kind == REDUCE_QUANTILE)
        reducer.parameter = search_arg_number(&list, 0, 1);
    if (reducer.kind == REDUCE_RANDOM_SAMPLE)
        reducer.parameter = (double)search_arg_integer(&list, 0, SAMPLE_MAX);
    if (reducer.kind == REDUCE_FIRST_VALUE && search_arg_is(&list, "BY"))
        reducer.by = parse_sort_key(r, &list);
    if (search_args_left(&list))
        search_arg_unknown(&list);
    return reducer;
}

static void add_group_output(struct search_request *r, struct slice name, struct search_error *e)
{
    if (columns_find(r, name) != SEARCH_NO_COLUMN)
        search_fail(e, "Property `%.*s` specified more than once", SEARCH_QUOTE(name));
    (void)columns_add(r, (struct search_column){.name = name}, e);
}

static void parse_group(struct search_request *r, struct search_args *a, struct search_step *step)
{
    for (struct search_args list = search_arg_list(a);
         search_args_left(&list) && search_within(a->error, SEARCH_LIMIT_COLUMNS, step->key_count);)
        SEARCH_PUSH(&r->arena, step->keys, step->key_count)->column = parse_property(r, &list);
    while (search_arg_is(a, "REDUCE") && search_within(a->error, SEARCH_LIMIT_COLUMNS, step->reducer_count))
        *SEARCH_PUSH(&r->arena, step->reducers, step->reducer_count) = parse_reducer(r, a);
    step->kind = STEP_GROUP;
    step->output = r->first_column = r->column_count;
    for (uint32_t i = 0; i < step->key_count; i++)
        add_group_output(r, r->columns[step->keys[i].column].name, a->error);
    for (uint32_t i = 0; i < step->reducer_count; i++)
        add_group_output(r, step->reducers[i].name, a->error);
}

static struct search_step *step_new(struct search_request *r, enum step_kind kind)
{
    struct search_step *step = SEARCH_PUSH(&r->arena, r->steps, r->step_count);

    *step = (struct search_step){.kind = kind, .limit = r->with_cursor ? INT64_MAX : SORTED_ROWS_DEFAULT};
    return step;
}

/* As in Redis, the SORTBY and LIMIT between two GROUPBYs are one step, which runs in place of the first. */
static struct search_step *arrange_step(struct search_request *r)
{
    for (uint32_t i = r->step_count; i-- > 0 && r->steps[i].kind != STEP_GROUP;)
        if (r->steps[i].kind == STEP_ARRANGE)
            return &r->steps[i];
    return step_new(r, STEP_ARRANGE);
}

static void parse_sort(struct search_request *r, struct search_args *a)
{
    struct search_step *step = arrange_step(r);

    if (step->key_count != 0)
        search_fail(a->error, "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step");
    if (step != &r->steps[r->step_count - 1]) { /* the keys may be computed after the LIMIT */
        step = step_new(r, STEP_ARRANGE);
        step->limit = INT64_MAX;
    }
    for (struct search_args list = search_arg_list(a);
         search_args_left(&list) && search_within(a->error, SEARCH_LIMIT_COLUMNS, step->key_count);)
        *SEARCH_PUSH(&r->arena, step->keys, step->key_count) = parse_sort_key(r, &list);
    if (search_arg_is(a, "MAX")) {
        int64_t max = search_arg_integer(a, 0, INT64_MAX);

        step->limit = max != 0 ? (uint64_t)max : step->limit;
    }
}

static void parse_expression(struct search_request *r, struct search_args *a, struct search_step *step)
{
    struct slice text = search_arg_text(a), name;

    step->expression = search_expression_parse(&r->arena, text, resolve, r, a->error);
    if (step->kind == STEP_FILTER)
        return;
    name = parse_alias(a, text);
    step->output = columns_find(r, name);
    if (step->output == SEARCH_NO_COLUMN || r->columns[step->output].kind == COLUMN_ALL)
        step->output = columns_add(r, (struct search_column){.name = name}, a->error);
}

void steps_parse(struct search_request *r, struct search_args *a)
{
    if (search_arg_is(a, "LOAD")) {
        if (is_grouped(r))
            search_fail(a->error, "LOAD cannot be applied after projectors or reducers");
        if (search_arg_is(a, "*"))
            columns_load_all(r, a->error);
        else
            columns_load_list(r, search_arg_list(a));
    } else if (search_arg_is(a, "APPLY")) {
        parse_expression(r, a, step_new(r, STEP_APPLY));
    } else if (search_arg_is(a, "FILTER")) {
        parse_expression(r, a, step_new(r, STEP_FILTER));
    } else if (search_arg_is(a, "LIMIT")) {
        struct search_step *step = arrange_step(r);

        step->offset = (uint64_t)search_arg_integer(a, 0, INT64_MAX);
        step->limit = (uint64_t)search_arg_integer(a, 0, INT64_MAX);
    } else if (search_arg_is(a, "SORTBY")) {
        parse_sort(r, a);
    } else if (search_arg_is(a, "GROUPBY")) {
        struct search_step group = {0};

        parse_group(r, a, &group);
        *step_new(r, STEP_GROUP) = group;
    }
}
