/* What cannot be read must never be committed, and where it was, nobody may stop for it: a log is
 * read by every node at every start. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/raft/raft_log.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/hold_epoch.h"
#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/settings_change.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/state.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/tiered_topics.h"
#include "cluster/topology/topic_move.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"
#include "node_register.h"

static const uint8_t uuid[16] = "0123456789abcde";

static void encode_library(struct buf *b, struct slice s)
{
    struct buf functions = {0}, edits = {0};

    topo_function_put(&functions, &(struct topo_function){s, s, 1});
    topo_library_edit_put(&edits, LIBRARY_ADD, &(struct topo_library){s, s, buf_slice(&functions), 0});
    topo_cmd_libraries_change(b, &(struct topology){0}, buf_slice(&edits));
    buf_fini(&functions);
    buf_fini(&edits);
}

/* One of each kind; the case of a new one belongs here. */
static void encode(enum topo_command kind, struct buf *b)
{
    const struct slice s = SLICE_LIT("name"), slash = SLICE_LIT("/");
    struct topo_node n = {.level = 3, .name = s, .rack = s};
    struct topo_replica_set set = {.count = 2, .nodes = {1, 2}};
    struct topo_partition_change change = {.version = 1, .leader = 1, .replicas = set, .insync = set};
    struct topo_insync_request insync = {.node = 1, .node_epoch = 1, .insync = set};
    struct topo_user user = {.name = s, .hash = {1}, .tags = s};
    struct topo_topic topic = {.name = s, .partitions = 4, .replication_factor = 1};

    memcpy(n.uuid, uuid, 16);
    memcpy(topic.uuid, uuid, 16);
    memcpy(user.salt, uuid, 4);
    /* clang-format off */
    switch (kind) {
    case TOPO_CMD_FORM: topo_cmd_form(b, uuid, 2, 1, uuid); break;
    case TOPO_CMD_NODE_REGISTER: topo_cmd_node_register(b, 0, uuid, s, true); break;
    case TOPO_CMD_NODE_ENTER: topo_cmd_node_enter(b, &n, false); break;
    case TOPO_CMD_NODE_STATE: topo_cmd_node_state(b, 1, 1, TOPO_NODE_FENCED, 0); break;
    case TOPO_CMD_NODE_REMOVE: topo_cmd_node_remove(b, 1); break;
    case TOPO_CMD_CLUSTER_SETTINGS: topo_cmd_cluster_settings(b, 3, 2); break;
    case TOPO_CMD_NODE_ENDPOINTS: topo_cmd_node_endpoints(b, 1, 1, n.endpoints); break;
    case TOPO_CMD_NODE_DRAIN: topo_cmd_node_drain(b, 1, TOPO_DRAIN_NONE); break;
    case TOPO_CMD_NODE_TLS_ENDPOINTS: topo_cmd_node_tls_endpoints(b, 1, 1, n.endpoints); break;
    case TOPO_CMD_VHOST_ADD: topo_cmd_vhost_add(b, s); break;
    case TOPO_CMD_VHOST_TRACE: topo_cmd_vhost_trace(b, slash, true); break;
    case TOPO_CMD_VHOST_DELETE: topo_cmd_vhost_delete(b, slash); break;
    case TOPO_CMD_USER_PUT: topo_cmd_user_put(b, &user); break;
    case TOPO_CMD_USER_PUT_CONFINED: topo_cmd_user_put(b, &(struct topo_user){.name = s, .confined = true}); break;
    case TOPO_CMD_USER_PUT_FOREIGN: topo_cmd_user_put(b, &(struct topo_user){.name = s, .foreign_hash = slice_of(uuid, 16)}); break;
    case TOPO_CMD_USER_DELETE: topo_cmd_user_delete(b, SLICE_LIT("guest")); break;
    case TOPO_CMD_USER_RULES: topo_cmd_user_rules(b, SLICE_LIT("guest"), SLICE_NONE, SLICE_LIT("on ~* &* +@all"), true); break;
    case TOPO_CMD_USER_VERIFIERS: topo_cmd_user_verifiers(b, SLICE_LIT("guest"), SLICE_LIT("\1\1a\1b")); break;
    case TOPO_CMD_USER_CREDENTIAL: topo_cmd_user_credential(b, s, 1, s); break;
    case TOPO_CMD_PERMISSION_PUT: topo_cmd_permission_put(b, &(struct topo_permission){.user = s, .vhost = slash, .configure = s, .write = s, .read = s}); break;
    case TOPO_CMD_PERMISSION_DELETE:
        topo_cmd_permission_delete(b, SLICE_LIT("guest"), slash);
        break;
    case TOPO_CMD_RULES_CHANGE:
        topo_cmd_rules_change(b, true, &(struct topo_rule){.user = s, .name = s, .vhost = slash, .exchange = s, .host = RULE_ANY, .kind = RULE_ROUTING_KEY, .form = RULE_PREFIX, .operations = MAY_READ, .deny = true});
        break;
    case TOPO_CMD_PARAMETER_PUT: topo_cmd_parameter_put(b, &(struct topo_parameter){.component = s, .scope = slash, .name = s, .value = SLICE_LIT("1")}); break;
    case TOPO_CMD_PARAMETER_DELETE: topo_cmd_parameter_delete(b, s, slash, s); break;
    case TOPO_CMD_EXCHANGE_DECLARE:
        topo_cmd_exchange_declare(b, &(struct topo_exchange){.vhost = slash, .name = s, .type = TOPO_TOPIC, .durable = true, .internal = true, .args = s});
        break;
    case TOPO_CMD_EXCHANGE_DELETE:
        topo_cmd_exchange_delete(b, slash, SLICE_LIT("amq.topic"), true);
        break;
    case TOPO_CMD_QUEUE_DECLARE:
        topo_cmd_queue_declare(b, &(struct topo_queue){.vhost = slash, .name = s, .durable = true, .auto_delete = true, .owner_node = 7, .owner_node_epoch = 9, .args = s});
        break;
    case TOPO_CMD_STREAM_DECLARE:
        topo_cmd_stream_declare(b, &(struct topo_queue){.vhost = slash, .name = s, .args = s, .owns_topic = true}, &topic);
        break;
    case TOPO_CMD_QUEUE_DELETE: topo_cmd_queue_delete(b, 1); break;
    case TOPO_CMD_QUEUES_DELETE: topo_cmd_queues_delete(b, SLICE_LIT("1234567812345678")); break;
    case TOPO_CMD_BIND: topo_cmd_bind(b, &(struct topo_binding){.source_id = 1, .kind = TOPO_TO_QUEUE, .destination_id = 2, .routing_key = s, .args = s}); break;
    case TOPO_CMD_UNBIND: topo_cmd_unbind(b, &(struct topo_binding){.source_id = 1, .kind = TOPO_TO_QUEUE, .destination_id = 2, .routing_key = s, .args = s}); break;
    case TOPO_CMD_TOPIC_CREATE: topo_cmd_topic_create(b, &topic); break;
    case TOPO_CMD_TOPIC_ADOPT: topo_cmd_topic_adopt(b, &topic, SLICE_NONE); break;
    case TOPO_CMD_TOPIC_DELETE: topo_cmd_topic_delete(b, s); break;
    case TOPO_CMD_TOPIC_PARTITIONS: topo_cmd_topic_partitions(b, s, 8); break;
    case TOPO_CMD_TOPIC_CONFIGS_EDIT: topo_cmd_topic_configs_edit(b, s, SLICE_NONE, SLICE_NONE); break;
    case TOPO_CMD_TOPIC_CONFIGS: topo_cmd_topic_configs(b, s, SLICE_NONE); break;
    case TOPO_CMD_ALLOCATE_PRODUCER_IDS: topo_cmd_allocate_producer_ids(b, 1000); break;
    case TOPO_CMD_CONFIG_PUT: topo_cmd_config_put(b, s, s); break;
    case TOPO_CMD_CONFIG_EDIT: topo_cmd_config_edit(b, s, SLICE_NONE, SLICE_NONE); break;
    case TOPO_CMD_SETTINGS_CHANGE: topo_cmd_settings_change(b, SLICE_LIT("\x05\x28\x01" "a\x01" "1\x05\x28\x01" "b\x01" "2")); break;
    case TOPO_CMD_GUARD:
        topo_cmd_guard(b, &(struct topology){.level = 6, .min_insync = 2}, TOPO_OF_MIN_INSYNC, SLICE_NONE);
        topo_cmd_cluster_settings(b, 3, 2);
        break;
    case TOPO_CMD_LIBRARIES_CHANGE: encode_library(b, s); break;
    case TOPO_CMD_CONFIG_DELETE: topo_cmd_config_delete(b, s); break;
    case TOPO_CMD_PARTITIONS_PLACE:
        topo_cmd_partitions_place(b, (struct topo_replica_set[]){set, set}, 2);
        break;
    case TOPO_CMD_PARTITION_CHANGE: topo_cmd_partition_change(b, 1, &change, 1); break;
    case TOPO_CMD_PARTITION_INSYNC: topo_cmd_partition_insync(b, &insync); break;
    case TOPO_CMD_PARTITIONS_ADD: topo_cmd_partitions_add(b, 2, &change.replicas, 1); break;
    case TOPO_CMD_PARTITIONS_RAISE: topo_cmd_partitions_raise(b, 9); break;
    case TOPO_CMD_SPLIT_STEP: topo_cmd_split_step(b, &(struct topo_split_step){SPLIT_SWITCH, 1, 2, 3, 4}); break;
    case TOPO_CMD_TOPIC_MOVE:
        topo_cmd_topic_move(b, &(struct topic_move_step){MOVE_SWITCH, 0, 1, 1, 1, &(struct topic_move_entry){1, 0, set}, 1});
        break;
    case TOPO_CMD_LINK_UPDATE: topo_cmd_link_update(b, &(struct cluster_link){.name = "dr", .role = LINK_STANDBY}, s); break;
    case TOPO_CMD_UPGRADE: topo_cmd_upgrade(b, 15); break;
    case TOPO_CMD_PARTITION_DAMAGED: topo_cmd_partition_damaged(b, 1, 1, 0); break;
    }
    /* clang-format on */
}

static const enum topo_command kinds[] = {
#define X(name, number, since, function) TOPO_CMD_##name,
#include "cluster/topology/commands.def"
#undef X
};

static void apply(struct topo_state *s, enum topo_command kind)
{
    struct topo_result answer;
    struct buf b = {0};

    encode(kind, &b);
    cr_assert_eq(topo_state_apply(s, buf_slice(&b), &answer), 0);
    buf_fini(&b);
}

/* A formed cluster without a placement, so that every command would have something to do. */
static void form(struct topo_state *s)
{
    apply(s, TOPO_CMD_FORM);
    apply(s, TOPO_CMD_NODE_ENTER);
    s->v.level = FEATURE_LEVEL_MIN; /* the node of the examples stays at 3, so that their sums do */
    apply(s, TOPO_CMD_CONFIG_PUT);
    apply(s, TOPO_CMD_TOPIC_CREATE);
}

static void encode_but_index(const struct topo_state *s, struct buf *out)
{
    struct topology v = s->v;

    v.index = 0;
    topo_state_encode(&v, out);
}

Test(command, a_short_one_is_known_beforehand_and_changes_nothing)
{
    struct topo_state s = {0};
    struct topo_result answer;
    struct buf before = {0}, after = {0}, b = {0};

    form(&s);
    s.v.level = EFFECT_LEVEL_MAX;
    apply(&s, TOPO_CMD_CONFIG_PUT); /* runs the level's migration */
    encode_but_index(&s, &before);
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        buf_clear(&b);
        encode(kinds[i], &b);
        cr_assert_gt(b.len, 1, "%s is not among those tried here", topo_command_name(kinds[i]));
        cr_assert_eq(topo_command_check(buf_slice(&b)), 0, "%s", topo_command_name(kinds[i]));
        for (size_t cut = 0; cut < b.len; cut++) {
            struct slice part = slice_of(b.data, cut);

            cr_assert_eq(topo_command_check(part), ERR_MALFORMED, "%s cut at %zu",
                         topo_command_name(kinds[i]), cut);
            cr_assert_eq(topo_state_apply(&s, part, &answer), ERR_CORRUPT, "%s cut at %zu",
                         topo_command_name(kinds[i]), cut);
        }
    }
    encode_but_index(&s, &after);
    cr_assert(slice_eq(buf_slice(&before), buf_slice(&after)));
    cr_assert_eq(topo_command_check(slice_of("\xfe", 1)), ERR_LEVEL);
    buf_fini(&before);
    buf_fini(&after);
    buf_fini(&b);
    topo_state_free(&s);
}

/* Released builds wrote them into logs and snapshots, which every later build reads. A row is never changed;
 * a new command gets one. */
static const struct {
    enum topo_command kind;
    uint32_t sum;
} written[] = {
    {TOPO_CMD_FORM, 0xceec45e4},
    {TOPO_CMD_NODE_REGISTER, 0xf571dccb},
    {TOPO_CMD_NODE_ENTER, 0x64c5b140},
    {TOPO_CMD_NODE_STATE, 0xddac03b4},
    {TOPO_CMD_NODE_REMOVE, 0x6f4d242a},
    {TOPO_CMD_CLUSTER_SETTINGS, 0x21b3b0f2},
    {TOPO_CMD_NODE_ENDPOINTS, 0xdfd62286},
    {TOPO_CMD_NODE_DRAIN, 0x248efce2},
    {TOPO_CMD_NODE_TLS_ENDPOINTS, 0x7a171b8c},
    {TOPO_CMD_VHOST_ADD, 0xd59031c6},
    {TOPO_CMD_VHOST_DELETE, 0xdf177741},
    {TOPO_CMD_VHOST_TRACE, 0xc57d5d9f},
    {TOPO_CMD_USER_PUT, 0x60c78b09},
    {TOPO_CMD_USER_PUT_CONFINED, 0xa7ed4d48},
    {TOPO_CMD_USER_PUT_FOREIGN, 0x82857e2c},
    {TOPO_CMD_USER_DELETE, 0xf238604b},
    {TOPO_CMD_USER_RULES, 0xf86e73cc},
    {TOPO_CMD_USER_VERIFIERS, 0x902f8c21},
    {TOPO_CMD_USER_CREDENTIAL, 0x7d34e9b6},
    {TOPO_CMD_PERMISSION_PUT, 0xfaec3a93},
    {TOPO_CMD_PERMISSION_DELETE, 0x46de4b41},
    {TOPO_CMD_RULES_CHANGE, 0x89bbd2be},
    {TOPO_CMD_PARAMETER_PUT, 0x74206963},
    {TOPO_CMD_PARAMETER_DELETE, 0xf2bfa6fe},
    {TOPO_CMD_EXCHANGE_DECLARE, 0xb908e941},
    {TOPO_CMD_EXCHANGE_DELETE, 0x49383eaa},
    {TOPO_CMD_QUEUE_DECLARE, 0x42886600},
    {TOPO_CMD_STREAM_DECLARE, 0x865ada89},
    {TOPO_CMD_QUEUE_DELETE, 0xfbe5b665},
    {TOPO_CMD_QUEUES_DELETE, 0xb72a731d},
    {TOPO_CMD_BIND, 0x0a1992f0},
    {TOPO_CMD_UNBIND, 0xa80c19c4},
    {TOPO_CMD_TOPIC_CREATE, 0xdcd30c7b},
    {TOPO_CMD_TOPIC_ADOPT, 0xb5393581},
    {TOPO_CMD_TOPIC_DELETE, 0x48595d96},
    {TOPO_CMD_TOPIC_PARTITIONS, 0x2263cdf1},
    {TOPO_CMD_TOPIC_CONFIGS, 0x7cf709fa},
    {TOPO_CMD_TOPIC_CONFIGS_EDIT, 0x58f5195b},
    {TOPO_CMD_ALLOCATE_PRODUCER_IDS, 0x73f64476},
    {TOPO_CMD_CONFIG_PUT, 0x5b408f0e},
    {TOPO_CMD_LIBRARIES_CHANGE, 0xacdbbd27},
    {TOPO_CMD_CONFIG_DELETE, 0x64d8ec91},
    {TOPO_CMD_CONFIG_EDIT, 0x53f260a6},
    {TOPO_CMD_GUARD, 0x68e5d48c},
    {TOPO_CMD_SETTINGS_CHANGE, 0x68100b0a},
    {TOPO_CMD_PARTITIONS_PLACE, 0xfbde66c2},
    {TOPO_CMD_PARTITION_CHANGE, 0xa9e330ef},
    {TOPO_CMD_PARTITION_INSYNC, 0x8ee773b0},
    {TOPO_CMD_PARTITION_DAMAGED, 0xc669e04c},
    {TOPO_CMD_PARTITIONS_ADD, 0xa3ecc4ec},
    {TOPO_CMD_PARTITIONS_RAISE, 0x013c7739},
    {TOPO_CMD_SPLIT_STEP, 0x00f2f2e6},
    {TOPO_CMD_TOPIC_MOVE, 0x0fe389f2},
    {TOPO_CMD_LINK_UPDATE, 0xc52d511e},
    {TOPO_CMD_UPGRADE, 0x7dddffaa},
};
static const uint32_t snapshots[EFFECT_LEVEL_MAX + 1] = {[14] = 0xec4d9d38, [15] = 0x1b8e954b}; /* by level */

static uint32_t sum_of_snapshot(struct topo_state *s, uint32_t level)
{
    struct topology v = s->v;
    struct buf b = {0};
    uint32_t sum;

    v.level = level;
    topo_state_encode(&v, &b);
    sum = crc32c(0, b.data, b.len);
    buf_fini(&b);
    return sum;
}

Test(command, what_is_written_stays_as_it_is)
{
    struct topo_state s = {0};
    struct buf b = {0};

    cr_assert_eq(ARRAY_LEN(written), ARRAY_LEN(kinds), "a row is missing");
    for (size_t i = 0; i < ARRAY_LEN(written); i++) {
        buf_clear(&b);
        encode(written[i].kind, &b);
        cr_expect_eq(crc32c(0, b.data, b.len), written[i].sum, "%s is 0x%08x",
                     topo_command_name(written[i].kind), crc32c(0, b.data, b.len));
    }
    form(&s);
    apply(&s, TOPO_CMD_NODE_REGISTER);
    apply(&s, TOPO_CMD_PARTITIONS_PLACE);
    cr_assert_not_null(s.v.partitions);
    apply(&s, TOPO_CMD_USER_PUT);
    apply(&s, TOPO_CMD_PERMISSION_PUT);
    apply(&s, TOPO_CMD_EXCHANGE_DECLARE);
    s.v.level = 2; /* a queue that is declared later is in no snapshot of the lower levels */
    apply(&s, TOPO_CMD_QUEUE_DECLARE);
    s.v.level = 3;
    apply(&s, TOPO_CMD_NODE_ENTER); /* the same one again: an epoch later */
    buf_clear(&b);
    topo_cmd_bind(&b, &(struct topo_binding){.source_id = 2,
                                             .kind = TOPO_TO_QUEUE,
                                             .destination_id =
                                                 topo_queue_find(&s.v, SLICE_LIT("/"), SLICE_LIT("name"))->id,
                                             .routing_key = SLICE_LIT("key"),
                                             .args = SLICE_LIT("args")});
    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &(struct topo_result){0}), 0);
    s.v.level = 4;
    apply(&s, TOPO_CMD_USER_PUT_FOREIGN);
    for (uint32_t level = FEATURE_LEVEL_MIN; level <= EFFECT_LEVEL_MAX; level++) {
        cr_expect_eq(sum_of_snapshot(&s, level), snapshots[level], "of level %u: 0x%08x", level,
                     sum_of_snapshot(&s, level));
    }
    buf_fini(&b);
    topo_state_free(&s);
}

/* ---- guards ---- */

/* Of a command with something to do, behind a guard that was made before `between` was applied. */
static int guarded_answer(enum topo_subject subject, struct slice key, enum topo_command between)
{
    struct topo_state s = {0};
    struct topo_result answer;
    struct buf b = {0};

    form(&s);
    apply(&s, TOPO_CMD_NODE_REGISTER);
    topo_cmd_guard(&b, &s.v, subject, key);
    topo_cmd_vhost_add(&b, SLICE_LIT("guarded"));
    apply(&s, between);
    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &answer), 0);
    cr_assert_eq(topo_vhost_find(&s.v, SLICE_LIT("guarded")) != NULL, answer.err == 0);
    buf_fini(&b);
    topo_state_free(&s);
    return answer.err;
}

Test(command, a_guard_refuses_when_its_subject_has_changed_and_only_then)
{
    struct buf parameter = {0}, permission = {0};

    parameter_key(&parameter, SLICE_LIT("name"), SLICE_LIT("/"), SLICE_LIT("name"));
    topo_key_permission(&permission, SLICE_LIT("guest"), SLICE_LIT("/"));
    const struct {
        enum topo_subject subject;
        enum topo_command change;
        struct slice key;
    } cases[] = {
        {TOPO_OF_SETTING, TOPO_CMD_CONFIG_DELETE, SLICE_LIT("name")},
        {TOPO_OF_PARAMETER, TOPO_CMD_PARAMETER_PUT, buf_slice(&parameter)},
        {TOPO_OF_USER, TOPO_CMD_USER_DELETE, SLICE_LIT("guest")},
        {TOPO_OF_PERMISSION, TOPO_CMD_PERMISSION_DELETE, buf_slice(&permission)},
        {TOPO_OF_FACTOR, TOPO_CMD_CLUSTER_SETTINGS, SLICE_NONE},
        {TOPO_OF_MIN_INSYNC, TOPO_CMD_CLUSTER_SETTINGS, SLICE_NONE},
        {TOPO_OF_LEADERSHIP, TOPO_CMD_PARTITIONS_PLACE, SLICE_LIT("\0\0\0\1")},
        {TOPO_OF_TOPIC, TOPO_CMD_TOPIC_DELETE, SLICE_LIT("name")},
        {TOPO_OF_SETTINGS, TOPO_CMD_CONFIG_DELETE, SLICE_LIT("na")},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        cr_expect_eq(guarded_answer(cases[i].subject, cases[i].key, cases[i].change), ERR_MISMATCH, "%zu", i);
        cr_expect_eq(guarded_answer(cases[i].subject, cases[i].key, TOPO_CMD_VHOST_TRACE), 0, "%zu", i);
    }
    buf_fini(&parameter);
    buf_fini(&permission);
}

static int answer_to(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(s, buf_slice(command), &answer), 0);
    buf_fini(command);
    return answer.err;
}

Test(command, a_hold_epoch_ends_when_a_node_leaves_or_returns)
{
    static const enum topo_node_state states[] = {TOPO_NODE_FENCED, TOPO_NODE_ACTIVE};
    struct topo_state s = {0};
    struct buf b = {0};

    form(&s);
    apply(&s, TOPO_CMD_NODE_REGISTER);
    s.v.level = CLOSED_QUEUES_LEVEL;
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        uint32_t before = topo_hold_epoch(&s.v);

        topo_cmd_node_state(&b, 1, topo_node_find(&s.v, 1)->epoch, states[i], 0);
        cr_assert_eq(answer_to(&s, &b), 0);
        for (uint32_t epoch = before; epoch <= before + 1; epoch++) {
            topo_cmd_guard_holds(&b, 0, 0, epoch);
            topo_cmd_vhost_add(&b, SLICE_LIT("guarded"));
            cr_assert_eq(answer_to(&s, &b) == ERR_MISMATCH, epoch == before);
        }
    }
    cr_assert_eq(topo_hold_epoch(&s.v), 3);
    topo_state_free(&s);
}

/* Guards in the Raft log hold it. */
Test(command, the_digest_of_a_setting_stays_as_it_is)
{
    cr_assert_eq(topo_setting_digest(SLICE_LIT("name"), SLICE_LIT("value")), 0x52a1ec647c53cb11ull);
}

/* ---- a chain of exchanges ---- */

static uint64_t must(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;

    if (topo_state_apply(s, buf_slice(command), &answer) != 0 || answer.err != 0)
        cr_assert_fail("%s is refused", topo_command_name(command->data[0]));
    buf_fini(command);
    topo_retired_free(&s->retired);
    return answer.id;
}

static void *delete_first_queue(void *arg)
{
    struct topo_state *s = arg;
    struct buf b = {0};

    topo_cmd_queue_delete(&b, topo_queue_from(&s->v, 0)->id);
    (void)must(s, &b);
    return NULL;
}

/* A smaller stack stands for a longer chain. */
Test(command, auto_delete_exchanges_go_with_their_queue_however_long_their_chain_is)
{
    struct topo_binding link = {.kind = TOPO_TO_QUEUE};
    struct topo_exchange x = {.vhost = SLICE_LIT("/"), .auto_delete = true};
    struct topo_state s = {0};
    struct buf b = {0};
    pthread_attr_t small;
    pthread_t thread;
    size_t before;

    form(&s);
    before = s.v.exchanges.count;
    encode(TOPO_CMD_QUEUE_DECLARE, &b);
    link.destination_id = must(&s, &b);
    for (uint32_t i = 0; i < 5000; i++) {
        x.name = slice_of(&i, sizeof(i));
        topo_cmd_exchange_declare(&b, &x);
        link.source_id = must(&s, &b);
        topo_cmd_bind(&b, &link);
        (void)must(&s, &b);
        link = (struct topo_binding){.kind = TOPO_TO_EXCHANGE, .destination_id = link.source_id};
    }
    cr_assert(pthread_attr_init(&small) == 0 && pthread_attr_setstacksize(&small, 256 << 10) == 0);
    cr_assert(pthread_create(&thread, &small, delete_first_queue, &s) == 0 &&
              pthread_join(thread, NULL) == 0);
    (void)pthread_attr_destroy(&small);
    cr_assert(s.v.exchanges.count == before && s.v.bindings.count == 0);
    topo_state_free(&s);
}

/* ---- a log that holds one already ---------------------------------------------------------------
 */

static char dir[64], why[256];

static void setup(void)
{
    strcpy(dir, "/tmp/gomsg-unit-XXXXXX");
    cr_assert_not_null(mkdtemp(dir));
}

static void teardown(void)
{
    file_remove_tree(dir);
}

static struct topology_store *open_store(void)
{
    struct topology_options o = {.data_dir = dir, .node_name = "n1", .total_partitions = 32};
    struct topology_store *t;

    cr_assert_eq(topology_open(&o, why, sizeof(why), &t), 0, "%s", why);
    return t;
}

static void add_to_log(struct slice command)
{
    struct raft_entry e = {.data = command.data, .len = (uint32_t)command.len};
    struct raft_log_loaded loaded;
    struct raft_log *log;
    char path[80];

    snprintf(path, sizeof(path), "%s/raft", dir);
    cr_assert_eq(raft_log_load(path, &log, &loaded), 0);
    e.term = raft_log_last_term(log);
    raft_log_add(log, &e);
    cr_assert_eq(raft_log_flush(log), 0);
    raft_log_close(log);
    raft_log_loaded_fini(&loaded);
}

Test(command, a_log_that_holds_a_short_one_opens_and_goes_on, .init = setup, .fini = teardown)
{
    struct topology_proposal p = {0};
    struct topology_store *t = open_store();
    struct buf b = {0};

    topology_close(t);
    encode(TOPO_CMD_QUEUE_DECLARE, &b);
    add_to_log(slice_of(b.data, b.len - 1));
    t = open_store();
    cr_assert_null(topo_queue_find(topology_view(t), SLICE_LIT("/"), SLICE_LIT("name")));
    buf_put_slice(&p.command, buf_slice(&b));
    cr_assert_eq(topology_propose_wait(t, &p), 0);
    p.command.len--;
    cr_assert_eq(topology_propose_wait(t, &p), ERR_MALFORMED);
    topology_close(t);
    t = open_store();
    cr_assert_not_null(topo_queue_find(topology_view(t), SLICE_LIT("/"), SLICE_LIT("name")));
    topology_close(t);
    buf_fini(&p.command);
    buf_fini(&b);
}
