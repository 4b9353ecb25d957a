/* The migration of a topology that an earlier release wrote. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/from_backup.h"
#include "cluster/topology/state.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"

#define FROM_LEVEL_8 "cluster.rebalance_by=count kafka.topic_placement=shared " FROM_LEVEL_11
#define FROM_LEVEL_11 "amqp.quorum_requeue_order=published "
#define BELOW_LEVEL_8                                                                                        \
    "node.engine_reserve=0 kv.maxmemory_scope=node kv.snapshot_log_bytes=64MiB "                             \
    "kv.snapshot_keep_bytes=256MiB " FROM_LEVEL_8

static struct topo_state s;
static struct buf b;

static void teardown(void)
{
    topo_state_free(&s);
    s = (struct topo_state){0};
    buf_fini(&b);
}

TestSuite(upgrade, .fini = teardown);

static void apply(void)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &answer), 0);
    cr_assert_eq(answer.err, 0, "%s", err_name(answer.err));
    buf_clear(&b);
}

static void enter(uint8_t id, uint32_t level)
{
    topo_cmd_node_enter(&b, &(struct topo_node){.uuid = {id}, .level = level}, false);
    apply();
}

/* Two nodes of that level. */
static void form(uint32_t level)
{
    topo_cmd_form(&b, (const uint8_t[16]){1}, 2, level, (const uint8_t[4]){2});
    apply();
    enter(1, level);
    enter(2, level);
}

static void upgrade(void)
{
    topo_cmd_upgrade(&b, EFFECT_LEVEL_MAX);
    apply();
}

static void list_default(const char *option, struct slice value, void *arg)
{
    if (value.data != NULL)
        buf_printf(arg, "%s=%.*s ", option, (int)value.len, (const char *)value.data);
}

static void expect_defaults(const struct topology *v, const char *expected)
{
    struct buf text = {0};

    topo_each_stored_default(v, list_default, &text);
    buf_put_u8(&text, 0);
    cr_expect_str_eq((char *)text.data, expected);
    buf_fini(&text);
}

static void change_acl(const char *user, const char *topic, bool add)
{
    struct topo_rule rule = {.kind = RULE_TOPIC,
                             .form = RULE_LITERAL,
                             .operations = MAY_READ,
                             .user = slice_str(user),
                             .host = RULE_ANY,
                             .name = slice_str(topic)};

    topo_cmd_rules_change(&b, add, &rule);
    apply();
}

Test(upgrade, raises_the_level_without_the_absent_nodes)
{
    form(7);
    cr_assert(topo_awaits_upgrade(&s.v));
    upgrade();
    cr_assert_eq(s.v.level, EFFECT_LEVEL_MAX);
    cr_assert_not(topo_awaits_upgrade(&s.v));
    enter(1, EFFECT_LEVEL_MAX);
    cr_assert_eq(s.v.level, EFFECT_LEVEL_MAX);
}

Test(upgrade, a_node_that_has_no_topology_yet_has_no_stored_defaults)
{
    expect_defaults(&s.v, "");
    cr_assert_not(topo_awaits_upgrade(&s.v));
}

Test(upgrade, the_defaults_are_the_same_before_and_after_they_are_stored)
{
    static const char *const expected[] = {
        [2] = BELOW_LEVEL_8,  [7] = BELOW_LEVEL_8, [8] = FROM_LEVEL_8, [10] = FROM_LEVEL_8,
        [11] = FROM_LEVEL_11, [12] = "",           [14] = "",          [15] = ""};

    for (uint32_t level = 0; level < ARRAY_LEN(expected); level++) {
        struct topo_state copy = {0};

        if (expected[level] == NULL)
            continue;
        form(level);
        expect_defaults(&s.v, expected[level]);
        upgrade();
        topo_state_encode(&s.v, &b);
        cr_assert_eq(topo_state_decode(&copy, buf_slice(&b)), 0);
        cr_expect_eq(copy.v.defaults_level, STORED_DEFAULTS_LEVEL);
        expect_defaults(&copy.v, expected[level]);
        topo_state_free(&copy);
        teardown();
    }
}

Test(upgrade, nothing_is_stored_while_a_node_of_the_previous_release_remains)
{
    form(7);
    enter(1, FEATURE_LEVEL_MIN);
    enter(2, FEATURE_LEVEL_MIN);
    enter(1, EFFECT_LEVEL_MAX);
    cr_assert_eq(s.v.level, FEATURE_LEVEL_MIN);
    cr_assert_eq(s.v.configs.count, 0);
    expect_defaults(&s.v, BELOW_LEVEL_8);
    enter(2, EFFECT_LEVEL_MAX);
    cr_assert(slice_eq(topo_config(&s.v, "default.kv.maxmemory_scope"), SLICE_LIT("node")));
}

static void store_timers(const char *lease, const char *failure_timeout)
{
    topo_cmd_config_put(&b, SLICE_LIT("cluster.lease"), slice_str(lease));
    apply();
    topo_cmd_config_put(&b, SLICE_LIT("cluster.failure_timeout"), slice_str(failure_timeout));
    apply();
}

static bool has_timers(const char *lease, const char *failure_timeout)
{
    return slice_eq(topo_config(&s.v, "cluster.lease"), slice_str(lease)) &&
           slice_eq(topo_config(&s.v, "cluster.failure_timeout"), slice_str(failure_timeout));
}

Test(upgrade, the_former_default_timers_are_replaced_once_when_the_last_node_is_upgraded)
{
    form(FEATURE_LEVEL_MIN);
    store_timers("1s", "1500ms");
    enter(1, EFFECT_LEVEL_MAX);
    cr_assert(has_timers("1s", "1500ms"));
    enter(2, EFFECT_LEVEL_MAX);
    cr_assert(has_timers("600ms", "750ms"));
    store_timers("1s", "1500ms");
    enter(1, EFFECT_LEVEL_MAX);
    cr_assert(has_timers("1s", "1500ms"));
}

Test(upgrade, chosen_timers_stay)
{
    form(FEATURE_LEVEL_MIN);
    store_timers("1s", "5s");
    upgrade();
    cr_assert(has_timers("1s", "5s"));
}

Test(upgrade, a_standby_stores_its_defaults_when_it_is_promoted)
{
    form(13);
    s.v.defaults_level = 11; /* as copied from the source */
    s.v.link_role = LINK_STANDBY;
    upgrade();
    cr_assert_eq(s.v.configs.count, 0);
    expect_defaults(&s.v, FROM_LEVEL_11);
    s.v.link_role = LINK_SOURCE;
    enter(1, EFFECT_LEVEL_MAX);
    cr_assert_not_null(topo_config(&s.v, "default.amqp.quorum_requeue_order").data);
}

Test(upgrade, a_restored_backup_is_migrated)
{
    struct identity id;

    form(7);
    topo_from_backup(&s, &id);
    cr_assert_eq(id.level, EFFECT_LEVEL_MAX);
    cr_assert_eq(s.v.defaults_level, STORED_DEFAULTS_LEVEL);
    expect_defaults(&s.v, BELOW_LEVEL_8);
}

Test(upgrade, acls_without_an_account_may_be_a_deleted_users_until_they_are_granted_again)
{
    const struct slice former = SLICE_LIT("former");

    form(13);
    change_acl("former", "a", true);
    change_acl("former", "b", true);
    change_acl("guest", "a", true);
    cr_assert(topo_user_may_be_deleted(&s.v, former));
    upgrade();
    change_acl("new", "a", true);
    cr_assert_not(topo_user_may_be_deleted(&s.v, SLICE_LIT("new")));
    cr_assert_not(topo_user_may_be_deleted(&s.v, SLICE_LIT("guest")));
    change_acl("former", "a", false);
    change_acl("former", "a", true);
    cr_assert(topo_user_may_be_deleted(&s.v, former));
    change_acl("former", "a", false);
    change_acl("former", "b", false);
    change_acl("former", "a", true);
    cr_assert_not(topo_user_may_be_deleted(&s.v, former));
}

Test(upgrade, a_cluster_that_recorded_all_deletions_keeps_its_principals)
{
    form(DELETED_USERS_LEVEL);
    change_acl("service", "a", true);
    upgrade();
    cr_assert_not(topo_user_may_be_deleted(&s.v, SLICE_LIT("service")));
}
