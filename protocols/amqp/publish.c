/* basic.publish: method, header and body frames become one gathered publish (content.h, batch.h). */
#include "base/memory_budget.h"
#include "base/mem.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/match.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/backpressure/body_memory.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/deleted_target.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/session_principal.h"
#include "protocols/amqp/stats/exchange_counters.h"
#include "protocols/amqp/internal_session.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/exchanges/trace.h"
#include "protocols/amqp/tx.h"
#include "protocols/amqp/stats/publish_counters.h"

enum { PERMISSION_STEPS = 256 }; /* of the access check for one stream */

/* ---- routes -------------------------------------------------------------------------------------------- */

/* The last 8 bytes, the very last one highest. */
static inline uint64_t end_of(struct slice name)
{
    uint64_t v = 0;

    if (name.len >= sizeof(v)) {
        memcpy(&v, name.data + name.len - sizeof(v), sizeof(v));
        return le64toh(v);
    }
    for (size_t i = 0; i < name.len; i++)
        v |= (uint64_t)name.data[i] << (8 * (i + sizeof(v) - name.len));
    return v;
}

/* The ends of both names tell most of them apart; a collision only costs a route. */
static inline uint32_t route_slot(struct slice exchange, struct slice key)
{
    uint64_t h = (end_of(key) ^ end_of(exchange) >> 3) * 0x9e3779b97f4a7c15ull;

    return (uint32_t)(h >> 56) % AMQP_ROUTE_CACHE;
}

/* The route of a message, from the channel's cache or made anew; NULL: the channel was failed.
 * *ret_temporary: free it after use. */
static const struct amqp_route *route_find(struct amqp_channel *ch, const struct amqp_content *c,
                                           const struct amqp_properties *p, struct amqp_route **ret_temporary)
{
    struct slice headers = p->headers;
    const struct topology *v = amqp_session_view(ch->session);
    struct amqp_route **cached = &ch->routes[route_slot(c->exchange, c->routing_key)];
    struct amqp_route *route = *cached;
    struct amqp_value copies;
    char text[AMQP_RS_MAX];
    bool special; /* further routing keys in the headers */
    int err;

    *ret_temporary = NULL;
    special = headers.len != 0 &&
              (amqp_table_find(headers, "CC", &copies) || amqp_table_find(headers, "BCC", &copies));
    if (GM_LIKELY(route != NULL && route->index == v->index && !special &&
                  slice_eq_short(route->routing_key, c->routing_key) && slice_eq(route->exchange, c->exchange)))
        return route;
    route = ch->routes[route_slot(c->exchange, SLICE_NONE)];
    if (route != NULL && route->any_key && route->index == v->index && !special && slice_eq(route->exchange, c->exchange))
        return route;
    if (!amqp_permitted(ch, AMQP_WRITE, AMQP_EXCHANGE, c->exchange) ||
        !amqp_topic_permitted(ch, AMQP_WRITE, c->exchange, c->routing_key, headers))
        return NULL;
    err = amqp_route_message(v,
                             &(struct amqp_routed){.vhost = ch->session->vhost,
                                                   .exchange = c->exchange,
                                                   .routing_key = c->routing_key,
                                                   .properties = p,
                                                   .node = topology_node_id(ch->session->front->o.topology)},
                             &route);
    if (err == ERR_NOT_FOUND) {
        amqp_fail(ch, AMQP_NOT_FOUND, "no %s", amqp_rs(text, AMQP_EXCHANGE, c->exchange, ch->session->vhost));
        return NULL;
    }
    if (err == ERR_ACCESS) {
        amqp_fail(ch, AMQP_ACCESS_REFUSED, "cannot publish to internal %s",
                  amqp_rs(text, AMQP_EXCHANGE, c->exchange, ch->session->vhost));
        return NULL;
    }
    if (route->too_costly) {
        amqp_route_free(route);
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "routing from %s takes too many steps",
                  amqp_rs(text, AMQP_EXCHANGE, c->exchange, ch->session->vhost));
        return NULL;
    }
    for (uint32_t i = 0; v->had_streams && i < route->count; i++)
        amqp_route_steps += route->targets[i].stream ? PERMISSION_STEPS : 0;
    if (v->had_streams && !amqp_streams_permitted(ch, route)) {
        amqp_route_free(route);
        return NULL;
    }
    if (route->by_headers) {
        *ret_temporary = route;
    } else {
        if (route->any_key)
            cached = &ch->routes[route_slot(c->exchange, SLICE_NONE)];
        amqp_route_free(*cached);
        *cached = route;
    }
    return route;
}

/* ---- a whole message ----------------------------------------------------------------------------------- */

/* RabbitMQ's rabbit_basic:parse_expiration: decimal milliseconds. False: the channel was failed. */
static bool read_expiration(struct amqp_channel *ch, struct slice text, int64_t *ret)
{
    const int64_t max = 315360000000;
    bool negative = text.len > 0 && text.data[0] == '-';
    size_t sign = negative || (text.len > 0 && text.data[0] == '+'), first = sign, i;
    int64_t v = 0;
    const char *why = NULL;
    char value[64];

    for (i = sign; i < text.len && text.data[i] >= '0' && text.data[i] <= '9'; i++) {
        v = MIN_OF(v * 10 + (text.data[i] - '0'), max + 1);
        first += v == 0;
    }
    if (i == sign) {
        why = "no_integer";
    } else if (i < text.len) {
        snprintf(value, sizeof(value), "{leftover_string,\"%.*s\"}", (int)MIN_OF(text.len - i, 32),
                 (const char *)text.data + i);
        why = value;
    } else if (v > (negative ? 0 : max)) {
        snprintf(value, sizeof(value), "{%s%.*s}", negative ? "value_negative,-" : "value_too_large,",
                 (int)MIN_OF(i - first, 40), (const char *)text.data + first);
        why = value;
    }
    if (why != NULL) {
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "invalid expiration '%.*s': %s", SLICE_FMT(text), why);
        return false;
    }
    *ret = v;
    return true;
}

/* user-id, expiration and CC/BCC must hold. False: the channel was failed. */
static bool may_impersonate(const struct amqp_session *s)
{
    struct topo_user space;
    const struct topo_user *u = principal_user(amqp_session_view(s), amqp_principal(s), &space);

    if (s->conn != NULL && strcmp(s->conn->ops->name, AMQP_SHOVEL_CONN_NAME) == 0 &&
        (s->all_rights || (u != NULL && topo_user_rights(u) == TOPO_ADMINISTERS)))
        return true;
    return u != NULL && topo_user_has_tag(u, "impersonator");
}

static bool check_properties(struct amqp_channel *ch, const struct amqp_properties *p,
                             int64_t *ret_expiration)
{
    struct amqp_session *s = ch->session;
    const char *name, *type;

    if (p->flags & AMQP_HAS_user_id && !slice_eq(p->user_id, s->user) && !may_impersonate(s)) {
        amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                  "user_id property set to '%.*s' but authenticated user was '%.*s'", SLICE_FMT(p->user_id),
                  SLICE_FMT(s->user));
        return false;
    }
    if (p->flags & AMQP_HAS_expiration && !read_expiration(ch, p->expiration, ret_expiration))
        return false;
    if (p->flags & AMQP_HAS_reply_to && ch->reply == NULL &&
        slice_eq(p->reply_to, SLICE_LIT(AMQP_REPLY_QUEUE))) {
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "fast reply consumer does not exist");
        return false;
    }
    if (p->headers.len != 0 && amqp_route_check_cc(p->headers, &name, &type) < 0) {
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "invalid message: {unacceptable_type_in_header,\"%s\",%s}",
                  name, type);
        return false;
    }
    return true;
}

/* What is stored differs from what was sent in two ways: BCC is removed (RabbitMQ's sender-selected
 * distribution), and a direct reply-to gets the name of this channel. False: stored as it came; else the new
 * properties are in the worker's scratch. */
static bool rewrite_properties(struct amqp_channel *ch, const struct amqp_properties *p)
{
    struct amqp_properties copy = *p;
    struct buf headers = {0}, *out = &ch->session->aw->scratch;
    char name[AMQP_REPLY_NAME_LEN + 1];
    struct amqp_value v;
    bool changed = false;

    if (p->headers.len != 0 && amqp_table_find(p->headers, "BCC", &v)) {
        amqp_table_copy_without(&headers, p->headers, "BCC");
        copy.headers = buf_slice(&headers);
        changed = true;
    }
    if (ch->reply != NULL && slice_eq(p->reply_to, SLICE_LIT(AMQP_REPLY_QUEUE))) {
        copy.reply_to = amqp_reply_queue_name(ch, name);
        changed = true;
    }
    if (changed) {
        buf_clear(out);
        amqp_properties_write(&copy, out);
    }
    buf_fini(&headers);
    return changed;
}

/* All that may be wrong with a whole message. Its route, or NULL: the channel or the connection was failed. */
static const struct amqp_route *content_look(struct amqp_channel *ch, struct amqp_content *c,
                                             struct amqp_properties *ret_properties, int64_t *ret_expiration,
                                             struct amqp_route **ret_temporary)
{
    struct amqp_session *s = ch->session;

    *ret_temporary = NULL;
    if (!c->borrowed)
        amqp_content_resolve(c);
    s->method = AMQP_ID_basic_publish;
    if (amqp_properties_read(c->properties, ret_properties) < 0) {
        s->method = 0;
        amqp_connection_fail(s, AMQP_FRAME_ERROR, "cannot decode the properties of a content header");
        return NULL;
    }
    if ((ret_properties->flags & (AMQP_HAS_user_id | AMQP_HAS_expiration | AMQP_HAS_headers | AMQP_HAS_reply_to)) &&
        !check_properties(ch, ret_properties, ret_expiration))
        return NULL;
    return route_find(ch, c, ret_properties, ret_temporary);
}

/* A queue on disk stores every message, and most clients set no delivery mode. */
static bool is_persistent(const struct amqp_session *s, const struct amqp_properties *properties, const struct amqp_route *route)
{
    if (!AMQP_LIMIT(s, early_transient_confirm))
        return true;
    return properties->delivery_mode == 2 || route->to_quorum_queue || route->replicated_transient;
}

const struct amqp_route *amqp_content_route(struct amqp_channel *ch, struct amqp_content *c, bool *ret_persistent,
                                            struct amqp_route **ret_temporary)
{
    struct amqp_properties properties;
    int64_t expiration;
    const struct amqp_route *route = content_look(ch, c, &properties, &expiration, ret_temporary);

    *ret_persistent = route != NULL && is_persistent(ch->session, &properties, route);
    return route;
}

/* Into the batch, with the bytes it points to where they are ours. */
static void gather(struct amqp_channel *ch, struct amqp_publish *p, const struct amqp_properties *properties,
                   const struct amqp_route *route)
{
    struct amqp_session *s = ch->session;
    struct buf *held = ch->content.borrowed ? NULL : &ch->content.held;

    if (properties->flags & (AMQP_HAS_headers | AMQP_HAS_reply_to) && rewrite_properties(ch, properties)) {
        struct buf rewritten = {0};
        struct amqp_value blind = {0};

        amqp_table_find(properties->headers, "BCC", &blind);
        buf_put_slice(&rewritten, buf_slice(&s->aw->scratch));
        buf_put_slice(&rewritten, blind.bytes);
        p->properties = slice_of(rewritten.data, s->aw->scratch.len);
        p->blind_keys = slice_of(rewritten.data + p->properties.len, blind.bytes.len);
        amqp_batch_keep(amqp_batch_get(s), &rewritten);
    }
    if (GM_UNLIKELY(route->traced))
        amqp_trace_publish(ch, route, properties->headers, p->properties, p->body);
    if (held != NULL)
        s->content_bytes -= held->len;
    amqp_batch_publish(s, p, route, held);
}

/* Returns the number of its confirm, or 0. */
static inline __attribute__((always_inline)) uint64_t count_message(struct amqp_channel *ch, const struct amqp_route *route, size_t properties_size, size_t body_size)
{
    amqp_count_event(ch, AMQP_EVENT_PUBLISH, 1);
    amqp_count_publish(body_size, route->unroutable ? 0 : route->count);
    amqp_flow_count(ch->session->aw, route);
    amqp_route_charge_copies(route, properties_size + body_size);
    if (!ch->confirming)
        return 0;
    metrics_add(METRIC_AMQP_TO_CONFIRM, 1);
    return ++ch->published;
}

/* Returns the route if a message that differs in its body alone needs no more than to be counted and
 * gathered like *ret; else NULL. */
static const struct amqp_route *publish_content(struct amqp_channel *ch, struct amqp_publish *ret)
{
    struct amqp_session *s = ch->session;
    struct amqp_content *c = &ch->content;
    struct amqp_route *temporary;
    struct amqp_properties properties;
    int64_t expiration_ms = -1;
    const struct amqp_route *route = content_look(ch, c, &properties, &expiration_ms, &temporary);
    bool plain;

    if (route == NULL)
        return NULL;
    if (GM_UNLIKELY(ch->events[AMQP_EVENT_PUBLISH] == 0))
        metrics_add(METRIC_AMQP_PUBLISHERS_OPENED, 1);
    s->published = true;
    *ret = (struct amqp_publish){.channel = ch,
                                 .confirm = count_message(ch, route, c->properties.len, c->body.len),
                                 .exchange = c->exchange,
                                 .routing_key = c->routing_key,
                                 .properties = c->properties,
                                 .body = c->body,
                                 .mandatory = c->mandatory && !route->unroutable,
                                 .has_one_target = route->count == 1 && !route->unroutable,
                                 .persistent = is_persistent(s, &properties, route),
                                 .priority = properties.priority,
                                 .expiration_ms = expiration_ms};
    if (route->unroutable && !(c->exchange.len == 0 && amqp_reply_is_name(c->routing_key) && amqp_reply_send(s, c))) {
        amqp_count_event(ch, c->mandatory ? AMQP_EVENT_RETURN : AMQP_EVENT_DROP, 1);
        if (c->mandatory)
            amqp_return_message(ch, c->exchange, c->routing_key, c->properties, c->body);
    }
    if (route->count != 0 || ch->confirming || route->traced)
        gather(ch, ret, &properties, route);
    plain = temporary == NULL && !route->unroutable && !route->traced && ret->properties.data == c->properties.data;
    if (GM_UNLIKELY(temporary != NULL))
        amqp_route_free(temporary);
    if (c->borrowed)
        amqp_content_reset(ch);
    else
        amqp_content_drop(ch);
    worker_note_oneway(s->aw->worker, 1);
    if (properties.flags & (AMQP_HAS_reply_to | AMQP_HAS_correlation_id)) /* a call, or its answer */
        worker_note_hurry(s->aw->worker);
    return plain ? route : NULL;
}

int amqp_content_publish(struct amqp_channel *ch)
{
    struct amqp_publish p;

    (void)publish_content(ch, &p);
    return 0;
}

/* ---- frames -------------------------------------------------------------------------------------------- */

static inline void begin_content(struct amqp_channel *ch, const struct amqp_basic_publish *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_content *c = &ch->content;

    if (s->borrowing != NULL)
        amqp_content_own(s->borrowing);
    c->stage = AMQP_CONTENT_HEADER;
    c->mandatory = m->mandatory;
    c->exchange = m->exchange;
    c->routing_key = m->routing_key;
    c->properties = SLICE_NONE;
    c->body = SLICE_NONE;
    c->body_size = c->body_got = 0;
    c->borrowed = true;
    s->borrowing = ch;
}

int amqp_on_basic_publish(struct amqp_channel *ch, const struct amqp_basic_publish *m)
{
    if (GM_UNLIKELY(m->immediate))
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "immediate=true");
    begin_content(ch, m);
    return 0;
}

/* The message is complete. A transaction keeps it, after the checks that do not wait for the commit. */
static int complete(struct amqp_channel *ch)
{
    struct amqp_content *c = &ch->content;
    struct amqp_route *temporary;

    if (GM_LIKELY(ch->tx == NULL))
        return amqp_content_publish(ch);
    if (!c->borrowed)
        amqp_content_resolve(c);
    if (route_find(ch, c, &(struct amqp_properties){0}, &temporary) == NULL)
        return 0;
    amqp_route_free(temporary);
    return amqp_tx_publish(ch);
}

/* The shortage that one of this message's targets has; 0: none, or the channel was failed. */
static int screen(struct amqp_channel *ch, struct slice properties)
{
    struct amqp_worker *aw = ch->session->aw;
    struct amqp_content c = ch->content;
    const struct amqp_route *route;
    struct amqp_route *temporary;
    int err = 0;

    if (!c.borrowed)
        amqp_content_resolve(&c);
    c.borrowed = true;
    c.properties = properties;
    route = amqp_content_route(ch, &c, &(bool){false}, &temporary);
    for (uint32_t i = 0; route != NULL && i < route->count && err == 0; i++) {
        const struct amqp_target *t = &route->targets[i];

        amqp_route_steps += TOPO_LOOKUP_STEPS;
        err = amqp_lacks_disk(aw, t->stream) ? ERR_NOSPACE : amqp_remote_shortage(aw, t->queue_id);
        if (err == 0 && ch->session->visit && !t->durable && amqp_is_remote(aw, t->partition, t->home, t->queue_id) &&
            amqp_alarm_is_on(aw, AMQP_ALARM_MEMORY, worker_now_us(aw->worker)))
            err = ERR_NOMEM; /* once forwarded it would wait */
    }
    amqp_route_free(temporary);
    return err;
}

/* Only the default exchange routes to a known queue in the same way in every later view. */
static int await_current_view(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;
    const struct topology *v = amqp_session_view(s);
    struct amqp_content c = ch->content;
    const struct topo_exchange *x;

    if (!c.borrowed)
        amqp_content_resolve(&c);
    if (c.exchange.len == 0)
        return topo_queue_find(v, s->vhost, c.routing_key) != NULL ? 0 : amqp_block_for_view(s, false);
    x = topo_exchange_find(v, s->vhost, c.exchange);
    return amqp_block_for_view(s, x != NULL);
}

static int content_header(struct amqp_channel *ch, const struct amqp_frame *f)
{
    struct amqp_session *s = ch->session;
    struct amqp_content *c = &ch->content;
    const uint64_t body_max = AMQP_LIMIT(s, max_message_bytes);
    struct slice properties;
    uint16_t class_id;

    if (amqp_content_header_read(f->payload, &class_id, &c->body_size, &properties) < 0) {
        s->method = 0;
        return amqp_connection_fail(s, AMQP_FRAME_ERROR, "cannot decode a content header");
    }
    if (class_id != AMQP_CLASS_BASIC)
        return amqp_connection_fail(s, AMQP_UNEXPECTED_FRAME,
                                    "expected content header for class 60, got one for class %u instead",
                                    class_id);
    if (c->body_size > body_max)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                         "message size %llu is larger than configured max size %llu",
                         (unsigned long long)c->body_size, (unsigned long long)body_max);
    if (GM_UNLIKELY(s->aw->screens)) {
        int err = partitions_view_is_current(s->front->o.partitions) ? 0 : await_current_view(ch);

        if (err != 0 || list_linked(&s->failing))
            return err;
        err = screen(ch, properties);
        if (err != 0)
            return amqp_may_block(s, err) ? amqp_block(s, err) : amqp_fail(ch, AMQP_PRECONDITION_FAILED, "publishers are blocked: %s", err_text(err));
        if (list_linked(&s->failing))
            return 0;
    }
    if (GM_UNLIKELY(c->body_size >= BUDGET_LARGE) && !amqp_body_reserve(ch))
        return amqp_block(s, ERR_NOMEM);
    c->properties = properties;
    if (!c->borrowed) {
        /* Only exchange and key are held so far. */
        buf_put_slice(&c->held, properties);
        s->content_bytes += properties.len;
    }
    c->stage = AMQP_CONTENT_BODY;
    return c->body_size == 0 ? complete(ch) : 0;
}

static int content_body(struct amqp_channel *ch, const struct amqp_frame *f)
{
    struct amqp_session *s = ch->session;
    struct amqp_content *c = &ch->content;

    c->body_got += f->payload.len;
    if (c->body_got > c->body_size) {
        s->method = 0;
        return amqp_connection_fail(
            s, AMQP_FRAME_ERROR, "content body of %llu octets is larger than the %llu its header announced",
            (unsigned long long)c->body_got, (unsigned long long)c->body_size);
    }
    if (c->borrowed && c->body.len == 0 && c->body_got == c->body_size) {
        c->body = f->payload;
        return complete(ch);
    }
    amqp_content_own(ch);
    if (s->content_bytes + f->payload.len > s->front->o.max_content_bytes && s->content_bytes > c->held.len)
        return amqp_connection_fail(
            s, AMQP_NOT_ALLOWED,
            "more than %llu octets of unfinished messages on the channels of this connection",
            (unsigned long long)s->front->o.max_content_bytes);
    if (GM_UNLIKELY(c->body_size >= BUDGET_LARGE) && !budget_claim(f->payload.len)) {
        c->body_got -= f->payload.len;
        if (amqp_block_with_content(s, c->body_size))
            return AMQP_AGAIN;
        amqp_content_drop(ch);
        return amqp_connection_fail(s, AMQP_RESOURCE_ERROR, "there is no memory for the message");
    }
    /* Once a part of a long message is here it gets its whole place: moved again and again, it would take longer than a
     * turn may. What nobody wrote to takes no memory. */
    if (c->body_got >= c->body_size / 64)
        buf_reserve(&c->held, (size_t)(c->body_size - c->body_got) + f->payload.len);
    buf_put_slice(&c->held, f->payload);
    s->content_bytes += f->payload.len;
    return c->body_got == c->body_size ? complete(ch) : 0;
}

int amqp_content_frame(struct amqp_channel *ch, const struct amqp_frame *f)
{
    struct amqp_session *s = ch->session;

    s->method = 0;
    switch (ch->content.stage) {
    case AMQP_CONTENT_HEADER:
        if (f->type == AMQP_FRAME_CONTENT_HEADER)
            return content_header(ch, f);
        return amqp_connection_fail(
            s, AMQP_UNEXPECTED_FRAME,
            "expected content header for class 60, got non content header frame instead");
    case AMQP_CONTENT_BODY:
        if (f->type == AMQP_FRAME_BODY)
            return content_body(ch, f);
        return amqp_connection_fail(s, AMQP_UNEXPECTED_FRAME,
                                    "expected content body, got non content body frame instead");
    case AMQP_CONTENT_NONE:
        break;
    }
    return amqp_connection_fail(s, AMQP_UNEXPECTED_FRAME,
                                "expected method frame, got non method frame instead");
}

/* ---- all frames at once -------------------------------------------------------------------------------- */

/* Takes a frame off *in, if a whole one of this type and channel stands there. */
static inline bool take_frame(struct slice *in, const struct amqp_channel *ch, enum amqp_frame_type type, struct slice *ret)
{
    struct amqp_frame f;
    ssize_t n = amqp_frame_read(*in, ch->session->frame_max, &f);

    if (n <= 0 || f.type != type || f.channel != ch->number)
        return false;
    *in = slice_of(in->data + n, in->len - (size_t)n);
    *ret = f.payload;
    return true;
}

/* A publisher's messages often differ in their bodies alone. Takes those off *in that repeat `first`, which
 * began at `begin` and was just published. They came before it was routed, so its route is theirs. */
static void publish_repeats(struct amqp_publish *first, const struct amqp_route *route, const uint8_t *begin, uint64_t last_step, struct slice *in)
{
    struct amqp_channel *ch = first->channel;
    struct amqp_session *s = ch->session;
    /* All that stands before the body's size in the content header, and from there to its size in the body frame. */
    const struct slice front = slice_of(begin, (size_t)(first->properties.data - 8 - begin));
    const struct slice back = slice_of(first->properties.data, first->properties.len + 1 + 3);
    const size_t body_at = front.len + 8 + back.len + 4;
    const uint64_t size_max = MIN_OF(AMQP_LIMIT(s, max_message_bytes), s->frame_max == 0 ? UINT32_MAX : s->frame_max);
    const uint8_t *at = in->data, *end = in->data + in->len;
    unsigned count = 0;

    for (; (size_t)(end - at) > body_at && amqp_route_steps <= last_step && !list_linked(&s->failing); count++) {
        size_t size = be32_get(at + body_at - 4);

        if (size == 0 || size > size_max || size >= (size_t)(end - at) - body_at || at[body_at + size] != AMQP_FRAME_END ||
            be64_get(at + front.len) != size)
            break;
        if (memcmp(at, front.data, front.len) != 0 || memcmp(at + front.len + 8, back.data, back.len) != 0)
            break;
        first->body = slice_of(at + body_at, size);
        first->confirm = count_message(ch, route, first->properties.len, size);
        amqp_batch_publish(s, first, route, NULL);
        at += body_at + size + 1;
    }
    worker_note_oneway(s->aw->worker, count);
    *in = slice_of(at, (size_t)(end - at));
}

size_t amqp_publish_at_once(struct amqp_session *s, struct slice in, uint64_t last_step)
{
    struct slice rest = in, method, header, properties, body;
    const struct amqp_route *route;
    struct amqp_basic_publish m;
    struct amqp_publish p;
    struct amqp_channel *ch;
    uint64_t body_size;
    uint16_t class_id;

    if (in.len < AMQP_FRAME_HEADER + 4 || be32_get(in.data + AMQP_FRAME_HEADER) != AMQP_ID_basic_publish)
        return 0;
    ch = amqp_channel_find(s, be16_get(in.data + 1));
    if (ch == NULL || ch->state != AMQP_CHANNEL_OPEN || ch->content.stage != AMQP_CONTENT_NONE)
        return 0;
    if (!take_frame(&rest, ch, AMQP_FRAME_METHOD, &method) || !take_frame(&rest, ch, AMQP_FRAME_CONTENT_HEADER, &header) ||
        !take_frame(&rest, ch, AMQP_FRAME_BODY, &body))
        return 0;
    if (method.len < 4 || amqp_get_basic_publish(slice_of(method.data + 4, method.len - 4), &m) < 0 || m.immediate)
        return 0;
    if (amqp_content_header_read(header, &class_id, &body_size, &properties) < 0 || class_id != AMQP_CLASS_BASIC ||
        body_size == 0 || body_size != body.len || body_size > AMQP_LIMIT(s, max_message_bytes))
        return 0;
    begin_content(ch, &m);
    ch->content.stage = AMQP_CONTENT_BODY;
    ch->content.properties = properties;
    ch->content.body = body;
    ch->content.body_size = ch->content.body_got = body_size;
    s->method = 0;
    if (GM_UNLIKELY(ch->tx != NULL))
        (void)complete(ch);
    else if ((route = publish_content(ch, &p)) != NULL)
        publish_repeats(&p, route, in.data, last_step, &rest);
    return in.len - rest.len;
}
