/* Elections in cache mode (cluster/topology/empty_replicas.h). */
#include <criterion/criterion.h>

#include "cluster/topology/empty_replicas.h"
#include "cluster/topology/key_layout.h"
#include "world.h"

static void set_persistence(const char *value)
{
    struct buf command = {0};

    topo_cmd_config_put(&command, SLICE_LIT("kv.persistence"), slice_str(value));
    cr_assert_eq(world_apply(&command), 0);
}

static void form(void)
{
    world_new(2);
    world_nodes(3);
    world_place();
    set_persistence("none");
}

static void restart(uint32_t node, bool lost_power)
{
    world_enter(node, "", lost_power);
    world_state(node, TOPO_NODE_ACTIVE);
}

/* Node 3 remains eligible, and node 2 does not. */
static void restart_two_and_stall_node_1(bool lost_power)
{
    restart(2, lost_power);
    restart(3, lost_power);
    world_state(1, TOPO_NODE_FENCED);
    world_fact(1)->state_ms = world.o.replace_after_ms - 1;
}

static void mark_synced(const struct topology *v, bool *synced)
{
    (void)v;
    synced[0] = true;
}

static uint32_t elect(void)
{
    struct plan_input in = world_input();
    struct buf command = {0};
    struct plan plan;

    in.mark_synced = mark_synced;
    plan_partitions(&in, &plan);
    topo_cmd_partition_change(&command, 0, plan.changes, plan.change_count);
    cr_assert_eq(world_apply(&command), 0);
    plan_free(&plan);
    return world_at(0)->leader;
}

static void begin_wait(void)
{
    form();
    restart_two_and_stall_node_1(false);
    cr_assert_eq(elect(), 0);
}

TestSuite(empty_replica, .fini = world_free);

Test(empty_replica, the_replica_with_the_keys_leads_when_it_returns)
{
    begin_wait();
    cr_assert_eq(topo_awaited_for_keys(&world.s.v, world_at(0)).nodes[0], 1);
    world_state(1, TOPO_NODE_ACTIVE);
    cr_assert_eq(world_at(0)->leader, 1);
    cr_assert_eq(topo_awaited_for_keys(&world.s.v, world_at(0)).count, 0);
    cr_assert_not_null(topo_config(&world.s.v, EMPTY_REPLICAS_SETTING "3").data);
    world_catch_up();
    cr_assert_null(topo_config(&world.s.v, EMPTY_REPLICAS_SETTING "3").data);
}

Test(empty_replica, the_wait_ends_when_the_last_node_restarts)
{
    begin_wait();
    world_enter(1, "", false);
    cr_assert_eq(world_at(0)->leader, 3);
}

Test(empty_replica, the_wait_ends_when_the_node_refuses_connections)
{
    begin_wait();
    world_fact(1)->refused = true;
    cr_assert_eq(elect(), 3);
}

Test(empty_replica, the_wait_ends_after_replace_after)
{
    begin_wait();
    world_fact(1)->state_ms++;
    cr_assert_eq(elect(), 3);
}

Test(empty_replica, an_administrator_elects_the_replica_with_all_committed_records)
{
    struct topo_partition_change change;
    struct plan_input in;

    begin_wait();
    world.ends[2] = 1000;
    in = world_input();
    cr_assert_eq(plan_recover(&in, 0, &change), 0);
    cr_assert(change.leader == 3 && !change.unclean);
}

Test(empty_replica, a_majority_that_lost_power_waits_too)
{
    form();
    restart_two_and_stall_node_1(true);
    world.ends[2] = 100;
    world.ends[3] = 200;
    cr_assert_eq(elect(), 0);
    world_fact(1)->state_ms++;
    cr_assert_eq(elect(), 3);
}

Test(empty_replica, a_partition_without_keys_does_not_wait)
{
    struct buf command = {0};

    form();
    topo_cmd_key_layout(&command, &world.s.v, &(struct key_layout){.primary = true});
    cr_assert_eq(world_apply(&command), 0);
    restart_two_and_stall_node_1(false);
    cr_assert_eq(world_at(0)->leader, 0);
    cr_assert_eq(world_at(1)->leader, 3);
}

Test(empty_replica, persistent_keys_need_no_wait)
{
    form();
    set_persistence("log");
    restart_two_and_stall_node_1(false);
    cr_assert_eq(world_at(0)->leader, 3);
}
