/* Routing over a topology: the index of headers bindings against their definition. */
#include <criterion/criterion.h>

#include "base/rand.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/state.h"
#include "log/effect.h"
#include "protocols/amqp/route.h"

static struct topo_state state;
static struct buf command;
static const struct topo_exchange *exchange;
static uint64_t queue_id;

static int apply(uint64_t *ret_id)
{
    struct topo_result r;

    cr_assert_eq(topo_state_apply(&state, buf_slice(&command), &r), 0);
    buf_clear(&command);
    topo_free_orphans(&state, UINT64_MAX);
    topo_retired_free(&state.retired);
    *ret_id = r.id;
    return r.err;
}

static int declare(enum topo_exchange_type type, uint64_t *ret_id)
{
    topo_cmd_exchange_declare(
        &command, &(struct topo_exchange){.vhost = SLICE_LIT("/"), .name = SLICE_LIT("x"), .type = type});
    return apply(ret_id);
}

static void set_up(void)
{
    uint64_t id;

    topo_cmd_form(&command, (const uint8_t *)"0123456789abcdef", 32, EFFECT_LEVEL_MAX,
                  (const uint8_t *)"salt");
    cr_assert_eq(apply(&id), 0);
    topo_cmd_queue_declare(&command, &(struct topo_queue){.vhost = SLICE_LIT("/"), .name = SLICE_LIT("q")});
    cr_assert_eq(apply(&queue_id), 0);
}

static void tear_down(void)
{
    topo_state_free(&state);
    buf_fini(&command);
}

TestSuite(amqp_route, .init = set_up, .fini = tear_down);

static void declare_headers(void)
{
    uint64_t id;

    cr_assert_eq(declare(TOPO_HEADERS, &id), 0);
    exchange = topo_exchange_by_id(&state.v, id);
}

static void delete_exchange(void)
{
    topo_cmd_exchange_delete(&command, SLICE_LIT("/"), SLICE_LIT("x"), false);
    cr_assert_eq(apply(&(uint64_t){0}), 0);
}

static void bind_with(struct buf *args, bool add)
{
    (add ? topo_cmd_bind : topo_cmd_unbind)(&command, &(struct topo_binding){.source_id = exchange->id,
                                                                             .destination_id = queue_id,
                                                                             .args = buf_slice(args)});
    cr_assert_eq(apply(&(uint64_t){0}), 0);
}

/* Every type of value, many of them equal to each other. */
static void put_some_headers(struct buf *out, struct rand *r, uint64_t most)
{
    static const char *const names[] = {"a", "b", "c", "x-d"};
#define V(text)                                                                                              \
    {                                                                                                        \
        (const uint8_t *)(text), sizeof(text) - 1                                                            \
    }
    static const struct slice values[] = {V("b\xff"),
                                          V("s\xff\xff"),
                                          V("I\xff\xff\xff\xff"),
                                          V("L\xff\xff\xff\xff\xff\xff\xff\xff"),
                                          V("f\xbf\x80\0\0"),
                                          V("B\1"),
                                          V("u\0\1"),
                                          V("i\0\0\0\1"),
                                          V("l\0\0\0\0\0\0\0\1"),
                                          V("T\0\0\0\0\0\0\0\1"),
                                          V("d\x3f\xf0\0\0\0\0\0\0"),
                                          V("d\x3f\xf8\0\0\0\0\0\0"),
                                          V("f\x3f\xc0\0\0"),
                                          V("t\1"),
                                          V("t\2"),
                                          V("S\0\0\0\1v"),
                                          V("x\0\0\0\1v"),
                                          V("A\0\0\0\1V"),
                                          V("F\0\0\0\0"),
                                          V("D\1\0\0\0\1"),
                                          V("V")};

    for (uint64_t n = rand_below(r, most + 1); n > 0; n--) {
        buf_put_lslice(out, slice_str(names[rand_below(r, ARRAY_LEN(names))]));
        buf_put_slice(out, values[rand_below(r, ARRAY_LEN(values))]);
    }
}

struct tally {
    struct slice headers;
    uint64_t looked_at, matches;
    const struct topo_binding *matched[1000];
};

static bool count(const struct topo_binding *b, void *arg)
{
    struct tally *t = arg;

    t->looked_at++;
    if (!amqp_headers_match(b->args, t->headers))
        return true;
    for (uint64_t i = 0; i < t->matches; i++) {
        if (t->matched[i] == b)
            return true;
    }
    t->matched[t->matches++] = b;
    return true;
}

Test(amqp_route, the_index_of_headers_misses_no_binding)
{
    static const char *const modes[] = {"all", "any", "all-with-x", "any-with-x"};
    struct buf table = {0}, snapshot = {0};
    struct topo_state copy = {0};
    struct rand r;

    rand_seed(&r, 1);
    declare_headers();
    for (unsigned i = 0; i < 500; i++) {
        buf_clear(&table);
        put_some_headers(&table, &r, 3);
        if (i % 5 < ARRAY_LEN(modes))
            amqp_table_put_str(&table, "x-match", slice_str(modes[i % 5]));
        bind_with(&table, true);
        if (i % 7 == 0)
            bind_with(&table, false);
    }
    topo_state_encode(&state.v, &snapshot);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&snapshot)), 0);
    for (unsigned i = 0; i < 400; i++) {
        struct tally all = {0}, indexed = {0};

        buf_clear(&table);
        put_some_headers(&table, &r, 5);
        all.headers = indexed.headers = buf_slice(&table);
        topo_match_all(&state.v, exchange->id, count, &all);
        topo_match_headers(i % 2 ? &state.v : &copy.v, exchange, all.headers, count, &indexed);
        cr_assert_eq(indexed.matches, all.matches, "message %u", i);
    }
    delete_exchange();
    cr_assert_eq(state.v.bindings_by_terms.count, 0);
    topo_state_free(&copy);
    buf_fini(&table);
    buf_fini(&snapshot);
}

Test(amqp_route, a_message_looks_only_at_the_bindings_of_its_headers)
{
    struct buf table = {0};
    struct tally t = {0};

    declare_headers();
    for (int i = 0; i < 1000; i++) {
        buf_clear(&table);
        amqp_table_put_str(&table, "kind", SLICE_LIT("order"));
        amqp_table_put_i32(&table, "customer", i);
        bind_with(&table, true);
    }
    t.headers = buf_slice(&table);
    topo_match_headers(&state.v, exchange, t.headers, count, &t);
    cr_assert(t.looked_at == 1 && t.matches == 1);
    buf_fini(&table);
}

Test(amqp_route, a_history_comes_and_goes_with_its_exchange_from_level_3_on)
{
    uint64_t id;

    state.v.level = 2;
    cr_assert_eq(declare(TOPO_RECENT_HISTORY, &id), ERR_UNSUPPORTED);
    state.v.level = 3;
    cr_assert_eq(declare(TOPO_RECENT_HISTORY, &id), 0);
    cr_assert(topo_queue_is_hidden(topo_history_of(&state.v, topo_exchange_by_id(&state.v, id))));
    delete_exchange();
    cr_assert(state.v.queues.count == 1 && state.v.queues_by_id.count == 1);
}

Test(amqp_route, a_snapshot_keeps_the_firehose)
{
    struct topo_state copy = {0};

    topo_cmd_vhost_trace(&command, SLICE_LIT("/"), true);
    cr_assert_eq(apply(&(uint64_t){0}), 0);
    topo_state_encode(&state.v, &command);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&command)), 0);
    cr_assert(topo_is_traced(&copy.v, SLICE_LIT("/")));
    topo_state_free(&copy);
}
