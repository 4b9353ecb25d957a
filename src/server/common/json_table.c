#include "server/common/json_table.h"

#include "protocols/amqp/table.h"

static bool refuse(struct buf *why, const char *text)
{
    buf_put_str(why, text);
    return false;
}

static bool put_members(const json_t *container, unsigned depth, struct buf *out, struct buf *why);

static bool put_value(const json_t *value, unsigned depth, struct buf *out, struct buf *why)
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
    else if (!put_members(value, depth + 1, out, why))
        return false;
    be32_put(out->data + start - 4, (uint32_t)(out->len - start));
    return true;
}

static bool put_members(const json_t *container, unsigned depth, struct buf *out, struct buf *why)
{
    json_t *object = (json_t *)container; /* jansson's iterators take no const */

    if (depth >= AMQP_TABLE_DEPTH_MAX)
        return refuse(why, "tables and arrays are nested too deeply");
    for (size_t i = 0; i < json_array_size(container); i++)
        if (!put_value(json_array_get(container, i), depth, out, why))
            return false;
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        struct slice name = slice_str(json_object_iter_key(at));

        if (name.len > UINT8_MAX) {
            buf_printf(why, "'%.40s...' is longer than 255 bytes", (const char *)name.data);
            return false;
        }
        buf_put_u8(out, (uint8_t)name.len);
        buf_put_slice(out, name);
        if (!put_value(json_object_iter_value(at), depth, out, why))
            return false;
    }
    return true;
}

bool table_from_json(const json_t *object, struct buf *out, struct buf *why)
{
    /* Erlang may encode an empty object as an empty list. */
    if (object == NULL || json_is_null(object) || (json_is_array(object) && json_array_size(object) == 0))
        return true;
    if (!json_is_object(object))
        return refuse(why, "arguments and headers must be objects");
    return put_members(object, 0, out, why);
}
