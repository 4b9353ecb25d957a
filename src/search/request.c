#include "search/request.h"

#include <stdlib.h>

#include "base/mem.h"

enum { CURSOR_ROWS = 1000, CURSOR_IDLE_MS = 300000 };

/* Options that take effect after the query is parsed. */
struct parser {
    struct search_request *r;
    struct search_args a;
    struct search_args returned; /* `next` NULL: all fields */
    struct slice sort_by;
    bool with_payloads, adds_scores, has_text_fields;
    struct query_node *filters;
    struct search_args *steps;
    uint32_t step_count;
};

static void parse_params(struct search_query *q, struct search_args list)
{
    if (list.left % 2 != 0 || q->params != NULL)
        search_fail(list.error, "Parameters must be specified once, in PARAM VALUE pairs");
    q->params = search_alloc(q->arena, list.left / 2 * sizeof(*q->params));
    for (q->param_count = 0; search_args_left(&list); q->param_count++) {
        q->params[q->param_count].name = search_arg_text(&list);
        q->params[q->param_count].value = search_arg_text(&list);
    }
    qsort(q->params, q->param_count, sizeof(*q->params), slice_order);
    for (uint32_t i = 1; i < q->param_count; i++)
        if (slice_eq(q->params[i - 1].name, q->params[i].name))
            search_fail(list.error, "Duplicate parameter `%.*s`", SEARCH_QUOTE(q->params[i].name));
}

static void add_text_field(struct search_query *q, const struct search_field *f)
{
    if (f != NULL && f->type == SEARCH_TEXT)
        *SEARCH_PUSH(q->arena, q->text_fields.items, q->text_fields.count) = f;
}

static void parse_text_fields(struct parser *p, struct search_args list)
{
    struct search_query *q = &p->r->query;

    if (p->has_text_fields)
        search_fail(list.error, "INFIELDS must be specified once");
    p->has_text_fields = list.left != 0;
    while (search_within(list.error, SEARCH_LIMIT_FIELDS, list.left) && search_args_left(&list))
        add_text_field(q, search_schema_field(q->schema, search_arg_text(&list)));
}

static void parse_keys(struct parser *p, struct search_args list)
{
    struct query_node *n = query_node_new(&p->r->query, QUERY_KEYS);
    struct slice *keys = search_alloc(&p->r->arena, list.left * sizeof(*keys));

    while (search_args_left(&list))
        keys[n->key_count++] = search_arg_text(&list);
    qsort(keys, n->key_count, sizeof(*keys), slice_order);
    n->keys = keys;
    query_node_add(&p->r->query, p->filters, n);
}

static void parse_filter(struct parser *p, unsigned words)
{
    struct slice name = search_arg_text(&p->a);
    const struct search_field *f = search_schema_field(p->r->query.schema, name);
    struct buf range = {0};

    for (; words > 0; words--) {
        buf_put_slice(&range, search_arg_text(&p->a));
        buf_put_u8(&range, ' ');
    }
    if (f == NULL)
        search_fail(p->a.error, "Unknown field `%.*s`", SEARCH_QUOTE(name));
    else
        query_node_add(&p->r->query, p->filters,
                       query_parse_filter(&p->r->query, f, buf_slice(&range), p->a.error));
    buf_fini(&range);
}

static bool parse_common_option(struct parser *p)
{
    struct search_query *q = &p->r->query;
    struct search_args *a = &p->a;

    if (search_arg_is(a, "PARAMS"))
        parse_params(q, search_arg_list(a));
    else if (search_arg_is(a, "DIALECT"))
        q->dialect = (uint32_t)search_arg_integer(a, 1, 4);
    else if (search_arg_is(a, "TIMEOUT"))
        p->r->timeout_ms = search_arg_integer(a, 0, INT64_MAX);
    else if (search_arg_is(a, "SCORER"))
        p->r->scorer = search_arg_is_unsupported(a, "HAMMING") ? 0 : search_arg_choice(a, search_scorers);
    else if (search_arg_is(a, "VERBATIM"))
        q->verbatim = true;
    else if (search_arg_is(a, "LANGUAGE"))
        q->language = search_arg_language(a);
    else if (search_arg_is(a, "SLOP"))
        q->slop = (int32_t)search_arg_integer(a, -1, INT32_MAX);
    else if (search_arg_is(a, "INORDER"))
        q->in_order = true;
    else if (search_arg_is(a, "INFIELDS"))
        parse_text_fields(p, search_arg_list(a));
    else if (search_arg_is(a, "INKEYS"))
        parse_keys(p, search_arg_list(a));
    else /* the count is always exact */
        return search_arg_is(a, "WITHCOUNT") || search_arg_is(a, "WITHOUTCOUNT");
    return true;
}

static bool parse_search_option(struct parser *p)
{
    struct search_request *r = p->r;
    struct search_args *a = &p->a;

    if (search_arg_is(a, "LIMIT")) {
        r->offset = (uint64_t)search_arg_integer(a, 0, INT64_MAX);
        r->limit = (uint64_t)search_arg_integer(a, 0, INT64_MAX);
    } else if (search_arg_is(a, "SORTBY")) {
        if (p->sort_by.data != NULL)
            search_fail(a->error, "Multiple SORTBY steps are not allowed");
        p->sort_by = columns_bare_name(search_arg_text(a));
        r->sort.descending = !search_arg_is(a, "ASC") && search_arg_is(a, "DESC");
    } else if (search_arg_is(a, "RETURN")) {
        p->returned = search_arg_list(a);
        r->no_content |= p->returned.left == 0;
    } else if (search_arg_is(a, "NOCONTENT")) {
        r->no_content = true;
    } else if (search_arg_is(a, "WITHSCORES")) {
        r->with_scores = true;
    } else if (search_arg_is(a, "WITHSORTKEYS")) {
        r->with_sort_keys = true;
    } else if (search_arg_is(a, "WITHPAYLOADS")) {
        p->with_payloads = true;
    } else if (search_arg_is(a, "FILTER")) {
        parse_filter(p, 2);
    } else if (search_arg_is(a, "GEOFILTER")) {
        parse_filter(p, 4);
    } else {
        return false;
    }
    return true;
}

static bool parse_aggregate_option(struct parser *p)
{
    struct search_request *r = p->r;
    struct search_args *a = &p->a, step = p->a;

    if (steps_skip(a)) {
        *SEARCH_PUSH(&r->arena, p->steps, p->step_count) = step;
        (void)search_within(a->error, SEARCH_LIMIT_STEPS, p->step_count);
    } else if (search_arg_is(a, "ADDSCORES")) {
        p->adds_scores = true;
    } else if (search_arg_is(a, "WITHCURSOR")) {
        r->with_cursor = true;
    } else if (r->with_cursor && search_arg_is(a, "COUNT")) {
        r->cursor_rows = (uint32_t)search_arg_integer(a, 1, UINT32_MAX);
    } else if (r->with_cursor && search_arg_is(a, "MAXIDLE")) {
        double ms = search_arg_number(a, 1, 1e18);

        r->cursor_idle_ms = ms < CURSOR_IDLE_MS ? (uint32_t)ms : CURSOR_IDLE_MS;
    } else {
        return false;
    }
    return true;
}

static void add_search_columns(struct parser *p)
{
    struct search_request *r = p->r;
    const struct search_schema *s = r->query.schema;
    struct search_error *e = p->a.error;

    if (p->sort_by.data != NULL) {
        r->sort.column = columns_add_property(r, p->sort_by, e);
        r->columns[r->sort.column].is_hidden = true;
    }
    if (p->with_payloads) {
        struct search_column c = {.kind = COLUMN_PATH, .is_hidden = true};

        if (s->payload_field.text.data != NULL)
            (void)search_path_init(&c.path, s->payload_field.text, s->on_json);
        r->payload = columns_add(r, c, e);
    }
    if (r->no_content)
        return;
    if (p->returned.next != NULL) {
        columns_load_list(r, p->returned);
        return;
    }
    columns_add_distances(r, e);
    if (p->sort_by.data != NULL)
        (void)columns_load(r, p->sort_by, p->sort_by, e);
    columns_load_all(r, e);
}

static void add_steps(struct parser *p)
{
    struct search_request *r = p->r;

    columns_add_distances(r, p->a.error);
    if (p->adds_scores)
        (void)columns_add(r, (struct search_column){.name = SLICE_LIT("__score"), .kind = COLUMN_SCORE},
                          p->a.error);
    for (uint32_t i = 0; i < p->step_count; i++)
        steps_parse(r, &p->steps[i]);
    /* Each node can apply a first step that FT.SEARCH could express. */
    r->limit = INT64_MAX;
    if (r->step_count != 0 && r->steps->kind == STEP_ARRANGE && r->steps->key_count <= 1) {
        r->offset = r->steps->offset;
        r->limit = r->steps->limit;
        if (r->steps->key_count == 1)
            r->sort = r->steps->keys[0];
        r->steps++;
        r->step_count--;
    }
}

static void check_distance_names(const struct search_query *q, struct search_error *e)
{
    for (uint32_t i = 0; i < q->vector_count; i++) {
        struct slice name = q->vectors[i]->vector->yields;

        if (name.len != 0 && search_schema_field(q->schema, name) != NULL)
            search_fail(e, "Property `%.*s` already exists in schema", SEARCH_QUOTE(name));
        for (uint32_t k = 0; k < i && name.len != 0; k++)
            if (slice_eq(name, q->vectors[k]->vector->yields))
                search_fail(e, "Property `%.*s` specified more than once", SEARCH_QUOTE(name));
    }
}

static void parse(struct parser *p)
{
    struct search_query *q = &p->r->query;
    struct slice text = search_arg_text(&p->a);

    p->filters = query_node_new(q, QUERY_AND);
    while (search_args_left(&p->a))
        if (!(p->r->is_aggregate ? parse_aggregate_option(p) : parse_search_option(p)) &&
            !parse_common_option(p) &&
            !search_arg_is_unsupported(
                &p->a, "HIGHLIGHT SUMMARIZE EXPLAINSCORE EXPANDER PAYLOAD NOSTOPWORDS FORMAT WITHSCHEMA"))
            search_arg_unknown(&p->a);
    for (uint32_t i = 0; !p->has_text_fields && i < q->schema->field_count; i++)
        add_text_field(q, &q->schema->fields[i]);
    if (!search_query_parse(q, text, p->a.error))
        return;
    if (p->filters->count != 0) {
        query_node_add(q, p->filters, q->root);
        q->root = p->filters;
    }
    check_distance_names(q, p->a.error);
    if (p->r->is_aggregate)
        add_steps(p);
    else
        add_search_columns(p);
}

struct search_request *search_request_new(const struct search_schema *schema, bool is_aggregate,
                                          uint32_t default_dialect, struct slice arguments,
                                          struct search_error *e)
{
    struct search_request *r;

    if (!search_within(e, SEARCH_LIMIT_REQUEST_BYTES, arguments.len))
        return NULL;
    r = mem_alloc(sizeof(*r));
    *r = (struct search_request){
        .query = {.schema = schema,
                  .arena = &r->arena,
                  .dialect = default_dialect,
                  .language = schema->language,
                  .slop = -1},
        .is_aggregate = is_aggregate,
        .timeout_ms = -1,
        .limit = 10,
        .sort.column = SEARCH_NO_COLUMN,
        .payload = SEARCH_NO_COLUMN,
        .cursor_rows = CURSOR_ROWS,
        .cursor_idle_ms = CURSOR_IDLE_MS,
    };
    parse(&(struct parser){.r = r, .a = search_args_decode(&r->arena, arguments, e)});
    if (!search_failed(e))
        return r;
    search_request_free(r);
    return NULL;
}

void search_request_free(struct search_request *r)
{
    if (r == NULL)
        return;
    for (uint32_t i = 0; i < r->column_count; i++)
        search_path_fini(&r->columns[i].path);
    search_arena_fini(&r->arena);
    mem_free(r);
}
