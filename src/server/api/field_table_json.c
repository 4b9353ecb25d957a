/* Converts AMQP field tables to and from JSON. Integers become 64 bits wide, as in RabbitMQ. */
#include <math.h>

#include "server/api/handler_util.h"
#include "server/common/json_table.h"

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

bool api_table_of(struct api_request *r, const json_t *object, struct buf *out)
{
    struct buf why = {0};

    return table_from_json(object, out, &why) || api_bad_take(r, &why);
}
