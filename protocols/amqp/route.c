#include "protocols/amqp/route.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/topology/match.h"
#include "cluster/topology/policy/policy.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/exchanges/event_exchange.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/exchanges/jms_selector.h"
#include "protocols/amqp/policy.h"

#define VISITS_ON_STACK 8
#define ARGUMENT_BYTES_A_STEP 4
#define HEADER_BYTES_A_STEP 64

_Thread_local uint64_t amqp_route_steps;

/* An exchange that the message reaches, and through which x-message-deduplication exchange (0: none). */
struct visit {
    uint64_t id, filter;
};

/* A set, since bindings may form loops; and in order, since it is also the work list. */
struct visits {
    struct visit *all; /* `few`, or owned */
    uint32_t count, cap;
    uint32_t *slots; /* owned: 2 x cap places in `all`, from 1; NULL while there are few */
    struct visit few[VISITS_ON_STACK];
};

struct routing {
    const struct topology *view;
    const struct amqp_routed *message;
    struct slice vhost, headers;
    struct slice copies[2]; /* CC and BCC: arrays of further routing keys */
    struct amqp_target *targets;
    uint32_t count, cap;
    struct visits seen;
    uint64_t filter; /* of the exchange being walked */
    bool passed_on;  /* that one led to a queue or to another exchange */
    bool match_headers, by_headers, by_chance, by_key, routed;
    bool to_quorum_queue;
    size_t header_count; /* known once an exchange looks at headers */
    int64_t steps_left;
};

static bool headers_match(struct routing *r, struct slice binding_args);

/* False: the message has run out of steps. */
static bool spend(struct routing *r, size_t steps)
{
    r->steps_left -= (int64_t)steps;
    return r->steps_left >= 0;
}

static void spend_on_headers(struct routing *r)
{
    struct amqp_table_iter it;
    struct amqp_value v;
    struct slice name;

    if (r->header_count == 0) {
        for (amqp_table_iter_init(&it, r->headers); amqp_table_next(&it, &name, &v);)
            r->header_count++;
    }
    (void)spend(r, r->header_count * TOPO_LOOKUP_STEPS + r->headers.len / HEADER_BYTES_A_STEP);
}

static uint32_t *slot_of(const struct visits *s, struct visit v)
{
    uint32_t at = (uint32_t)((v.id + (v.filter << 20)) * 0x9e3779b97f4a7c15ull >> 32);

    for (;; at++) {
        uint32_t *slot = &s->slots[at & (2 * s->cap - 1)];

        if (*slot == 0 || (s->all[*slot - 1].id == v.id && s->all[*slot - 1].filter == v.filter))
            return slot;
    }
}

static void visits_clear(struct visits *s)
{
    if (s->slots != NULL) {
        mem_free(s->all);
        mem_free(s->slots);
    }
    s->all = s->few;
    s->slots = NULL;
    s->count = 0;
    s->cap = VISITS_ON_STACK;
}

static void visits_grow(struct visits *s)
{
    struct visits more = {.count = s->count, .cap = s->cap * 4};

    more.all = memcpy(mem_alloc(more.cap * sizeof(*s->all)), s->all, s->count * sizeof(*s->all));
    more.slots = mem_calloc(2 * (size_t)more.cap, sizeof(*more.slots));
    for (uint32_t i = 0; i < more.count; i++)
        *slot_of(&more, more.all[i]) = i + 1;
    visits_clear(s);
    *s = more;
}

/* False: it was there. */
static bool visits_add(struct visits *s, struct visit v)
{
    if (s->count == s->cap)
        visits_grow(s);
    if (s->slots != NULL) {
        uint32_t *slot = slot_of(s, v);

        if (*slot != 0)
            return false;
        *slot = s->count + 1;
    }
    for (uint32_t i = 0; s->slots == NULL && i < s->count; i++) {
        if (s->all[i].id == v.id && s->all[i].filter == v.filter)
            return false;
    }
    s->all[s->count++] = v;
    return true;
}

static void add_target(struct routing *r, const struct topo_queue *q)
{
    if (r->count == r->cap) {
        r->cap = r->cap == 0 ? 8 : r->cap * 2;
        r->targets = mem_realloc(r->targets, r->cap * sizeof(*r->targets));
    }
    (void)spend(r, q->args.len / HEADER_BYTES_A_STEP); /* its type is among them */
    r->targets[r->count++] = amqp_target_of(q, r->filter);
    r->to_quorum_queue |= amqp_queue_is_quorum(q);
    if (!topo_queue_is_history(q))
        r->routed = r->passed_on = true;
}

static void add_exchange(struct routing *r, uint64_t id)
{
    (void)visits_add(&r->seen, (struct visit){id, r->filter});
}

static bool on_binding(const struct topo_binding *b, void *arg)
{
    struct routing *r = arg;

    if (!spend(r, TOPO_LOOKUP_STEPS))
        return false;
    if (r->match_headers && !headers_match(r, b->args))
        return true;
    if (b->kind == TOPO_TO_QUEUE) {
        const struct topo_queue *q = topo_queue_by_id(r->view, b->destination_id);

        if (q != NULL)
            add_target(r, q);
    } else {
        r->passed_on = true;
        add_exchange(r, b->destination_id);
    }
    return true;
}

static bool on_selector(const struct topo_binding *b, void *arg)
{
    struct routing *r = arg;
    struct amqp_value selector;

    if (spend(r, TOPO_LOOKUP_STEPS) && amqp_table_find(b->args, AMQP_SELECTOR_ARG, &selector) &&
        amqp_selector_matches(selector.bytes, r->headers, &r->steps_left))
        on_binding(b, r);
    return spend(r, b->args.len / ARGUMENT_BYTES_A_STEP);
}

/* The alternate exchange takes what its exchange routes nowhere. */
static void alternate(struct routing *r, const struct topo_exchange *x)
{
    struct amqp_value v;
    const struct topo_exchange *other;

    if (!amqp_table_find(x->args, "alternate-exchange", &v) || v.type != 'S')
        v.bytes = topo_policy_alternate(r->view, x);
    if (v.bytes.data == NULL)
        return;
    other = topo_exchange_find(r->view, r->vhost, v.bytes);
    if (other != NULL)
        add_exchange(r, other->id);
}

static void match_key(struct routing *r, const struct topo_exchange *x, struct slice key)
{
    const struct topo_queue *q;

    if (x->type == TOPO_TOPIC)
        topo_match_topic_within(r->view, x->id, key, &r->steps_left, on_binding, r);
    else if (x->name.len != 0)
        topo_match_direct(r->view, x->id, key, on_binding, r);
    else if ((q = topo_queue_find(r->view, r->vhost, key)) != NULL)
        add_target(r, q);
}

/* Every exchange on the way sees all keys: one may lead to it, another on from it. */
static void match_keys(struct routing *r, const struct topo_exchange *x)
{
    match_key(r, x, r->message->routing_key);
    for (size_t i = 0; i < ARRAY_LEN(r->copies); i++) {
        struct amqp_table_iter it;
        struct amqp_value key;
        struct slice none;

        amqp_array_iter_init(&it, r->copies[i]);
        while (amqp_table_next(&it, &none, &key) && spend(r, TOPO_LOOKUP_STEPS + key.bytes.len)) {
            if (key.type == 'S')
                match_key(r, x, key.bytes);
        }
    }
}

static void choose(struct routing *r, const struct topo_exchange *x)
{
    bool once;
    const struct topo_binding *b = amqp_pick_binding(r->view, x, r->message, &r->steps_left, &once);

    r->by_headers |= once;
    r->by_chance |= x->type == TOPO_RANDOM || x->type == TOPO_LOCAL_RANDOM;
    if (b != NULL)
        on_binding(b, r);
}

static void keep_history(struct routing *r, const struct topo_exchange *x)
{
    const struct topo_queue *history = topo_history_of(r->view, x);
    struct amqp_value v;

    r->by_headers = true;
    if (history != NULL && !(amqp_table_find(r->headers, "x-recent-history-no-store", &v) && v.type == 't' && v.i))
        add_target(r, history);
}

/* True: the message waits in the exchange's queue. Else it is routed as by *ret_inner. */
static bool delay(struct routing *r, const struct topo_exchange *x, struct topo_exchange *ret_inner)
{
    const struct topo_queue *q = amqp_delay_in(r->headers) > 0 ? topo_delays_of(r->view, x) : NULL;

    r->by_headers = true;
    if (q != NULL)
        add_target(r, q);
    *ret_inner = *x;
    if (!amqp_delayed_type(x->args, &ret_inner->type))
        ret_inner->type = TOPO_DIRECT;
    return q != NULL;
}

static void walk(struct routing *r, const struct topo_exchange *x)
{
    const struct topo_exchange *declared = x;
    struct topo_exchange inner;

    r->passed_on = false;
    r->match_headers = false;
    (void)spend(r, TOPO_LOOKUP_STEPS + x->args.len / ARGUMENT_BYTES_A_STEP);
    if (x->type != TOPO_DIRECT && x->type != TOPO_TOPIC && x->type != TOPO_FANOUT)
        spend_on_headers(r);
    if (x->type == TOPO_DELAYED) {
        if (delay(r, x, &inner))
            return;
        x = &inner;
    }
    r->by_key |= x->type != TOPO_FANOUT && x->type != TOPO_DEDUPLICATION;
    switch (x->type) {
    case TOPO_DIRECT:
    case TOPO_TOPIC:
        match_keys(r, x);
        break;
    case TOPO_FANOUT:
        topo_match_all(r->view, x->id, on_binding, r);
        break;
    case TOPO_HEADERS:
        r->by_headers = r->match_headers = true;
        topo_match_headers_within(r->view, declared, r->headers, &r->steps_left, on_binding, r);
        break;
    case TOPO_JMS_TOPIC:
        r->by_headers = true;
        topo_match_all(r->view, x->id, on_selector, r);
        break;
    case TOPO_CONSISTENT_HASH:
    case TOPO_MODULUS_HASH:
    case TOPO_RANDOM:
    case TOPO_LOCAL_RANDOM:
        choose(r, x);
        break;
    case TOPO_RECENT_HISTORY:
        keep_history(r, x);
        topo_match_all(r->view, x->id, on_binding, r);
        break;
    case TOPO_DEDUPLICATION:
        if (r->filter == 0)
            r->filter = x->id;
        topo_match_all(r->view, x->id, on_binding, r);
        break;
    case TOPO_DELAYED:
        UNREACHABLE();
    }
    if (!r->passed_on && x->name.len != 0)
        alternate(r, x);
}

/* By partition, as a batch gathers them; of the ways to a queue, one without a filter comes first. */
static int compare_targets(const void *a, const void *b)
{
    const struct amqp_target *x = a, *y = b;

    if (x->partition != y->partition)
        return x->partition < y->partition ? -1 : 1;
    if (x->queue_id != y->queue_id)
        return x->queue_id < y->queue_id ? -1 : 1;
    return x->filter < y->filter ? -1 : x->filter > y->filter;
}

/* One copy a queue, however many bindings led to it. */
static void unique(struct routing *r)
{
    uint32_t n = 0;

    if (r->count < 2)
        return;
    qsort(r->targets, r->count, sizeof(*r->targets), compare_targets);
    for (uint32_t i = 0; i < r->count; i++) {
        if (n == 0 || r->targets[n - 1].queue_id != r->targets[i].queue_id)
            r->targets[n++] = r->targets[i];
    }
    r->count = n;
}

static void walk_from(struct routing *r, const struct topo_exchange *x)
{
    visits_clear(&r->seen);
    add_exchange(r, x->id);
    for (uint32_t i = 0; i < r->seen.count && r->steps_left >= 0; i++) {
        const struct topo_exchange *at = i == 0 ? x : topo_exchange_by_id(r->view, r->seen.all[i].id);

        r->filter = r->seen.all[i].filter;
        if (at != NULL && (!at->internal || r->message->is_event || !amqp_is_event_exchange(at->vhost, at->name)))
            walk(r, at);
    }
    visits_clear(&r->seen);
}

static struct slice copies_in(struct routing *r, const char *name)
{
    struct amqp_value v;

    if (r->headers.len == 0 || !amqp_table_find(r->headers, name, &v) || v.type != 'A')
        return SLICE_NONE;
    r->by_headers = true;
    return v.bytes;
}

/* The queues that were found so far would be an arbitrary part of the route. */
static void give_up(struct routing *r)
{
    DIAG_EVERY(DIAG_WARN, "amqp: a message is unroutable: routing takes too many steps", "vhost=\"%.*s\" exchange=\"%.*s\"",
               (int)r->vhost.len, (const char *)r->vhost.data, (int)r->message->exchange.len,
               (const char *)r->message->exchange.data);
    r->count = 0;
    r->routed = false;
    r->by_headers = true;
}

int amqp_route_message(const struct topology *v, const struct amqp_routed *m, struct amqp_route **ret)
{
    struct slice exchange = m->exchange, routing_key = m->routing_key, headers = m->properties->headers;
    const struct topo_exchange *x = topo_exchange_find(v, m->vhost, exchange);
    const int64_t steps = m->inside ? INT64_MAX : AMQP_ROUTE_STEPS_MAX; /* a dead letter cannot be refused */
    struct routing r = {.view = v, .message = m, .vhost = m->vhost, .headers = headers, .steps_left = steps};
    struct amqp_route *route;
    uint8_t *text;

    if (x == NULL)
        return ERR_NOT_FOUND;
    if (x->internal && !m->inside)
        return ERR_ACCESS;
    r.copies[0] = copies_in(&r, "CC");
    r.copies[1] = copies_in(&r, "BCC");
    walk_from(&r, x);
    amqp_route_steps += (uint64_t)(steps - r.steps_left);
    if (r.steps_left < 0)
        give_up(&r);
    unique(&r);
    route = mem_zalloc(sizeof(*route) + exchange.len + routing_key.len);
    text = (uint8_t *)(route + 1);
    route->index = v->index;
    route->exchange_id = x->id;
    route->exchange = slice_of(text, exchange.len);
    route->routing_key = slice_of(text + exchange.len, routing_key.len);
    if (exchange.len != 0)
        memcpy(text, exchange.data, exchange.len);
    if (routing_key.len != 0)
        memcpy(text + exchange.len, routing_key.data, routing_key.len);
    route->by_headers = r.by_headers;
    route->by_chance = r.by_chance;
    route->traced = topo_is_traced(v, m->vhost);
    route->any_key = !r.by_key && !route->traced; /* the firehose tells the route's key */
    route->to_quorum_queue = r.to_quorum_queue;
    route->unroutable = !r.routed;
    route->too_costly = r.steps_left < 0;
    route->targets = r.targets;
    route->count = r.count;
    for (uint32_t i = 0; i < r.count; i++)
        route->replicated_transient |= r.targets[i].replicated_transient;
    *ret = route;
    return 0;
}

void amqp_route_free(struct amqp_route *r)
{
    if (r == NULL)
        return;
    mem_free(r->targets);
    mem_free(r);
}

int amqp_route_check_cc(struct slice headers, const char **ret_name, const char **ret_type)
{
    static const char *const names[] = {"CC", "BCC"};

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct amqp_value v, key;
        struct amqp_table_iter it;
        struct slice none;

        *ret_name = names[i];
        if (!amqp_table_find(headers, names[i], &v))
            continue;
        *ret_type = amqp_value_type_name(&v);
        if (v.type != 'A')
            return ERR_WRONG_TYPE;
        amqp_array_iter_init(&it, v.bytes);
        while (amqp_table_next(&it, &none, &key)) {
            *ret_type = amqp_value_type_name(&key);
            if (key.type == 'S' && key.bytes.len > 255)
                return ERR_WRONG_TYPE;
        }
    }
    return 0;
}

/* ---- headers exchanges: x-match all (default), any, all-with-x, any-with-x ----------------------------- */

bool amqp_headers_args_check(struct slice binding_args, struct amqp_value *ret)
{
    if (!amqp_table_find(binding_args, "x-match", ret))
        return true;
    return ret->type == 'S' &&
           (slice_eq(ret->bytes, SLICE_LIT("all")) || slice_eq(ret->bytes, SLICE_LIT("any")) ||
            slice_eq(ret->bytes, SLICE_LIT("all-with-x")) || slice_eq(ret->bytes, SLICE_LIT("any-with-x")));
}

static bool starts_x(struct slice name)
{
    return name.len >= 2 && name.data[0] == 'x' && name.data[1] == '-';
}

static bool headers_match(struct routing *r, struct slice binding_args)
{
    struct amqp_table_iter it;
    struct amqp_value want, have, mode;
    struct slice name;
    bool any = false, with_x = false;

    (void)spend(r, binding_args.len / ARGUMENT_BYTES_A_STEP);
    if (amqp_table_find(binding_args, "x-match", &mode) && mode.type == 'S') {
        any = mode.bytes.len >= 3 && memcmp(mode.bytes.data, "any", 3) == 0;
        with_x = mode.bytes.len > 3;
    }
    amqp_table_iter_init(&it, binding_args);
    while (amqp_table_next(&it, &name, &want)) {
        bool hit;

        if (slice_eq(name, SLICE_LIT("x-match")) || (!with_x && starts_x(name)))
            continue;
        if (!spend(r, r->header_count))
            return false;
        hit =
            amqp_table_find_slice(r->headers, name, &have) && (want.type == 'V' || amqp_value_matches(&want, &have));
        if (hit && any)
            return true;
        if (!hit && !any)
            return false;
    }
    return !any;
}

bool amqp_headers_match(struct slice binding_args, struct slice headers)
{
    return headers_match(&(struct routing){.headers = headers, .steps_left = INT64_MAX}, binding_args);
}
