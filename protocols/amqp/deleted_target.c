#include "protocols/amqp/deleted_target.h"

#include "protocols/amqp/table.h"

void amqp_return_message(struct amqp_channel *ch, struct slice exchange, struct slice routing_key,
                         struct slice properties, struct slice body)
{
    struct amqp_session *s = ch->session;
    struct buf *out = conn_out(s->conn);

    amqp_put_basic_return(
        out, ch->number,
        &(struct amqp_basic_return){AMQP_NO_ROUTE, SLICE_LIT("NO_ROUTE"), exchange, routing_key});
    amqp_put_content(out, ch->number, s->frame_max, properties, body);
}

static bool has_route(const struct amqp_session *s, const struct amqp_publish *p)
{
    struct amqp_properties properties;
    struct amqp_routed m = {.vhost = s->vhost,
                            .exchange = p->exchange,
                            .routing_key = p->routing_key,
                            .properties = &properties,
                            .node = topology_node_id(s->front->o.topology)};
    struct amqp_route *route = NULL;
    struct buf headers = {0};
    bool found;

    if (amqp_properties_read(p->properties, &properties) != 0)
        return false;
    if (p->blind_keys.len != 0) {
        buf_put_slice(&headers, properties.headers);
        amqp_table_put_array(&headers, "BCC", p->blind_keys);
        properties.headers = buf_slice(&headers);
    }
    found = amqp_route_message(amqp_session_view(s), &m, &route) == 0 && !route->unroutable;
    amqp_route_free(route);
    buf_fini(&headers);
    return found;
}

bool amqp_publish_missed(const struct amqp_publish *p)
{
    struct amqp_channel *ch = p->channel;
    const struct amqp_session *s = ch->session;

    if ((!p->mandatory && !p->has_one_target) || s->conn == NULL || s->state != AMQP_RUNNING ||
        ch->state != AMQP_CHANNEL_OPEN)
        return true;
    /* Of several targets, another one has it. A single one has a successor, such as an alternate exchange. */
    if (has_route(s, p))
        return !p->has_one_target;
    if (!p->mandatory)
        return true;
    if (p->has_one_target) /* otherwise each target would return it */
        amqp_return_message(ch, p->exchange, p->routing_key, p->properties, p->body);
    return p->has_one_target;
}

void amqp_op_missed(struct amqp_batch *b, const struct amqp_op *op)
{
    const struct amqp_publish *p = &b->publishes[op->item];

    if (!amqp_publish_missed(p) && (p->confirm != 0 || b->transaction != NULL))
        amqp_publish_failed(b, op, ERR_NOT_FOUND);
}
