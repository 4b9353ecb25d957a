/* Builds the firehose's copies of messages; see trace.h. */
#include "protocols/amqp/exchanges/trace.h"

#include "base/diag.h"
#include "base/mem.h"
#include "protocols/amqp/remote_private.h"
#include "protocols/amqp/streams/stream.h"

#define WAITING_MAX (32u << 20) /* bytes per worker */
#define QUEUE_NAMES_MAX 4096    /* bytes of routed_queues: the headers have to fit into a frame */

struct traced {
    struct slice exchange, routing_key, properties, body;
    struct slice headers;           /* with CC and BCC; data NULL: those of the properties */
    const struct amqp_route *route; /* of a publish */
    bool redelivered;
};

static void put_name(struct buf *out, const char *name, uint8_t type)
{
    buf_put_u8(out, (uint8_t)strlen(name));
    buf_put_str(out, name);
    buf_put_u8(out, type);
}

static void put_element(struct buf *array, struct slice text)
{
    buf_put_u8(array, 'S');
    buf_put_be32(array, (uint32_t)text.len);
    buf_put_slice(array, text);
}

/* Empties the array. */
static void put_array(struct buf *out, const char *name, struct buf *array)
{
    put_name(out, name, 'A');
    buf_put_be32(out, (uint32_t)array->len);
    buf_put_slice(out, buf_slice(array));
    buf_fini(array);
}

static void put_timestamp(struct buf *out, const char *name, uint64_t seconds)
{
    put_name(out, name, 'T');
    buf_put_be64(out, seconds);
}

#define PUT_shortstr amqp_table_put_str
#define PUT_table amqp_table_put_table
#define PUT_octet amqp_table_put_i32
#define PUT_u64 put_timestamp

static void put_properties(struct buf *out, const struct amqp_properties *p)
{
    struct buf table = {0};

#define P(bit, ptype, pname)                                                                                 \
    if (p->flags & AMQP_HAS_##pname)                                                                         \
        PUT_##ptype(&table, #pname, p->pname);
#include "protocols/amqp/properties.def"
#undef P
    amqp_table_put_table(out, "properties", buf_slice(&table));
    buf_fini(&table);
}

static void put_copies(struct buf *keys, struct slice headers, const char *name)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice none;

    if (!amqp_table_find(headers, name, &v) || v.type != 'A')
        return;
    amqp_array_iter_init(&it, v.bytes);
    while (amqp_table_next(&it, &none, &v))
        if (v.type == 'S')
            put_element(keys, v.bytes);
}

static void put_routing_keys(struct buf *out, struct slice key, struct slice headers)
{
    struct buf keys = {0};

    put_element(&keys, key);
    put_copies(&keys, headers, "CC");
    put_copies(&keys, headers, "BCC");
    put_array(out, "routing_keys", &keys);
}

static void put_routed_queues(struct buf *out, const struct topology *v, const struct amqp_route *r)
{
    struct buf names = {0};

    for (uint32_t i = 0; i < r->count && names.len < QUEUE_NAMES_MAX; i++) {
        const struct topo_queue *q = topo_queue_by_id(v, r->targets[i].queue_id);

        if (q != NULL && !topo_queue_is_hidden(q))
            put_element(&names, q->name);
    }
    put_array(out, "routed_queues", &names);
}

static void put_headers(struct buf *out, const struct amqp_channel *ch, const struct traced *m)
{
    const struct amqp_session *s = ch->session;
    const struct topology *v = amqp_session_view(s);
    const struct topo_node *node = topo_node_find(v, topology_node_id(s->front->o.topology));
    char peer[128], local[128], connection[260];
    struct amqp_properties p = {0};

    (void)amqp_properties_read(m->properties, &p);
    conn_peer_text(s->conn, peer, sizeof(peer));
    conn_local_text(s->conn, local, sizeof(local));
    snprintf(connection, sizeof(connection), "%s -> %s", peer, local);
    amqp_table_put_i32(out, "channel", ch->number);
    amqp_table_put_str(out, "connection", slice_str(connection));
    amqp_table_put_str(out, "exchange_name", m->exchange);
    amqp_table_put_str(out, "node", node == NULL ? SLICE_NONE : node->name);
    put_properties(out, &p);
    if (m->route != NULL)
        put_routed_queues(out, v, m->route);
    else
        amqp_table_put_i32(out, "redelivered", m->redelivered);
    put_routing_keys(out, m->routing_key, m->headers.data != NULL ? m->headers : p.headers);
    amqp_table_put_str(out, "user", s->user);
    amqp_table_put_str(out, "vhost", s->vhost);
}

static struct amqp_tracer *tracer_of(struct amqp_worker *aw)
{
    struct amqp_tracer *t = aw->tracer;

    if (t != NULL)
        return t;
    t = aw->tracer = mem_zalloc(sizeof(*t));
    list_init(&t->waiting);
    t->session.state = AMQP_CLOSED;
    t->session.front = aw->front;
    t->session.aw = aw;
    t->session.park.worker = aw->worker;
    t->session.park.retry = amqp_session_unpark;
    list_init(&t->session.rounds);
    t->channel.session = &t->session;
    return t;
}

/* Any user can bind the firehose to an exchange that routes to a stream, so copies are authorized like dead
 * letters. */
static bool filter_targets(struct amqp_session *s, struct amqp_route *r)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->count; i++) {
        const struct amqp_target *t = &r->targets[i];

        if (!t->stream || amqp_letters_permitted(s->aw, topo_queue_by_id(amqp_session_view(s), t->queue_id)))
            r->targets[kept++] = *t;
    }
    r->count = kept;
    return kept != 0;
}

void amqp_trace_enqueue(struct amqp_worker *aw, struct amqp_route *route, struct slice routing_key,
                        const struct amqp_properties *properties, struct slice body)
{
    struct amqp_tracer *tracer = tracer_of(aw);
    struct amqp_trace *t;

    if (tracer->bytes > WAITING_MAX)
        DIAG_EVERY(DIAG_WARN, "amqp: the firehose drops messages: its queues are too slow", "exchange=%.*s",
                   SLICE_FMT(route->exchange));
    if (tracer->bytes > WAITING_MAX || !filter_targets(&tracer->session, route)) {
        amqp_route_free(route);
        return;
    }
    amqp_route_charge_copies(route, body.len + properties->headers.len);
    t = mem_zalloc(sizeof(*t));
    t->route = route;
    t->persistent = properties->delivery_mode == 2;
    buf_put_slice(&t->bytes, routing_key);
    t->key_len = t->bytes.len;
    amqp_properties_write(properties, &t->bytes);
    t->properties_len = t->bytes.len - t->key_len;
    buf_put_slice(&t->bytes, body);
    buf_put_slice(&t->bytes, route->exchange); /* the batch keeps these bytes, but not the route */
    tracer->bytes += t->bytes.len;
    list_push_back(&tracer->waiting, &t->node);
    worker_hook_once(aw->worker, &aw->hook);
}

static void trace(struct amqp_channel *ch, const char *verb, struct slice name, const struct traced *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_properties p = {.flags = AMQP_HAS_headers};
    struct buf key = {0}, headers = {0};
    struct amqp_routed to = {.vhost = s->vhost,
                             .exchange = SLICE_LIT(AMQP_TRACE_EXCHANGE),
                             .properties = &p,
                             .node = topology_node_id(s->front->o.topology),
                             .inside = true};
    struct amqp_route *route;

    buf_printf(&key, "%s.", verb);
    buf_put(&key, name.data, MIN_OF(name.len, 255 - key.len));
    put_headers(&headers, ch, m);
    to.routing_key = buf_slice(&key);
    p.headers = buf_slice(&headers);
    if (amqp_route_message(amqp_session_view(s), &to, &route) == 0)
        amqp_trace_enqueue(s->aw, route, to.routing_key, &p, m->body);
    buf_fini(&key);
    buf_fini(&headers);
}

void amqp_trace_publish(struct amqp_channel *ch, const struct amqp_route *route, struct slice headers,
                        struct slice properties, struct slice body)
{
    trace(ch, "publish", route->exchange,
          &(struct traced){.exchange = route->exchange,
                           .routing_key = route->routing_key,
                           .properties = properties,
                           .body = body,
                           .headers = headers,
                           .route = route});
}

void amqp_trace_delivery(struct amqp_channel *ch, uint64_t queue_id, const struct queue_delivery *d)
{
    const struct topology *v = amqp_session_view(ch->session);
    const struct topo_queue *q = topo_queue_by_id(v, queue_id);

    /* Tracing the delivery of a copy would loop forever. */
    if (q == NULL || !topo_is_traced(v, q->vhost) || slice_eq(d->exchange, SLICE_LIT(AMQP_TRACE_EXCHANGE)))
        return;
    trace(ch, "deliver", q->name,
          &(struct traced){.exchange = d->exchange,
                           .routing_key = d->routing_key,
                           .properties = d->properties,
                           .body = d->body,
                           .redelivered = d->redelivered});
}
