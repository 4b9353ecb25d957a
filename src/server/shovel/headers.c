#include "server/shovel/headers.h"

struct slice shovel_field(struct slice table, const char *name, char type)
{
    struct amqp_value value;

    return amqp_table_find(table, name, &value) && value.type == (uint8_t)type ? value.bytes : SLICE_NONE;
}

void shovel_array_put_table(struct buf *array, struct slice table)
{
    buf_put_u8(array, 'F');
    buf_put_be32(array, (uint32_t)table.len);
    buf_put_slice(array, table);
}

void shovel_put_history(struct buf *table, const char *name, struct slice first, struct slice rest)
{
    struct buf array = {0};

    shovel_array_put_table(&array, first);
    buf_put_slice(&array, rest);
    amqp_table_put_array(table, name, buf_slice(&array));
    buf_fini(&array);
}

void shovel_replace_header(struct shovel_message *m, const char *name, struct buf *fields)
{
    struct buf headers = {0};

    amqp_table_copy_without(&headers, m->properties.headers, name);
    buf_put_slice(&headers, buf_slice(fields));
    buf_fini(fields);
    buf_fini(&m->headers);
    m->headers = headers;
    m->properties.headers = buf_slice(&headers);
    m->properties.flags |= AMQP_HAS_headers;
}

void shovel_record_hop(const struct shovel_task *t, struct shovel_message *m, struct buf *hop,
                       struct slice earlier)
{
    struct buf field = {0};

    amqp_table_put_str(hop, "uri", slice_str(t->source.uri.shown));
    amqp_table_put_str(hop, t->spec.kind == SHOVEL_QUEUE_LINK ? "queue" : "exchange",
                       slice_str(t->spec.upstream_object));
    amqp_table_put_bool(hop, "redelivered", m->redelivered);
    shovel_put_history(&field, RECEIVED_FROM, buf_slice(hop), earlier);
    shovel_replace_header(m, RECEIVED_FROM, &field);
    buf_fini(hop);
    if (!shovel_flag(t->spec.settings, "trust-user-id"))
        m->properties.flags &= (uint16_t)~AMQP_HAS_user_id;
}
