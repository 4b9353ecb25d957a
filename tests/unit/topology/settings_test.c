/* The effects of settings.def on a standby, a restore and the removal of a node. */
#include "cluster/topology/settings.h"

#include "apply_command.h"
#include "base/err.h"
#include "base/features.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/from_backup.h"

static int put(struct topo_state *s, const char *name)
{
    struct buf b = {0};

    topo_cmd_config_put(&b, slice_str(name), SLICE_LIT("\1a\1b"));
    return apply(s, &b);
}

static bool has(const struct topo_state *s, const char *name)
{
    return topo_config(&s->v, name).data != NULL;
}

static void form_with_nodes(struct topo_state *s, uint32_t level, const char *const *settings, size_t count)
{
    form(s, level);
    for (uint8_t id = 1; id <= 2; id++) {
        struct buf b = {0};

        topo_cmd_node_enter(&b, &(struct topo_node){.uuid = {id}, .name = slice_of(&id, 1), .level = level},
                            false);
        cr_assert_eq(apply(s, &b), 0);
    }
    for (size_t i = 0; i < count; i++)
        cr_assert_eq(put(s, settings[i]), 0);
}

Test(settings, a_standby_refuses_the_redis_parameters_only_from_their_level_on)
{
    for (uint32_t level = SETTINGS_TABLE_LEVEL - 1; level <= SETTINGS_TABLE_LEVEL; level++) {
        struct topo_state s = {0};

        form(&s, level);
        s.v.link_role = LINK_STANDBY;
        cr_expect_eq(put(&s, "cluster.redis_parameters"), level < SETTINGS_TABLE_LEVEL ? 0 : ERR_STANDBY);
        cr_expect_eq(put(&s, "kafka_broker.0"), ERR_STANDBY);
        cr_expect_eq(put(&s, "log.retention"), ERR_STANDBY);
        cr_expect_eq(put(&s, "kafka_broker.10"), 0);
        cr_expect_eq(put(&s, "log.fsync"), 0);
        cr_expect_eq(put(&s, "cluster.tier_claim"), 0);
        topo_state_free(&s);
    }
}

Test(settings, a_removed_node_leaves_no_settings_from_their_level_on)
{
    static const char *const names[] = {
        "kafka_broker.2",    "kafka_listeners.2",  "link.address.2",           "cluster.node_option.2.kv.x",
        "kafka_listeners.1", "kafka_listeners.20", "cluster.node_option.20.a", "moves.retire.2"};
    enum { OWNED = 4 };

    for (uint32_t level = SETTINGS_TABLE_LEVEL - 1; level <= SETTINGS_TABLE_LEVEL; level++) {
        struct topo_state s = {0};
        struct buf b = {0};

        form_with_nodes(&s, level, names, ARRAY_LEN(names));
        topo_cmd_node_remove(&b, 2);
        cr_assert_eq(apply(&s, &b), 0);
        for (size_t i = 0; i < ARRAY_LEN(names); i++)
            cr_expect_eq(has(&s, names[i]), i >= (level < SETTINGS_TABLE_LEVEL ? 1 : OWNED), "%s", names[i]);
        topo_state_free(&s);
    }
}

Test(settings, a_restore_drops_what_describes_the_former_cluster)
{
    static const char *const names[] = {
        "cluster.redis_parameters", "kafka_broker.0", "moves.throttle",    "log.fsync",
        "cluster.tier_claim",       "kafka_broker.2", "kafka_listeners.7", "replicas.0",
        "link.consumers",           "power_loss.1"};
    enum { KEPT = 4 };
    struct topo_state s = {0};
    struct identity restored;

    form_with_nodes(&s, SETTINGS_TABLE_LEVEL, names, ARRAY_LEN(names));
    topo_from_backup(&s, &restored);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        cr_expect_eq(has(&s, names[i]), i < KEPT, "%s", names[i]);
    topo_state_free(&s);
}

Test(settings, a_new_name_does_not_inherit_the_row_of_a_similar_one)
{
    cr_expect(topo_setting_has_row(SLICE_LIT("cluster.lease")));
    cr_expect_not(topo_setting_has_row(SLICE_LIT("cluster.other")));
    cr_expect_not(topo_setting_has_row(SLICE_LIT("moves.other")));
}
