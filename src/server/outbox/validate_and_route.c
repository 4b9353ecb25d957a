/* Validates, routes and encodes outbox messages. Anything that a target would always reject is
 * rejected here, before keys change, because it would block all later messages to that target. */
#include <stdarg.h>
#include <stdio.h>

#include "base/utf8.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/inbound_backlog.h"
#include "server/outbox/private.h"

enum {
    HAS_KEY = 1,
    HAS_VALUE = 2,
    SHORT_MAX = 255,
    RECORD_OVERHEAD = BATCH_HEADER_SIZE + 24, /* of a batch with one record, beside key, value and headers */
    HEADER_FRAME_OVERHEAD = 20,
    PAYLOAD_MAX = 128 << 20, /* fits an element of a list, and a request between nodes */
};
#define EXPIRATION_MAX_MS 315360000000 /* as of basic.publish */

/* Names are the user's, and of any length. */
#define NAME_FMT(s) (int)MIN_OF((s).len, (size_t)SHORT_MAX), (const char *)(s).data

__attribute__((format(printf, 3, 4))) static int refuse(struct outbox_draft *d, int err, const char *format,
                                                        ...)
{
    char text[800];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    buf_put_str(&d->why, text);
    return err;
}

static bool may(const struct outbox_sender *s, struct access_request q)
{
    return s->may == NULL || s->may(s->arg, &q);
}

/* ---- records ---- */

bool outbox_payload_read(struct slice bytes, struct outbox_payload *ret)
{
    struct reader r = reader_of(bytes);
    uint8_t flags = reader_u8(&r);
    struct slice key = reader_lslice(&r), value = reader_lslice(&r);

    ret->key = !(flags & HAS_KEY) ? SLICE_NONE : key.len == 0 ? SLICE_LIT("") : key;
    ret->value = !(flags & HAS_VALUE) ? SLICE_NONE : value.len == 0 ? SLICE_LIT("") : value;
    ret->headers = reader_slice(&r, reader_left(&r));
    return !r.bad && ret->headers.len >= 4;
}

static int add_record(const struct amqp_front *f, const struct topo_topic *t, uint32_t index,
                      const struct outbox_payload *p, struct outbox_draft *d)
{
    struct outbox_lane lane = {.id = t->id, .index = index};
    size_t from = d->payloads.len, bytes = RECORD_OVERHEAD + p->key.len + p->value.len + p->headers.len;
    size_t most = MIN_OF(stream_batch_max(f, t), (size_t)PAYLOAD_MAX);

    if (bytes > most)
        return refuse(d, ERR_TOO_LARGE, "the record has %zu bytes, but topic '%.*s' allows at most %zu",
                      bytes, NAME_FMT(t->name), most);
    if (p->key.data == NULL && topo_topic_is_compacted(t))
        return refuse(d, ERR_INVALID, "topic '%.*s' is compacted, and the record has no key",
                      NAME_FMT(t->name));
    buf_put_u8(&d->payloads, (p->key.data != NULL ? HAS_KEY : 0) | (p->value.data != NULL ? HAS_VALUE : 0));
    buf_put_lslice(&d->payloads, p->key);
    buf_put_lslice(&d->payloads, p->value);
    buf_put_slice(&d->payloads, p->headers);
    memcpy(lane.uuid, t->uuid, sizeof(lane.uuid));
    outbox_draft_target(d, lane, 0, from);
    return 0;
}

/* Consumers of a stream queue believe the envelope of the server's own producers, user-id and all. */
static int write_record_headers(const struct outbox_record *r, struct buf *out, struct outbox_draft *d)
{
    buf_put_be32(out, r->header_count);
    for (size_t i = 0; i < 2 * (size_t)r->header_count; i++) {
        struct slice s = r->headers[i];

        if (i % 2 == 0 && (!utf8_is_valid(s) || slice_eq(s, SLICE_LIT("x-amqp"))))
            return refuse(d, ERR_INVALID, "a header name must be UTF-8, and not x-amqp");
        buf_put_varint(out, i % 2 == 1 && s.data == NULL ? -1 : (int64_t)s.len);
        buf_put_slice(out, s);
    }
    return 0;
}

int relays_draft_record(void *relays, const struct topology *v, const struct outbox_record *r,
                        struct outbox_draft *d)
{
    const struct topo_topic *t = topo_topic_find(v, r->topic);
    struct buf headers = {0};
    int err;

    if (!may(&r->sender,
             (struct access_request){.kind = RULE_TOPIC, .operations = MAY_WRITE, .name = r->topic}))
        return refuse(d, ERR_ACCESS, "write access to topic '%.*s' refused", NAME_FMT(r->topic));
    if (t == NULL)
        return refuse(d, ERR_NOT_FOUND, "no topic '%.*s'", NAME_FMT(r->topic));
    if (r->has_index && r->index >= t->partitions)
        return refuse(d, ERR_NOT_FOUND, "topic '%.*s' has the partitions 0 to %u", NAME_FMT(t->name),
                      t->partitions - 1);
    d->answer = r->has_index ? r->index : stream_record_partition(r->key, t->partitions);
    err = write_record_headers(r, &headers, d);
    if (err == 0)
        err = add_record(((struct relays *)relays)->front, t, d->answer,
                         &(struct outbox_payload){r->key, r->value, buf_slice(&headers)}, d);
    buf_fini(&headers);
    return err;
}

/* ---- properties ---- */

/* "content-type" and "content_type" are one. */
static bool is_named(struct slice given, const char *field)
{
    size_t i = 0;

    for (; i < given.len && field[i] != '\0'; i++)
        if (given.data[i] != (uint8_t)field[i] && !(given.data[i] == '-' && field[i] == '_'))
            return false;
    return i == given.len && field[i] == '\0';
}

static bool parse_number(struct slice text, int64_t most, int64_t *ret)
{
    return slice_to_i64(text, ret) && *ret >= 0 && *ret <= most;
}

static bool parse_shortstr(struct slice text, struct slice *ret)
{
    *ret = text;
    return text.len <= SHORT_MAX;
}

static bool parse_octet(struct slice text, uint8_t *ret)
{
    int64_t n;

    if (!parse_number(text, UINT8_MAX, &n))
        return false;
    *ret = (uint8_t)n;
    return true;
}

static bool parse_u64(struct slice text, uint64_t *ret)
{
    int64_t n;

    if (!parse_number(text, INT64_MAX, &n))
        return false;
    *ret = (uint64_t)n;
    return true;
}

/* Headers are given one by one. */
static bool parse_table(struct slice text, const struct slice *ret)
{
    (void)text;
    (void)ret;
    return false;
}

static bool set_property(struct amqp_properties *p, struct slice name, struct slice text)
{
#define P(bit, ptype, pname)                                                                                 \
    if (is_named(name, #pname)) {                                                                            \
        p->flags |= AMQP_HAS_##pname;                                                                        \
        return parse_##ptype(text, &p->pname);                                                               \
    }
#include "protocols/amqp/properties.def"
#undef P
    return false;
}

static int read_properties(const struct outbox_message *m, struct amqp_properties *p, struct outbox_draft *d)
{
    int64_t ms;

    *p = (struct amqp_properties){.flags = AMQP_HAS_delivery_mode, .delivery_mode = 2};
    for (size_t i = 0; i < m->property_count; i++)
        if (!set_property(p, m->properties[2 * i], m->properties[2 * i + 1]))
            return refuse(d, ERR_INVALID, "'%.*s' is not a property, or cannot have that value",
                          NAME_FMT(m->properties[2 * i]));
    if (p->delivery_mode != 1 && p->delivery_mode != 2)
        return refuse(d, ERR_INVALID, "delivery-mode must be 1 or 2");
    if ((p->flags & AMQP_HAS_expiration) && !parse_number(p->expiration, EXPIRATION_MAX_MS, &ms))
        return refuse(d, ERR_INVALID, "expiration must be a number of milliseconds, at most ten years");
    if ((p->flags & AMQP_HAS_user_id) && m->sender.may != NULL && !slice_eq(p->user_id, m->sender.user))
        return refuse(d, ERR_ACCESS, "user-id must be the name of the publishing user");
    return 0;
}

/* CC and BCC would have to be arrays. */
static int write_headers(const struct outbox_message *m, struct buf *table, struct outbox_draft *d)
{
    for (size_t i = 0; i < m->header_count; i++) {
        struct slice name = m->headers[2 * i], value = m->headers[2 * i + 1];

        if (name.len > SHORT_MAX || !utf8_is_valid(name) || slice_eq(name, SLICE_LIT("CC")) ||
            slice_eq(name, SLICE_LIT("BCC")))
            return refuse(d, ERR_INVALID,
                          "a header name must be UTF-8 of 255 bytes at most, and not CC or BCC");
        buf_put_u8(table, (uint8_t)name.len);
        buf_put_slice(table, name);
        buf_put_u8(table, 'S');
        buf_put_be32(table, (uint32_t)value.len);
        buf_put_slice(table, value);
    }
    return 0;
}

/* ---- messages ---- */

struct sending {
    const struct amqp_front *front;
    const struct topology *view;
    const struct outbox_message *m;
    struct amqp_properties p;
    struct buf headers, properties; /* owned: the table that `p` borrows; all of `p` as it is sent */
    struct amqp_route *route;       /* owned */
    struct outbox_draft *d;
};

static int check_sender(const struct sending *s)
{
    const struct outbox_message *m = s->m;
    const struct topo_exchange *x = topo_exchange_find(s->view, m->vhost, m->exchange);
    struct access_request q = {.kind = RULE_VHOST, .operations = MAY_USE, .name = m->vhost};

    if (!may(&m->sender, q))
        return refuse(s->d, ERR_ACCESS, "access to vhost '%.*s' refused for user '%.*s'", NAME_FMT(m->vhost),
                      NAME_FMT(m->sender.user));
    q = (struct access_request){.kind = RULE_EXCHANGE,
                                .operations = MAY_WRITE,
                                .name = m->exchange.len == 0 ? SLICE_LIT("amq.default") : m->exchange,
                                .vhost = m->vhost};
    if (!may(&m->sender, q))
        return refuse(s->d, ERR_ACCESS, "write access to exchange '%.*s' refused", NAME_FMT(q.name));
    q.kind = RULE_ROUTING_KEY;
    q.name = m->routing_key;
    q.exchange = m->exchange;
    if (x != NULL && amqp_routes_by_topic(x) && !may(&m->sender, q))
        return refuse(s->d, ERR_ACCESS, "write access to routing key '%.*s' refused", NAME_FMT(q.name));
    return 0;
}

static int compose(struct sending *s)
{
    uint64_t body_max = MIN_OF(AMQP_LIMIT(s, max_message_bytes), (uint64_t)PAYLOAD_MAX);
    uint32_t frame_max = AMQP_LIMIT(s, frame_max);
    int err;

    if (s->m->exchange.len > SHORT_MAX || s->m->routing_key.len > SHORT_MAX)
        return refuse(s->d, ERR_INVALID, "an exchange and a routing key may have 255 bytes at most");
    if (s->m->body.len > body_max)
        return refuse(s->d, ERR_TOO_LARGE, "the body has %zu bytes, but a message may have at most %llu",
                      s->m->body.len, (unsigned long long)body_max);
    if ((err = read_properties(s->m, &s->p, s->d)) != 0 ||
        (err = write_headers(s->m, &s->headers, s->d)) != 0)
        return err;
    if (s->headers.len + HEADER_FRAME_OVERHEAD <= frame_max) {
        s->p.flags |= s->headers.len != 0 ? AMQP_HAS_headers : 0;
        s->p.headers = buf_slice(&s->headers);
        amqp_properties_write(&s->p, &s->properties);
    }
    if (s->properties.len == 0 || s->properties.len + HEADER_FRAME_OVERHEAD > frame_max)
        return refuse(s->d, ERR_TOO_LARGE, "headers and properties do not fit into a frame of %u bytes",
                      frame_max);
    return 0;
}

static int route(struct sending *s)
{
    const struct outbox_message *m = s->m;
    int err = amqp_route_message(s->view,
                                 &(struct amqp_routed){.vhost = m->vhost,
                                                       .exchange = m->exchange,
                                                       .routing_key = m->routing_key,
                                                       .properties = &s->p,
                                                       .node = topology_node_id(s->front->o.topology),
                                                       .inside = m->sender.may == NULL},
                                 &s->route);

    if (err == ERR_ACCESS)
        return refuse(s->d, err, "exchange '%.*s' is internal", NAME_FMT(m->exchange));
    if (err != 0)
        return refuse(s->d, err, "no exchange '%.*s' in vhost '%.*s'", NAME_FMT(m->exchange),
                      NAME_FMT(m->vhost));
    if (s->route->too_costly)
        return refuse(s->d, ERR_TOO_LARGE, "routing from exchange '%.*s' takes too many steps",
                      NAME_FMT(m->exchange));
    s->d->answer = s->route->unroutable ? 0 : s->route->count;
    return 0;
}

/* Only a client can send its message again. */
static int check_holds(const struct sending *s)
{
    for (uint32_t i = 0; s->m->sender.may != NULL && i < s->route->count; i++)
        if (amqp_inbound_is_held(s->front, s->view, s->route->targets[i].queue_id))
            return refuse(s->d, ERR_AGAIN, "a destination queue is being deleted");
    return 0;
}

/* All queues share one payload. */
static void add_to_queues(const struct sending *s)
{
    const struct outbox_message *m = s->m;
    uint8_t head[QUEUE_MESSAGE_HEAD_MAX];
    struct slice parts[QUEUE_MESSAGE_PARTS + 1];
    size_t count = queue_message_encode(&(struct queue_message){.exchange = m->exchange,
                                                                .routing_key = m->routing_key,
                                                                .properties = buf_slice(&s->properties),
                                                                .body = &m->body,
                                                                .body_count = 1,
                                                                .persistent = s->p.delivery_mode == 2,
                                                                .priority = s->p.priority,
                                                                .expiration_ms = amqp_expiration_of(&s->p)},
                                        0, head, parts);

    for (size_t i = 0; i < count; i++)
        buf_put_slice(&s->d->payloads, parts[i]);
    for (const struct amqp_target *t = s->route->targets; t < s->route->targets + s->route->count; t++)
        if (!t->stream)
            outbox_draft_target(s->d, (struct outbox_lane){.id = t->queue_id, .index = OUTBOX_QUEUE},
                                t->filter, 0);
}

/* It goes into the lane of the topic: that knows one sequence of each outbox. */
static int add_to_stream(const struct sending *s, const struct topo_topic *t)
{
    const struct outbox_message *m = s->m;
    struct stream_message message = {m->exchange, m->routing_key, buf_slice(&s->properties), m->body};
    struct outbox_payload p = {.value = m->body.len == 0 ? SLICE_LIT("") : m->body};
    struct buf headers = {0}, scratch = {0};
    int err;

    if (!may(&m->sender, (struct access_request){
                             .kind = RULE_TOPIC, .operations = MAY_WRITE, .name = t->name, .by_queue = true}))
        return refuse(s->d, ERR_ACCESS, "write access to topic '%.*s' refused", NAME_FMT(t->name));
    p.key = stream_record_prepare(&message, &headers, &scratch);
    p.headers = buf_slice(&headers);
    err = add_record(s->front, t, stream_record_partition(p.key, t->partitions), &p, s->d);
    buf_fini(&headers);
    buf_fini(&scratch);
    return err;
}

static int add_to_targets(const struct sending *s)
{
    int err = 0;

    if (s->route->count != 0)
        add_to_queues(s);
    for (uint32_t i = 0; i < s->route->count && err == 0; i++) {
        const struct amqp_target *target = &s->route->targets[i];
        const struct topo_topic *t =
            target->stream ? topo_stream_topic(s->view, topo_queue_by_id(s->view, target->queue_id)) : NULL;

        if (t != NULL)
            err = add_to_stream(s, t);
    }
    return err;
}

int relays_draft_message(void *relays, const struct topology *v, const struct outbox_message *m,
                         struct outbox_draft *d)
{
    struct sending s = {.front = ((struct relays *)relays)->front, .view = v, .m = m, .d = d};
    int err = check_sender(&s);

    if (err == 0)
        err = compose(&s);
    if (err == 0)
        err = route(&s);
    if (err == 0)
        err = check_holds(&s);
    if (err == 0)
        err = add_to_targets(&s);
    amqp_route_free(s.route);
    buf_fini(&s.headers);
    buf_fini(&s.properties);
    return err;
}
