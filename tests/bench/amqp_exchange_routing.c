/* bench-exchanges [bindings]: the processor time of finding a message's queues when its channel has
 * no route for it yet. One line of JSON a case. The time is to follow the queues that are found, not
 * the bindings: compare two runs. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "cluster/topology/state.h"
#include "log/effect.h"
#include "protocols/amqp/route.h"

enum { QUEUES = 1000, CHUNK = 100 };

/* Each writes the routing key and the table of the i-th binding, or of a message for it. */
typedef void describe_fn(unsigned i, bool binding, struct buf *key, struct buf *table);

static void literal(unsigned i, bool binding, struct buf *key, struct buf *table)
{
    (void)binding;
    (void)table;
    buf_printf(key, "region%u.shop%u.item%u.sold", i % 10, i / 10 % 100, i);
}

static void wildcards(unsigned i, bool binding, struct buf *key, struct buf *table)
{
    static const char *const before[] = {"*.*", "#", "#.#", "*.#.*", "#.*.#"};

    if (!binding)
        literal(i, binding, key, table);
    else
        buf_printf(key, "%s.item%u.%s", before[i % ARRAY_LEN(before)], i, i % 2 ? "#" : "*");
}

static void all_headers(unsigned i, bool binding, struct buf *key, struct buf *table)
{
    (void)key;
    amqp_table_put_str(table, "kind", SLICE_LIT("order"));
    amqp_table_put_i32(table, "shop", (int32_t)(i % 100));
    amqp_table_put_i32(table, "item", (int32_t)i);
    if (!binding)
        amqp_table_put_i32(table, "trace", (int32_t)i);
}

static void any_header(unsigned i, bool binding, struct buf *key, struct buf *table)
{
    (void)key;
    amqp_table_put_i32(table, "buyer", (int32_t)i);
    amqp_table_put_i32(table, "seller", (int32_t)i);
    if (binding)
        amqp_table_put_str(table, "x-match", SLICE_LIT("any"));
}

static void weight(unsigned i, bool binding, struct buf *key, struct buf *table)
{
    (void)table;
    buf_printf(key, "%u", binding ? 1 : i);
}

static const struct {
    const char *name;
    enum topo_exchange_type type;
    describe_fn *describe;
    unsigned bindings; /* 0: as many as were asked for */
} cases[] = {
    {"direct", TOPO_DIRECT, literal, 0},
    {"topic", TOPO_TOPIC, literal, 0},
    {"topic, # and *", TOPO_TOPIC, wildcards, 0},
    {"headers, all", TOPO_HEADERS, all_headers, 0},
    {"headers, any", TOPO_HEADERS, any_header, 0},
    {"fanout", TOPO_FANOUT, literal, QUEUES},
    {"x-consistent-hash", TOPO_CONSISTENT_HASH, weight, 100},
};

static double cpu_s(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static uint64_t apply(struct topo_state *s, struct buf *b)
{
    struct topo_result r;

    CHECK(topo_state_apply(s, buf_slice(b), &r) == 0 && r.err == 0);
    topo_retired_free(&s->retired);
    buf_fini(b);
    return r.id;
}

static void make(struct topo_state *s, size_t c, unsigned bindings)
{
    struct topo_exchange x = {.vhost = SLICE_LIT("/"), .name = SLICE_LIT("x"), .type = cases[c].type};
    struct buf b = {0}, key = {0}, table = {0};
    uint64_t queues[QUEUES];

    topo_cmd_form(&b, (const uint8_t *)"0123456789abcdef", 32, EFFECT_LEVEL_MAX, (const uint8_t *)"salt");
    apply(s, &b);
    topo_cmd_exchange_declare(&b, &x);
    x.id = apply(s, &b);
    for (unsigned i = 0; i < QUEUES; i++) {
        topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = x.vhost, .name = slice_of(&i, sizeof(i))});
        queues[i] = apply(s, &b);
    }
    for (unsigned i = 0; i < bindings; i++) {
        cases[c].describe(i, true, &key, &table);
        topo_cmd_bind(&b, &(struct topo_binding){x.id, TOPO_TO_QUEUE, queues[i % QUEUES], buf_slice(&key),
                                                 buf_slice(&table)});
        apply(s, &b);
        buf_fini(&key);
        buf_fini(&table);
    }
}

/* Routes CHUNK messages; returns the seconds that it took. */
static double route_some(const struct topology *v, size_t c, unsigned bindings, uint64_t *found)
{
    struct buf keys[CHUNK] = {0}, tables[CHUNK] = {0};
    static uint32_t chance = 1;
    double spent;

    for (unsigned i = 0; i < CHUNK; i++) {
        chance = chance * 1664525u + 1013904223u;
        cases[c].describe((chance >> 8) % bindings, false, &keys[i], &tables[i]);
    }
    spent = -cpu_s();
    for (unsigned i = 0; i < CHUNK; i++) {
        struct amqp_properties p = {.headers = buf_slice(&tables[i])};
        struct amqp_routed m = {.vhost = SLICE_LIT("/"),
                                .exchange = SLICE_LIT("x"),
                                .routing_key = buf_slice(&keys[i]),
                                .properties = &p};
        struct amqp_route *route;

        CHECK(amqp_route_message(v, &m, &route) == 0);
        *found += route->count;
        amqp_route_free(route);
    }
    spent += cpu_s();
    for (unsigned i = 0; i < CHUNK; i++) {
        buf_fini(&keys[i]);
        buf_fini(&tables[i]);
    }
    return spent;
}

int main(int argc, char **argv)
{
    unsigned asked = argc > 1 ? (unsigned)atoi(argv[1]) : 100000;

    CHECK(asked >= 1);
    for (size_t c = 0; c < ARRAY_LEN(cases); c++) {
        unsigned bindings = cases[c].bindings != 0 ? cases[c].bindings : asked;
        struct topo_state s = {0};
        double spent = 0, messages = 0;
        uint64_t found = 0;

        make(&s, c, bindings);
        for (; spent < 0.1; messages += CHUNK)
            spent += route_some(&s.v, c, bindings, &found);
        printf("{\"case\": \"%s\", \"bindings\": %u, \"queues\": %.1f, \"us\": %.2f}\n", cases[c].name,
               bindings, (double)found / messages, spent * 1e6 / messages);
        topo_state_free(&s);
    }
    return 0;
}
