/* Resolves the names in RETURN, LOAD, SORTBY and expressions. */
#include "search/request.h"

struct slice columns_bare_name(struct slice name)
{
    return slice_begins_with(name, SLICE_LIT("@")) ? slice_of(name.data + 1, name.len - 1) : name;
}

uint32_t columns_find(const struct search_request *r, struct slice name)
{
    for (uint32_t i = r->first_column; i < r->column_count; i++)
        if (!r->columns[i].is_hidden && slice_eq(r->columns[i].name, name))
            return i;
    return SEARCH_NO_COLUMN;
}

uint32_t columns_add(struct search_request *r, struct search_column column, struct search_error *e)
{
    column.is_hidden |= columns_find(r, column.name) != SEARCH_NO_COLUMN;
    *SEARCH_PUSH(&r->arena, r->columns, r->column_count) = column;
    (void)search_within(e, SEARCH_LIMIT_COLUMNS, r->column_count);
    return r->column_count - 1;
}

static bool find_distance(const struct search_query *q, struct slice name, uint32_t *ret)
{
    for (*ret = 0; *ret < q->vector_count && name.len != 0; ++*ret)
        if (slice_eq(q->vectors[*ret]->vector->yields, name))
            return true;
    return false;
}

static enum key_format format_of(const struct search_request *r, const struct search_field *f)
{
    if (r->query.dialect >= 3 && r->query.schema->on_json)
        return KEY_AS_LIST;
    if (!r->is_aggregate)
        return KEY_AS_TEXT;
    return f != NULL && f->type == SEARCH_NUMERIC ? KEY_AS_NUMBER : KEY_AS_TYPED;
}

uint32_t columns_load(struct search_request *r, struct slice source, struct slice name,
                      struct search_error *e)
{
    const struct search_schema *s = r->query.schema;
    const struct search_field *f = search_schema_field(s, source);
    struct search_column c = {.name = name, .kind = COLUMN_PATH, .format = format_of(r, f)};

    if (find_distance(&r->query, source, &c.number))
        c.kind = COLUMN_DISTANCE;
    else if (f == NULL && slice_eq(source, SLICE_LIT("__key")))
        c.kind = COLUMN_KEY;
    else if (f == NULL && s->on_json && !slice_begins_with(source, SLICE_LIT("$")))
        c.kind = COLUMN_ABSENT;
    else if (!search_path_init(&c.path, f != NULL ? f->path.text : source, s->on_json))
        search_fail(e, "Invalid JSONPath '%.*s'", SEARCH_QUOTE(source));
    return columns_add(r, c, e);
}

uint32_t columns_add_property(struct search_request *r, struct slice name, struct search_error *e)
{
    const struct search_field *f = search_schema_field(r->query.schema, name);
    uint32_t i;

    if (f != NULL && search_field_is_stored(f))
        return columns_add(
            r, (struct search_column){.name = name, .kind = COLUMN_STORED, .number = f->number}, e);
    i = columns_load(r, name, name, e);
    r->columns[i].format = KEY_AS_TYPED;
    if (f == NULL && r->columns[i].kind != COLUMN_DISTANCE && r->columns[i].kind != COLUMN_KEY &&
        !(r->is_aggregate && columns_find(r, SLICE_LIT("*")) != SEARCH_NO_COLUMN))
        search_fail(e, "Property `%.*s` not loaded nor in schema", SEARCH_QUOTE(name));
    return i;
}

void columns_load_list(struct search_request *r, struct search_args list)
{
    while (search_args_left(&list)) {
        struct slice source = search_arg_text(&list);

        source = r->is_aggregate ? columns_bare_name(source) : source;
        (void)columns_load(r, source, search_arg_is(&list, "AS") ? search_arg_text(&list) : source,
                           list.error);
    }
}

void columns_load_all(struct search_request *r, struct search_error *e)
{
    (void)columns_add(
        r, (struct search_column){.name = SLICE_LIT("*"), .kind = COLUMN_ALL, .format = format_of(r, NULL)},
        e);
}

void columns_add_distances(struct search_request *r, struct search_error *e)
{
    for (uint32_t i = 0; i < r->query.vector_count; i++) {
        struct slice name = r->query.vectors[i]->vector->yields;

        if (name.len != 0)
            (void)columns_load(r, name, name, e);
    }
}
