/* Routes a dead-lettered message like a publish to the dead-letter exchange, using the current arguments and
 * policies. Permissions are not checked, because the queue's declaration required them. */
#include "base/diag.h"
#include "base/hash.h"
#include "metrics/metrics.h"
#include "protocols/amqp/deadletter/letters.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/route.h"

enum strategy { DEFAULT_STRATEGY, AT_LEAST_ONCE, AT_MOST_ONCE };

struct router {
    struct queue_routing routing; /* must be first */
    const struct topology *view;
    struct slice vhost, queue;
    struct slice exchange, key; /* data NULL: none */
    bool delayed;               /* the hidden queue of a delayed exchange */
    bool implicit_limit, refuses_into_letters;
    enum strategy strategy;
    uint64_t source;
    uint32_t node;
    int64_t now_ms;
    uint64_t last_step; /* amqp_route_steps limit for this lock hold */
    struct buf headers, properties, targets;
};

static struct slice text_arg(struct slice args, const char *name)
{
    struct amqp_value v;

    if (!amqp_table_find(args, name, &v) || v.type != 'S' || v.bytes.len > 255)
        return SLICE_NONE;
    return v.bytes;
}

/* amqp.dead_letter_overflow does not apply to delayed messages, whose publishers were promised delivery. */
static enum strategy strategy_of(const struct amqp_front *f, const struct topology *v,
                                 const struct topo_queue *q)
{
    enum strategy strategy = DEFAULT_STRATEGY;
    struct buf space = {0};
    struct slice name;

    if (topo_queue_is_delays(q))
        return DEFAULT_STRATEGY;
    name = text_arg(amqp_queue_effective(v, q, &space).args, "x-dead-letter-strategy");
    if (name.data != NULL)
        strategy = slice_eq(name, SLICE_LIT("at-least-once")) ? AT_LEAST_ONCE : AT_MOST_ONCE;
    else if (__atomic_load_n(&f->limits.dead_letter_overflow, __ATOMIC_RELAXED) == AMQP_OVERFLOW_DROP)
        strategy = AT_MOST_ONCE;
    buf_fini(&space);
    return strategy;
}

static bool is_rerouting(const struct router *s)
{
    return s->routing.deleted_target != 0;
}

static bool is_cycle(const struct router *s, struct slice headers, const struct amqp_target *t)
{
    const struct topo_queue *q = s->delayed ? NULL : topo_queue_by_id(s->view, t->queue_id);

    if (q == NULL || topo_queue_is_hidden(q) || !amqp_death_is_cycle(headers, q->name))
        return false;
    DIAG_EVERY(DIAG_WARN, "amqp: message dropped: dead-letter cycle without a rejection",
               "vhost=\"%.*s\" from=\"%.*s\" to=\"%.*s\"", SLICE_FMT(s->vhost), SLICE_FMT(s->queue),
               SLICE_FMT(q->name));
    return true;
}

/* Adjacent targets with the same filter (nearly always all of them) share one intent. */
static void add_intents(struct router *s, const struct amqp_route *route, struct slice headers,
                        const struct queue_message *m)
{
    uint64_t *ids = (uint64_t *)buf_reserve(&s->targets, route->count * sizeof(*ids) + 1);
    size_t n = 0;

    for (uint32_t i = 0; i < route->count; i++) {
        const struct amqp_target *t = &route->targets[i];

        if (!is_cycle(s, headers, t) &&
            !(is_rerouting(s) && queue_routing_had_target(&s->routing, t->queue_id)))
            ids[n++] = t->queue_id;
        if (n != 0 && (i + 1 == route->count || t[1].filter != t->filter)) {
            queue_routing_add(&s->routing, ids, n, t->filter, m);
            n = 0;
        }
    }
}

/* As in RabbitMQ, at-least-once keeps a deleted target's message until it routes to a queue that lacks it. */
static bool lacks_replacement(const struct router *s, const struct amqp_route *route)
{
    if (!is_rerouting(s) || s->strategy != AT_LEAST_ONCE)
        return false;
    for (uint32_t i = 0; i < route->count; i++)
        if (!queue_routing_had_target(&s->routing, route->targets[i].queue_id))
            return false;
    return true;
}

/* Rewrites *p and *letter into the message that the targets receive. */
static void rewrite(struct router *s, const struct queue_message_view *m, enum queue_death reason,
                    struct amqp_properties *p, struct queue_message *letter)
{
    buf_clear(&s->headers);
    if (is_rerouting(s)) { /* it already has its x-death entry */
        buf_put_slice(&s->headers, p->headers);
        letter->exchange = s->exchange;
    } else if (s->delayed) {
        amqp_delay_negate(p->headers, &s->headers);
    } else {
        amqp_death_headers(&(struct amqp_death){s->queue, reason, s->now_ms, s->key.data != NULL}, m, p,
                           &s->headers);
        p->flags &= (uint16_t)~AMQP_HAS_expiration;
        letter->died = true;
        letter->exchange = s->exchange;
    }
    if (s->key.data != NULL) {
        letter->routing_key = s->key;
        letter->blind_keys = SLICE_NONE;
    }
    p->flags |= AMQP_HAS_headers;
    p->headers = buf_slice(&s->headers);
    buf_clear(&s->properties);
    amqp_properties_write(p, &s->properties);
    letter->properties = buf_slice(&s->properties);
    letter->expiration_ms = amqp_expiration_of(p);
    if (letter->blind_keys.len != 0) { /* used only for routing */
        amqp_table_put_array(&s->headers, "BCC", letter->blind_keys);
        p->headers = buf_slice(&s->headers);
    }
}

static bool is_last_death(struct slice headers, const char *reason)
{
    return slice_eq(text_arg(headers, "x-last-death-reason"), slice_str(reason));
}

/* For DEFAULT_STRATEGY. A TTL or a length limit asks for the deletion of a message, and bounds the queue's
 * size. A dead letter that reject-publish-dlx turns away has no publisher that could send it again. */
static bool must_keep(const struct router *s, struct slice headers, bool had_died)
{
    if (s->delayed || queue_target_is_unrouted(s->routing.deleted_target))
        return true;
    return is_last_death(headers, "rejected") || is_last_death(headers, "delivery_limit") ||
           (s->refuses_into_letters && had_died && is_last_death(headers, "maxlen"));
}

/* Returns false if the message stays where it is. */
static bool wait_for_route(struct router *s, const struct queue_message *letter)
{
    uint64_t hash = siphash13(letter->routing_key.data, letter->routing_key.len, 0, 0);
    uint64_t target = QUEUE_UNROUTED_TARGET + hash % QUEUE_UNROUTED_TARGETS;

    if (s->delayed)
        DIAG_EVERY(DIAG_WARN, "amqp: delayed messages wait for a route", "vhost=\"%.*s\" exchange=\"%.*s\"",
                   SLICE_FMT(s->vhost), SLICE_FMT(s->exchange));
    else
        DIAG_EVERY(DIAG_WARN, "amqp: dead letters wait for a route",
                   "vhost=\"%.*s\" queue=\"%.*s\" exchange=\"%.*s\"", SLICE_FMT(s->vhost),
                   SLICE_FMT(s->queue), SLICE_FMT(s->exchange));
    if (s->strategy == AT_LEAST_ONCE || queue_target_is_unrouted(s->routing.deleted_target))
        return false;
    queue_routing_add(&s->routing, &target, 1, 0, letter);
    return true;
}

/* The unchanged message goes to the back of its own queue. */
static void return_to_source(struct router *s, const struct queue_message_view *m)
{
    struct queue_message same = queue_message_of(m);
    struct amqp_properties p;

    same.expiration_ms = amqp_properties_read(m->properties, &p) == 0 ? amqp_expiration_of(&p) : -1;
    queue_routing_add(&s->routing, &s->source, 1, 0, &same);
}

static bool route_one(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason)
{
    struct router *s = CONTAINER_OF(r, struct router, routing);
    struct queue_message letter = queue_message_of(m);
    bool had_died = letter.died, stays = reason == QUEUE_DELIVERY_LIMIT && s->implicit_limit;
    struct amqp_route *route = NULL;
    struct amqp_properties p;
    size_t before = r->intents.len;
    bool routed, waits;

    if (amqp_properties_read(m->properties, &p) != 0)
        return true;
    if (s->exchange.data == NULL) { /* its policy was removed */
        if (stays)
            return_to_source(s, m);
        return !is_rerouting(s) || s->strategy == AT_MOST_ONCE;
    }
    rewrite(s, m, reason, &p, &letter);
    routed = amqp_route_message(s->view,
                                &(struct amqp_routed){.vhost = s->vhost,
                                                      .exchange = s->exchange,
                                                      .routing_key = letter.routing_key,
                                                      .properties = &p,
                                                      .node = s->node,
                                                      .inside = true},
                                &route) == 0 &&
             !route->unroutable && !lacks_replacement(s, route);
    r->enough = amqp_route_steps > s->last_step;
    waits = !routed && (s->strategy == AT_LEAST_ONCE ||
                        (s->strategy == DEFAULT_STRATEGY && !stays && must_keep(s, p.headers, had_died)));
    if (!waits && route != NULL && (routed || !stays))
        add_intents(s, route, p.headers, &letter);
    amqp_route_free(route);
    if (waits)
        return wait_for_route(s, &letter);
    if (stays && r->intents.len == before)
        return_to_source(s, m);
    else
        metrics_add(r->intents.len != before ? METRIC_LETTERS_ROUTED : METRIC_LETTERS_DROPPED, 1);
    return true;
}

int amqp_letters_route(const struct amqp_front *f, struct worker *w, struct queue *q, struct queue_routing *r)
{
    struct router s = {.routing = *r,
                       .view = topology_view(f->o.topology),
                       .node = topology_node_id(f->o.topology),
                       .now_ms = worker_wall_ms(w),
                       .last_step = amqp_route_steps + AMQP_TURN_STEPS};
    const struct topo_queue *declared = topo_queue_by_id(s.view, queue_id(q));
    const struct topo_exchange *x = declared == NULL ? NULL : topo_delaying_exchange(s.view, declared);
    struct buf space = {0};
    int err;

    if (declared == NULL && (declared = queue_relay_declaration(q)) == NULL)
        return ERR_NOT_FOUND;
    if (x != NULL) {
        s.delayed = true;
        s.vhost = x->vhost;
        s.exchange = x->name;
    } else {
        struct slice args = amqp_queue_effective(s.view, declared, &space).args;

        s.vhost = declared->vhost;
        s.queue = declared->name;
        s.exchange = text_arg(args, "x-dead-letter-exchange");
        s.key = text_arg(args, "x-dead-letter-routing-key");
    }
    s.source = declared->id;
    s.strategy = strategy_of(f, s.view, declared);
    s.implicit_limit = queue_has_implicit_limit(q);
    s.refuses_into_letters = queue_refuses_into_letters(q);
    s.routing.route = route_one;
    s.routing.lists_former = is_rerouting(&s);
    s.routing.version = s.view->index;
    err = queue_route_dead(q, &s.routing, s.now_ms);
    *r = s.routing;
    buf_fini(&s.headers);
    buf_fini(&s.properties);
    buf_fini(&s.targets);
    buf_fini(&space);
    return err;
}

enum queue_when_full amqp_letters_when_full(const struct amqp_front *f, const struct queue *source)
{
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_queue *deleted = queue_relay_declaration(source);
    const struct topo_queue *q = deleted != NULL ? deleted : topo_queue_by_id(v, queue_id(source));

    if (q != NULL && strategy_of(f, v, q) == AT_MOST_ONCE)
        return QUEUE_FULL_DROPS;
    return deleted != NULL ? QUEUE_FULL_ACCEPTS : QUEUE_FULL_REJECTS;
}

bool amqp_letters_need_rerouting(const struct amqp_front *f, uint64_t source, uint64_t target)
{
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_queue *q;

    if (queue_target_is_unrouted(target))
        return topo_queue_by_id(v, source) != NULL;
    return target < v->next_id && topo_queue_by_id(v, target) == NULL &&
           (q = topo_queue_by_id(v, source)) != NULL && strategy_of(f, v, q) != AT_MOST_ONCE;
}
