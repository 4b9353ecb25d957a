/* Hash and random exchange types, which route a message to one binding. Each scans all bindings once or
 * twice.
 *
 * x-consistent-hash uses weighted rendezvous hashing. Every binding draws an exponentially distributed time
 * from the message's hash, with its weight as the rate, and the earliest wins. A draw depends only on the
 * hash and the destination. All nodes therefore agree without shared state, shares are proportional to the
 * weights, and adding or removing a binding moves only the keys that it wins. */
#include "base/hash.h"
#include "base/rand.h"
#include "cluster/topology/match.h"
#include "protocols/amqp/exchanges/plugins.h"

struct choice {
    const struct topology *view;
    uint32_t node;
    uint64_t hash;
    uint64_t count; /* of bindings so far */
    bool local;     /* `best` is on this node */
    double earliest;
    const struct topo_binding *best;
    int64_t *steps_left;
    size_t binding_steps; /* the cost of `visit` */
    bool (*visit)(const struct topo_binding *b, void *choice);
};

static uint64_t random_below(uint64_t bound)
{
    static _Thread_local struct rand rng;
    static _Thread_local bool seeded;

    if (!seeded) {
        uint64_t seed;

        rand_secure(&seed, sizeof(seed));
        rand_seed(&rng, seed);
        seeded = true;
    }
    return rand_below(&rng, bound);
}

/* Nodes of all versions and machines must agree on it: a fixed key, and bytes in a fixed order. */
static uint64_t hash_of(struct slice bytes)
{
    return siphash13(bytes.data, bytes.len, 0, 0);
}

static uint64_t hash_of_number(uint64_t number, uint64_t key)
{
    uint8_t bytes[8];

    be64_put(bytes, number);
    return siphash13(bytes, sizeof(bytes), key, 0);
}

/* All messages without the header or property go to the same binding. */
static uint64_t hash_of_message(const struct topo_exchange *x, const struct amqp_routed *m, bool *ret_once)
{
    const struct amqp_properties *p = m->properties;
    struct amqp_value arg, v;

    *ret_once = true;
    if (amqp_table_find(x->args, "hash-header", &arg)) {
        amqp_table_find_slice(p->headers, arg.bytes, &v);
        if (v.type == 'f' || v.type == 'd')
            memcpy(&v.i, &v.f, sizeof(v.i));
        return v.bytes.len != 0 ? hash_of(v.bytes) : hash_of_number((uint64_t)v.i, 0);
    }
    if (amqp_table_find(x->args, "hash-property", &arg)) {
        if (slice_eq(arg.bytes, SLICE_LIT("timestamp")))
            return hash_of_number(p->timestamp, 0);
        return hash_of(slice_eq(arg.bytes, SLICE_LIT("message_id")) ? p->message_id : p->correlation_id);
    }
    *ret_once = false;
    return hash_of(m->routing_key);
}

/* -ln(draw / 2^64), to six places. The C library's logarithm differs from machine to machine. */
static double exponential(uint64_t draw)
{
    int halvings = __builtin_clzll(draw | 1);
    double rest = (double)((draw | 1) << halvings >> 11) / 0x1p53; /* in [0.5, 1) */
    double z = (1 - rest) / (1 + rest), zz = z * z;
    double series = 1 + zz * (1. / 3 + zz * (1. / 5 + zz * (1. / 7 + zz * (1. / 9))));

    return halvings * 0.6931471805599453 + 2 * z * series;
}

static bool draw_time(const struct topo_binding *b, void *arg)
{
    struct choice *c = arg;
    int64_t weight;
    double time;

    if (!amqp_binding_weight(b->routing_key, &weight) || weight <= 0)
        return true;
    time = exponential(hash_of_number(b->destination_id, c->hash)) / (double)weight;
    if (c->best == NULL || time < c->earliest) {
        c->best = b;
        c->earliest = time;
    }
    return true;
}

static bool count_one(const struct topo_binding *b, void *arg)
{
    (void)b;
    ((struct choice *)arg)->count++;
    return true;
}

static bool count_down(const struct topo_binding *b, void *arg)
{
    struct choice *c = arg;

    c->best = b;
    return c->count-- != 0;
}

/* Reservoir sampling: the n-th binding replaces the current choice with probability 1/n. */
static bool pick_random(const struct topo_binding *b, void *arg)
{
    struct choice *c = arg;

    if (random_below(++c->count) == 0)
        c->best = b;
    return true;
}

/* An exclusive queue serves only publishers on its node. Other queues are placed by name, not near their
 * consumers, so remote ones are the fallback when this node has none. */
static bool pick_local_random(const struct topo_binding *b, void *arg)
{
    struct choice *c = arg;
    const struct topo_queue *q = topo_queue_by_id(c->view, b->destination_id);
    const struct topo_partition *p = q == NULL ? NULL : topo_partition_at(c->view, q->partition);
    bool local;

    if (q == NULL)
        return true;
    local = q->exclusive ? q->owner_node == c->node : p == NULL || p->leader == c->node;
    if (!local && (q->exclusive || c->local))
        return true;
    if (local && !c->local)
        c->count = 0;
    c->local = local;
    return pick_random(b, c);
}

static bool charge_and_visit(const struct topo_binding *b, void *arg)
{
    struct choice *c = arg;

    *c->steps_left -= (int64_t)(c->binding_steps + b->routing_key.len);
    return *c->steps_left >= 0 && c->visit(b, c);
}

static void scan(struct choice *c, const struct topo_exchange *x,
                 bool (*visit)(const struct topo_binding *, void *), size_t binding_steps)
{
    c->visit = visit;
    c->binding_steps = binding_steps;
    topo_match_all(c->view, x->id, charge_and_visit, c);
}

const struct topo_binding *amqp_pick_binding(const struct topology *v, const struct topo_exchange *x,
                                             const struct amqp_routed *m, int64_t *steps_left, bool *ret_once)
{
    struct choice c = {.view = v, .node = m->node, .steps_left = steps_left};

    *ret_once = false;
    if (x->type == TOPO_CONSISTENT_HASH) {
        c.hash = hash_of_message(x, m, ret_once);
        scan(&c, x, draw_time, TOPO_LOOKUP_STEPS);
    } else if (x->type == TOPO_MODULUS_HASH) {
        scan(&c, x, count_one, TOPO_LOOKUP_STEPS / 2);
        c.count = c.count == 0 ? 0 : hash_of(m->routing_key) % c.count;
        scan(&c, x, count_down, TOPO_LOOKUP_STEPS / 2);
    } else {
        *ret_once = true;
        if (x->type == TOPO_RANDOM)
            scan(&c, x, pick_random, TOPO_LOOKUP_STEPS / 2);
        else
            scan(&c, x, pick_local_random, 2 * TOPO_LOOKUP_STEPS);
    }
    return c.best;
}
