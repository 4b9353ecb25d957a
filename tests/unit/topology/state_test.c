#include <criterion/criterion.h>

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/object.h"
#include "cluster/topology/state.h"
#include "node_register.h"

static struct topo_state s;
static struct buf b;
static struct topo_result res;

static int apply(void)
{
    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &res), 0);
    buf_clear(&b);
    topo_retired_free(&s.retired);
    return res.err;
}

static void setup(void)
{
    topo_cmd_form(&b, (const uint8_t *)"0123456789abcdef", 32, 1, (const uint8_t *)"salt");
    cr_assert_eq(apply(), 0);
}

static void teardown(void)
{
    buf_fini(&b);
    topo_state_free(&s);
}

static uint64_t declare_queue(const char *name, bool durable, bool exclusive)
{
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str(name), .durable = durable, .exclusive = exclusive, .owner_node = 1, .owner_node_epoch = 1});
    cr_assert_eq(apply(), 0);
    return res.id;
}

static uint64_t exchange_id(const char *name)
{
    const struct topo_exchange *x = topo_exchange_find(&s.v, slice_str("/"), slice_str(name));

    return x == NULL ? 0 : x->id;
}

static bool count_binding(const struct topo_binding *x, void *arg)
{
    (void)x;
    ++*(unsigned *)arg;
    return true;
}

Test(state, a_formed_cluster_has_what_clients_expect, .init = setup, .fini = teardown)
{
    cr_assert_not_null(topo_vhost_find(&s.v, slice_str("/")));
    cr_assert_neq(exchange_id("amq.topic"), 0);
    cr_assert_neq(exchange_id(""), 0);
    cr_assert(topo_user_password_ok(topo_user_find(&s.v, slice_str("guest")), slice_str("guest")));
    cr_assert_not(topo_user_password_ok(topo_user_find(&s.v, slice_str("guest")), slice_str("guess")));
    cr_assert_null(topo_login(&s.v, slice_str("guest"), slice_str("guest"), true));
    cr_assert_str_eq(topo_login(&s.v, slice_str("guest"), slice_str(""), true), "the password is wrong");
    cr_assert_not_null(topo_login(&s.v, slice_str("guest"), slice_str("guest"), false), "from another machine");
    cr_assert_eq(topo_user_rights(topo_user_find(&s.v, slice_str("guest"))), TOPO_MONITORS, "anybody knows its password");
    topo_cmd_form(&b, (const uint8_t *)"0123456789abcdef", 32, 1, (const uint8_t *)"salt");
    cr_assert_eq(apply(), ERR_EXISTS);
}

Test(state, declaring_again_is_the_same_and_otherwise_a_mismatch, .init = setup, .fini = teardown)
{
    uint64_t id = declare_queue("q", true, false);

    cr_assert_eq(declare_queue("q", true, false), id);
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str("q"), .owner_node = 1, .owner_node_epoch = 1});
    cr_assert_eq(apply(), ERR_MISMATCH);
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("nowhere"), .name = slice_str("q"), .owner_node = 1, .owner_node_epoch = 1});
    cr_assert_eq(apply(), ERR_NOT_FOUND);
    topo_cmd_exchange_declare(&b, &(struct topo_exchange){.vhost = slice_str("/"), .name = slice_str("amq.topic"), .type = TOPO_FANOUT, .durable = true});
    cr_assert_eq(apply(), ERR_MISMATCH);
}

Test(state, deleting_a_queue_takes_its_bindings_and_auto_delete_exchanges, .init = setup, .fini = teardown)
{
    uint64_t q = declare_queue("q", true, false), x;
    unsigned n = 0;

    topo_cmd_exchange_declare(&b, &(struct topo_exchange){.vhost = slice_str("/"), .name = slice_str("x"), .type = TOPO_DIRECT, .durable = true, .auto_delete = true});
    cr_assert_eq(apply(), 0);
    x = res.id;
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = x, .kind = TOPO_TO_QUEUE, .destination_id = q, .routing_key = slice_str("k")});
    cr_assert_eq(apply(), 0);
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = x, .kind = TOPO_TO_QUEUE, .destination_id = q, .routing_key = slice_str("k")});
    cr_assert_eq(apply(), 0);
    topo_match_direct(&s.v, x, slice_str("k"), count_binding, &n);
    cr_assert_eq(n, 1, "binding twice is one binding");
    topo_cmd_queue_delete(&b, q);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(exchange_id("x"), 0);
    cr_assert_eq(s.v.bindings.count, 0);
    cr_assert_eq(s.v.bindings_by_destination.count, 0);
    cr_assert_eq(s.change_count, 1);
    cr_assert_eq(s.changes[0].id, q);
}

Test(state, an_exchange_in_use_is_kept_when_asked, .init = setup, .fini = teardown)
{
    uint64_t q = declare_queue("q", true, false), x;

    topo_cmd_exchange_declare(&b, &(struct topo_exchange){.vhost = slice_str("/"), .name = slice_str("x"), .type = TOPO_TOPIC, .durable = true});
    cr_assert_eq(apply(), 0);
    x = res.id;
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = x, .kind = TOPO_TO_QUEUE, .destination_id = q, .routing_key = slice_str("#")});
    cr_assert_eq(apply(), 0);
    topo_cmd_exchange_delete(&b, slice_str("/"), slice_str("x"), true);
    cr_assert_eq(apply(), ERR_IN_USE);
    topo_cmd_unbind(&b, &(struct topo_binding){.source_id = x, .kind = TOPO_TO_QUEUE, .destination_id = q, .routing_key = slice_str("#")});
    cr_assert_eq(apply(), 0);
    topo_cmd_exchange_delete(&b, slice_str("/"), slice_str("x"), true);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(exchange_id("x"), 0);
}

Test(state, a_node_alone_that_starts_again_drops_what_is_not_durable, .init = setup, .fini = teardown)
{
    const uint8_t *uuid = (const uint8_t *)"fedcba9876543210";
    uint64_t durable = declare_queue("durable", true, false);

    topo_cmd_node_register(&b, 0, uuid, slice_str("n"), true);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(res.id, 1);
    declare_queue("transient", false, false);
    declare_queue("exclusive", true, true);
    topo_cmd_node_register(&b, 1, uuid, slice_str("n"), true);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(topo_node_find(&s.v, 1)->epoch, 2);
    cr_assert_eq(s.v.queues.count, 1);
    cr_assert_not_null(topo_queue_by_id(&s.v, durable));
}

Test(state, deleting_a_vhost_takes_everything_in_it, .init = setup, .fini = teardown)
{
    uint64_t before = s.v.exchanges.count;

    topo_cmd_vhost_add(&b, slice_str("v"));
    cr_assert_eq(apply(), 0);
    topo_cmd_vhost_add(&b, slice_str("v"));
    cr_assert_eq(apply(), ERR_EXISTS);
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = slice_str("v"), .name = slice_str("q"), .durable = true});
    cr_assert_eq(apply(), 0);
    topo_cmd_permission_put(&b, &(struct topo_permission){.user = slice_str("guest"), .vhost = slice_str("v"), .configure = slice_str(".*"), .write = slice_str(""), .read = slice_str("")});
    cr_assert_eq(apply(), 0);
    topo_cmd_vhost_delete(&b, slice_str("v"));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(s.v.queues.count, 0);
    cr_assert_eq(s.v.exchanges.count, before);
    cr_assert_eq(s.v.exchanges_by_id.count, before);
    cr_assert_eq(s.v.permissions.count, 1);
    topo_cmd_vhost_delete(&b, slice_str("v"));
    cr_assert_eq(apply(), ERR_NOT_FOUND);
}

static const struct topo_topic topic = {.name = SLICE_LIT("t"), .uuid = "a topic's uuid", .partitions = 4, .replication_factor = 1};

Test(state, topics_grow_and_producer_ids_are_never_given_twice, .init = setup, .fini = teardown)
{
    topo_cmd_topic_create(&b, &topic);
    cr_assert_eq(apply(), 0);
    topo_cmd_topic_create(&b, &topic);
    cr_assert_eq(apply(), ERR_EXISTS);
    topo_cmd_topic_partitions(&b, slice_str("t"), 4);
    cr_assert_eq(apply(), ERR_INVALID);
    topo_cmd_topic_partitions(&b, slice_str("t"), 8);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(topo_topic_by_uuid(&s.v, topic.uuid)->partitions, 8);
    topo_cmd_allocate_producer_ids(&b, 1000);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(res.producer_id, 0);
    topo_cmd_allocate_producer_ids(&b, 1000);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(res.producer_id, 1000);
}

Test(state, a_snapshot_brings_back_the_same_bytes, .init = setup, .fini = teardown)
{
    struct topo_state copy = {0};
    struct buf one = {0}, two = {0};
    uint64_t q = declare_queue("q", true, false);

    topo_cmd_bind(&b, &(struct topo_binding){.source_id = exchange_id("amq.topic"), .kind = TOPO_TO_QUEUE, .destination_id = q, .routing_key = slice_str("a.*.#"), .args = slice_str("args")});
    cr_assert_eq(apply(), 0);
    topo_cmd_topic_create(&b, &topic);
    cr_assert_eq(apply(), 0);
    topo_cmd_config_put(&b, slice_str("kv.ack"), slice_str("quorum"));
    cr_assert_eq(apply(), 0);
    topo_cmd_node_register(&b, 0, (const uint8_t *)"fedcba9876543210", slice_str("n"), true);
    cr_assert_eq(apply(), 0);
    s.v.level = 3;
    topo_cmd_user_put(&b, &(struct topo_user){.name = slice_str("ada"), .confined = true});
    cr_assert_eq(apply(), 0);
    topo_state_encode(&s.v, &one);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&one)), 0);
    cr_assert(copy.v.had_confined && topo_user_find(&copy.v, slice_str("ada"))->confined);
    topo_state_encode(&copy.v, &two);
    cr_assert(slice_eq(buf_slice(&one), buf_slice(&two)));
    topo_state_free(&copy);
    for (size_t cut = 0; cut < one.len; cut += 7) {
        copy = (struct topo_state){0};
        cr_assert_lt(topo_state_decode(&copy, slice_of(one.data, cut)), 0, "a truncated snapshot is refused");
        topo_state_free(&copy);
    }
    buf_fini(&one);
    buf_fini(&two);
}

/* "x" has this SHA-256. */
#define HASH_OF_X "#2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"

Test(state, rules_of_redis_are_kept_beside_the_password, .init = setup, .fini = teardown)
{
    const struct slice ada = slice_str("ada"), none = SLICE_NONE;
    const struct slice rules = slice_str("on " HASH_OF_X " ~* &* +@all (~on +get)"), open = slice_str("on nopass ~* &* +@all");
    struct topo_user u = {.name = ada, .salt = "abc", .tags = slice_str("monitoring")};
    struct topo_state copy = {0};
    struct buf bytes = {0};

    topo_password_hash(u.salt, slice_str("first"), u.hash);
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    topo_cmd_user_rules(&b, ada, none, rules, true);
    cr_assert_eq(apply(), ERR_UNSUPPORTED, "other nodes could not read it");
    s.v.level = 3;
    topo_cmd_user_rules(&b, ada, none, rules, true);
    cr_assert_eq(apply(), 0);
    topo_cmd_user_rules(&b, ada, none, rules, true);
    cr_assert_eq(apply(), 0, "it is so already");
    topo_cmd_user_rules(&b, ada, none, open, true);
    cr_assert_eq(apply(), ERR_MISMATCH, "it was made from older ones");
    cr_assert_null(topo_login(&s.v, ada, slice_str("first"), false));
    cr_assert_null(topo_login(&s.v, ada, slice_str("x"), false));
    cr_assert_not_null(topo_login(&s.v, ada, slice_str("y"), false));
    topo_state_encode(&s.v, &bytes);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&bytes)), 0);
    cr_assert(slice_eq(topo_user_find(&copy.v, ada)->rules, rules));
    topo_state_free(&copy);
    buf_fini(&bytes);
    /* Other tags change nothing else, another password is the only one. */
    u.tags = none;
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    cr_assert(slice_eq(topo_user_find(&s.v, ada)->rules, rules));
    topo_password_hash(u.salt, slice_str("second"), u.hash);
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    cr_assert(slice_eq(topo_user_find(&s.v, ada)->rules, slice_str("on ~* &* +@all (~on +get)")));
    cr_assert_not_null(topo_login(&s.v, ada, slice_str("x"), false));
    topo_cmd_user_rules(&b, ada, topo_user_find(&s.v, ada)->rules, slice_str("off nopass ~* &* +@all"), false);
    cr_assert_eq(apply(), 0);
    cr_assert_not_null(topo_login(&s.v, ada, slice_str("second"), false), "disabled");
    topo_cmd_user_rules(&b, ada, topo_user_find(&s.v, ada)->rules, open, true);
    cr_assert_eq(apply(), 0);
    cr_assert_null(topo_login(&s.v, ada, slice_str("anything"), false));
    cr_assert_not(topo_user_password_ok(topo_user_find(&s.v, ada), slice_str("second")), "forgotten");
}

static void add_verifier(struct slice user, struct slice of)
{
    struct buf one = {0};

    topo_verifier_put(&one, &(struct topo_verifier){1, of, slice_str("keys")});
    topo_cmd_user_verifiers(&b, user, buf_slice(&one));
    buf_fini(&one);
    cr_assert_eq(apply(), 0);
}

static unsigned verifiers_of(const struct topo_state *state, struct slice user)
{
    struct reader r = reader_of(topo_user_find(&state->v, user)->verifiers);
    unsigned n = 0;

    for (struct topo_verifier v; topo_verifier_next(&r, &v);)
        n++;
    return n;
}

Test(state, a_verifier_lasts_while_its_password_does, .init = setup, .fini = teardown)
{
    const struct slice ada = slice_str("ada"), rules = slice_str("on " HASH_OF_X " +@all");
    struct topo_user u = {.name = ada, .salt = "abc"};
    struct topo_state copy = {0};
    struct buf bytes = {0};

    s.v.level = 3;
    topo_password_hash(u.salt, slice_str("first"), u.hash);
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    add_verifier(ada, slice_str(HASH_OF_X));
    cr_assert_eq(verifiers_of(&s, ada), 0, "it came late: the password was removed meanwhile");
    topo_cmd_user_rules(&b, ada, SLICE_NONE, rules, true);
    cr_assert_eq(apply(), 0);
    add_verifier(ada, slice_str(HASH_OF_X));
    add_verifier(ada, slice_str(HASH_OF_X));
    add_verifier(ada, slice_of(u.hash, sizeof(u.hash)));
    topo_state_encode(&s.v, &bytes);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&bytes)), 0);
    cr_assert_eq(verifiers_of(&copy, ada), 2);
    topo_state_free(&copy);
    buf_fini(&bytes);
    topo_cmd_user_rules(&b, ada, rules, rules, false);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(verifiers_of(&s, ada), 1);
    topo_cmd_user_credential(&b, ada, 2, slice_str("Kafka's"));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(verifiers_of(&s, ada), 1);
    cr_assert_not_null(topo_login(&s.v, ada, slice_str("x"), false));
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(verifiers_of(&s, ada), 0);
}

Test(state, a_foreign_hash_is_a_password_until_another_comes, .init = setup, .fini = teardown)
{
    const struct slice ada = slice_str("ada"), word = slice_str("age digest"), rules = slice_str("on +@all");
    const struct slice md5 = SLICE_LIT("\xf9\x6b\x69\x7d\x7c\xb7\x93\x8d\x52\x5a\x2f\x31\xaa\xf1\x61\xd0");
    struct topo_user u = {.name = ada, .foreign_hash = md5};
    struct topo_state copy = {0};
    struct buf bytes = {0};

    memcpy(u.salt, "mess", 4); /* RFC 1321, A.5: "message digest" */
    s.v.level = 3;
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), ERR_UNSUPPORTED);
    s.v.level = 4;
    topo_cmd_user_put(&b, &(struct topo_user){.name = ada, .foreign_hash = word});
    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &res), ERR_CORRUPT);
    buf_clear(&b);
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    topo_cmd_user_rules(&b, ada, SLICE_NONE, rules, true);
    cr_assert_eq(apply(), 0);
    topo_state_encode(&s.v, &bytes);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&bytes)), 0);
    cr_assert(topo_user_find(&copy.v, ada)->confined);
    cr_assert_null(topo_login(&copy.v, ada, word, false));
    cr_assert_not_null(topo_login(&copy.v, ada, md5, false));
    topo_state_free(&copy);
    buf_fini(&bytes);
    topo_cmd_user_rules(&b, ada, rules, rules, false);
    cr_assert_eq(apply(), 0);
    cr_assert_not_null(topo_login(&s.v, ada, word, false));
    topo_cmd_user_put(&b, &u);
    cr_assert_eq(apply(), 0);
    topo_cmd_user_credential(&b, ada, 2, slice_str("Kafka's"));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(topo_user_find(&s.v, ada)->foreign_hash.len, 0);
}

Test(state, truncated_and_unknown_commands_are_refused, .init = setup, .fini = teardown)
{
    struct buf whole = {0};

    topo_cmd_queue_declare(&whole, &(struct topo_queue){.vhost = slice_str("/"), .name = slice_str("q"), .durable = true});
    for (size_t cut = 0; cut < whole.len; cut++)
        cr_assert_eq(topo_state_apply(&s, slice_of(whole.data, cut), &res), ERR_CORRUPT);
    cr_assert_eq(topo_state_apply(&s, slice_of("\xfe", 1), &res), ERR_LEVEL);
    buf_fini(&whole);
}
