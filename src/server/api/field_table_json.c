/* Converts AMQP field tables to and from JSON. Integers become 64 bits wide, as in RabbitMQ. */
#include <math.h>

#include "server/api/handler_util.h"

enum { PLAIN_MEMBERS_MAX = 16 };

static json_t *value_json(const struct amqp_value *v);

static json_t *array_json(struct slice array)
{
    json_t *list = json_array();
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice none;

    for (amqp_array_iter_init(&it, array); amqp_table_next(&it, &none, &v);)
        json_array_append_new(list, value_json(&v));
    return list;
}

static json_t *value_json(const struct amqp_value *v)
{
    switch (v->type) {
    case 'S':
    case 'x':
        return api_text(v->bytes);
    case 't':
        return json_boolean(v->i);
    case 'f':
    case 'd':
        return isfinite(v->f) ? json_real(v->f) : json_null();
    case 'D':
        return json_real((double)v->i / pow(10, v->scale));
    case 'F':
        return api_table_json(v->bytes);
    case 'A':
        return array_json(v->bytes);
    case 'V':
        return json_null();
    default:
        return json_integer(v->i);
    }
}

json_t *api_table_json(struct slice table)
{
    json_t *object = json_object();
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice name;

    for (amqp_table_iter_init(&it, table); amqp_table_next(&it, &name, &v);) {
        json_t *key = api_text(name);

        if (json_object_get(object, json_string_value(key)) == NULL) /* the first one wins */
            json_object_set_new(object, json_string_value(key), value_json(&v));
        json_decref(key);
    }
    return object;
}

/* The common case for arguments: few entries, whose names need no escaping. */
static bool is_plain(struct slice table)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice name;
    size_t count = 0;

    for (amqp_table_iter_init(&it, table); amqp_table_next(&it, &name, &v);)
        if (++count > PLAIN_MEMBERS_MAX || !row_text_is_plain(name))
            return false;
    return true;
}

static void put_plain(struct row *row, struct slice table)
{
    struct slice names[PLAIN_MEMBERS_MAX + 1];
    struct amqp_table_iter it;
    struct amqp_value v;
    size_t count = 0;

    for (amqp_table_iter_init(&it, table); amqp_table_next(&it, &names[count], &v); count++) {
        char name[UINT8_MAX + 1];
        size_t first = 0;

        while (!slice_eq(names[first], names[count]))
            first++;
        if (first < count)
            continue;
        *(char *)mempcpy(name, names[count].data, names[count].len) = '\0';
        if (v.type == 'S')
            row_put_text(row, name, v.bytes);
        else if (v.type == 'l' || v.type == 'I')
            row_put_number(row, name, v.i);
        else
            row_put(row, name, value_json(&v));
    }
}

void row_put_table(struct row *row, const char *name, struct slice table)
{
    struct row members;

    if (row->text == NULL || !is_plain(table)) {
        row_put(row, name, api_table_json(table));
        return;
    }
    members = row_open(row, name, '{');
    put_plain(&members, table);
    row_close(&members, '}');
}

static bool put_members(struct api_request *r, const json_t *container, unsigned depth, struct buf *out);

static bool put_value(struct api_request *r, const json_t *value, unsigned depth, struct buf *out)
{
    double real = json_real_value(value);
    uint64_t bits = (uint64_t)json_integer_value(value);
    size_t start = out->len + 5;

    if (json_is_boolean(value)) {
        buf_put_u8(out, 't');
        buf_put_u8(out, json_is_true(value));
        return true;
    }
    if (json_is_number(value)) {
        if (json_is_real(value))
            memcpy(&bits, &real, sizeof(bits));
        buf_put_u8(out, json_is_real(value) ? 'd' : 'l');
        buf_put_be64(out, bits);
        return true;
    }
    if (json_is_null(value)) { /* void: a headers binding then matches on presence */
        buf_put_u8(out, 'V');
        return true;
    }
    buf_put_u8(out, json_is_string(value) ? 'S' : json_is_array(value) ? 'A' : 'F');
    buf_put_be32(out, 0);
    if (json_is_string(value))
        buf_put_slice(out, api_slice(value));
    else if (!put_members(r, value, depth + 1, out))
        return false;
    be32_put(out->data + start - 4, (uint32_t)(out->len - start));
    return true;
}

static bool put_members(struct api_request *r, const json_t *container, unsigned depth, struct buf *out)
{
    json_t *object = (json_t *)container; /* jansson's iterators take no const */

    if (depth >= AMQP_TABLE_DEPTH_MAX)
        return api_bad(r, "tables and arrays are nested too deeply");
    for (size_t i = 0; i < json_array_size(container); i++)
        if (!put_value(r, json_array_get(container, i), depth, out))
            return false;
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        struct slice name = slice_str(json_object_iter_key(at));

        if (!api_check_name(r, name))
            return false;
        buf_put_u8(out, (uint8_t)name.len);
        buf_put_slice(out, name);
        if (!put_value(r, json_object_iter_value(at), depth, out))
            return false;
    }
    return true;
}

bool api_table_of(struct api_request *r, const json_t *object, struct buf *out)
{
    /* Erlang may encode an empty object as an empty list. */
    if (object == NULL || json_is_null(object) || (json_is_array(object) && json_array_size(object) == 0))
        return true;
    if (!json_is_object(object))
        return api_bad(r, "arguments and headers must be objects");
    return put_members(r, object, 0, out);
}
