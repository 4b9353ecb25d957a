/* GOMSG exchange list and binding list. */
#include "protocols/amqp/table.h"
#include "server/admin/admin.h"

struct listing {
    const struct topology *view;
    const struct topo_exchange *source;
    struct row_stream *rows;
};

/* "x-match=all, n=5", in the syntax of --argument. */
static json_t *arguments_text(struct slice table)
{
    struct amqp_table_iter it;
    struct amqp_value value;
    struct buf text = {0};
    struct slice name;
    json_t *json;

    for (amqp_table_iter_init(&it, table); amqp_table_next(&it, &name, &value);) {
        buf_put_str(&text, text.len == 0 ? "" : ", ");
        buf_put_slice(&text, name);
        buf_put_u8(&text, '=');
        amqp_value_text(&value, &text);
    }
    json = admin_json_slice(buf_slice(&text));
    buf_fini(&text);
    return json;
}

static bool add_exchange(const struct topo_exchange *x, void *arg)
{
    struct listing *l = arg;
    struct slice name = x->name.len == 0 ? SLICE_LIT("amq.default") : x->name;
    json_t *flags =
        json_sprintf("%s%s%s", x->durable ? "D" : "", x->auto_delete ? "A" : "", x->internal ? "I" : "");

    row_stream_add(l->rows,
                   json_pack("{s:o, s:o, s:s, s:o, s:o}", "vhost", admin_json_slice(x->vhost), "name",
                             admin_json_slice(name), "type", topo_exchange_type_name(x->type), "flags", flags,
                             "arguments", arguments_text(x->args)));
    return true;
}

static bool add_binding(const struct topo_binding *b, void *arg)
{
    struct listing *l = arg;
    bool to_queue = b->kind == TOPO_TO_QUEUE;
    struct slice destination = to_queue ? topo_queue_by_id(l->view, b->destination_id)->name
                                        : topo_exchange_by_id(l->view, b->destination_id)->name;

    row_stream_add(l->rows,
                   json_pack("{s:o, s:o, s:o, s:s, s:o, s:o}", "vhost", admin_json_slice(l->source->vhost),
                             "source", admin_json_slice(l->source->name), "destination",
                             admin_json_slice(destination), "destination_type",
                             to_queue ? "queue" : "exchange", "routing_key", admin_json_slice(b->routing_key),
                             "arguments", arguments_text(b->args)));
    return true;
}

static bool add_bindings_of(const struct topo_exchange *x, void *arg)
{
    struct listing *l = arg;

    l->source = x;
    topo_match_all(l->view, x->id, add_binding, l);
    return true;
}

static bool list(struct server *s, struct slice vhost, bool (*add)(const struct topo_exchange *, void *),
                 struct row_stream *rows, struct buf *why)
{
    struct listing l = {.view = topology_pin(s->topology), .rows = rows};
    bool found = vhost.data == NULL || topo_vhost_find(l.view, vhost) != NULL;

    if (found)
        topo_each_exchange(l.view, vhost, add, &l);
    else
        buf_put_str(why, "no such virtual host");
    topology_unpin(s->topology);
    return found;
}

bool admin_exchange_list(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    return list(s, only, add_exchange, rows, why);
}

bool admin_binding_list(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    return list(s, only, add_bindings_of, rows, why);
}
