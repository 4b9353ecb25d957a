/* Rule 19: a partition with a synced log recovers from a majority of its replicas. */
#include <criterion/criterion.h>

#include "cluster/topology/power_loss.h"
#include "world.h"

static bool is_synced = true;

static void mark_synced(const struct topology *v, bool *synced)
{
    (void)v;
    synced[0] = is_synced;
}

/* A higher node id has a longer log. */
static void begin(unsigned nodes)
{
    world_new(1);
    world.o.replication_factor = nodes;
    world_nodes(nodes);
    world_place();
    for (uint32_t id = 1; id <= nodes; id++)
        world.ends[id] = 100 * id;
}

static void cut_power(uint32_t first_survivor, uint32_t last_survivor)
{
    for (uint32_t id = first_survivor; id <= last_survivor; id++)
        world_enter(id, "", true);
    for (uint32_t id = 1; id <= world.nodes; id++)
        world_state(id, TOPO_NODE_FENCED);
    for (uint32_t id = first_survivor; id <= last_survivor; id++)
        world_state(id, TOPO_NODE_ACTIVE);
}

static uint32_t elect(void)
{
    struct plan_input in = world_input();
    struct buf command = {0};
    struct plan plan;

    in.mark_synced = mark_synced;
    plan_partitions(&in, &plan);
    if (plan.change_count != 0) {
        topo_cmd_partition_change(&command, 0, plan.changes, plan.change_count);
        cr_assert_eq(world_apply(&command), 0);
    }
    plan_free(&plan);
    return world_at(0)->leader;
}

static void confirm_isr(void)
{
    const struct topo_partition *p = world_at(0);
    struct topo_insync_request q = {.node = p->leader, .leader_epoch = p->epoch, .version = p->version};
    struct buf command = {0};

    q.node_epoch = topo_node_find(&world.s.v, p->leader)->epoch;
    q.insync = topo_insync(p);
    for (unsigned i = 0; i < q.insync.count; i++)
        q.epochs[i] = topo_node_find(&world.s.v, q.insync.nodes[i])->epoch;
    topo_cmd_partition_insync(&command, &q);
    cr_assert_eq(world_apply(&command), 0);
}

TestSuite(majority, .fini = world_free);

Test(majority, two_of_three_recover_after_a_wait)
{
    begin(3);
    cut_power(1, 2);
    world_fact(3)->state_ms = 4000;
    cr_assert_eq(elect(), 0);
    world_fact(3)->state_ms = 5000;
    cr_assert_eq(elect(), 2);
}

Test(majority, three_of_five_recover_and_two_do_not)
{
    begin(5);
    cut_power(1, 2);
    cr_assert_eq(elect(), 0);
    cut_power(1, 3);
    cr_assert_eq(elect(), 3);
}

Test(majority, a_partition_without_a_synced_log_waits_for_all)
{
    begin(3);
    is_synced = false;
    cut_power(1, 2);
    cr_assert_eq(elect(), 0);
}

Test(majority, a_stale_replica_counts_but_does_not_lead)
{
    begin(3);
    world_state(2, TOPO_NODE_FENCED);
    confirm_isr();
    cut_power(1, 2);
    cr_assert_eq(elect(), 1);
}

Test(majority, one_power_failure_does_not_give_up_quorum_writes)
{
    struct buf command = {0};

    begin(3);
    world_state(2, TOPO_NODE_FENCED);
    confirm_isr();
    cut_power(1, 1);
    world_state(2, TOPO_NODE_ACTIVE);
    for (uint32_t id = 1; id <= 3; id++)
        world_fact(id)->state_ms = 3600000;
    cr_assert_eq(elect(), 0);
    topo_cmd_config_put(&command, SLICE_LIT("log.fsync"), SLICE_LIT("always"));
    cr_assert_eq(world_apply(&command), 0);
    cr_assert_eq(elect(), 1);
}

Test(majority, replicas_that_lost_their_manifests_do_not_recover_alone)
{
    begin(3);
    cut_power(1, 2);
    world_fact(1)->lost_manifest = world_fact(2)->lost_manifest = true;
    cr_assert_eq(elect(), 0);
    world_fact(1)->lost_manifest = false;
    cr_assert_eq(elect(), 2);
}

Test(majority, another_majority_recovers_from_a_second_power_failure)
{
    begin(3);
    cut_power(2, 3);
    cr_assert_eq(elect(), 3);
    confirm_isr();
    cut_power(1, 2);
    cr_assert_eq(elect(), 2);
}

Test(majority, a_corrupt_replica_does_not_block_the_others)
{
    struct buf command = {0};

    begin(3);
    cut_power(1, 3);
    cr_assert_eq(elect(), 3);
    topo_cmd_synced_partition_damaged(&command, 3, topo_node_find(&world.s.v, 3)->epoch, 0);
    cr_assert_eq(world_apply(&command), 0);
    cr_assert_eq(elect(), 2);
}

Test(majority, of_equal_main_logs_one_with_a_manifest_leads)
{
    begin(3);
    cut_power(1, 3);
    world.ends[1] = world.ends[2] = world.ends[3];
    world_fact(1)->lost_manifest = world_fact(2)->lost_manifest = true;
    cr_assert_eq(elect(), 3);
}

Test(majority, the_only_last_known_replica_leads_unless_it_lost_its_manifest)
{
    begin(2);
    is_synced = false;
    world_state(2, TOPO_NODE_FENCED);
    confirm_isr();
    cut_power(1, 1);
    world_fact(1)->lost_manifest = true;
    cr_assert_eq(elect(), 0);
    world_fact(1)->lost_manifest = false;
    cr_assert_eq(elect(), 1);
}

static void start(uint32_t id, bool lost_power)
{
    world_enter(id, "", lost_power);
    world_state(id, TOPO_NODE_ACTIVE);
}

/* Node 2 recovers from a power failure. Later it is fenced, and nodes 1 and 3 commit without it. */
static void recover_and_fall_behind(void)
{
    start(2, true);
    cr_assert(world_catch_up());
    world_state(2, TOPO_NODE_FENCED);
}

Test(majority, a_recovered_power_loss_does_not_count_after_a_restart)
{
    begin(3);
    recover_and_fall_behind();
    cut_power(1, 1);
    start(2, false);
    cr_assert_eq(elect(), 0, "only node 3 has all quorum writes");
}

Test(majority, a_recovered_power_loss_does_not_count_without_a_restart)
{
    begin(3);
    recover_and_fall_behind();
    confirm_isr();
    cut_power(1, 1);
    world_state(2, TOPO_NODE_ACTIVE);
    cr_assert_eq(elect(), 0, "only node 3 has all quorum writes");
}

Test(majority, a_power_loss_counts_only_for_the_partition_that_waits)
{
    const struct topo_replica_set sets[] = {{.count = 3, .nodes = {1, 2, 3}},
                                            {.count = 3, .nodes = {2, 4, 5}}};
    struct buf command = {0};

    world_new(2);
    world_nodes(5);
    topo_cmd_partitions_place(&command, sets, 2);
    cr_assert_eq(world_apply(&command), 0);
    world_state(5, TOPO_NODE_FENCED);
    world_state(4, TOPO_NODE_FENCED);
    recover_and_fall_behind();
    cr_assert_eq(world_at(1)->leader, 0);
    confirm_isr();
    cut_power(1, 1);
    start(2, false);
    cr_assert_eq(elect(), 0, "only node 3 has all quorum writes");
}

Test(majority, a_restart_during_the_wait_does_not_hide_a_power_loss)
{
    begin(3);
    cut_power(1, 2);
    start(2, false);
    cr_assert_eq(elect(), 2);
}

Test(majority, a_restart_before_the_absent_leader_is_fenced_does_not_hide_a_power_loss)
{
    begin(3);
    start(1, true);
    start(2, true);
    cr_assert_eq(world_at(0)->leader, 3);
    start(2, false);
    world_state(3, TOPO_NODE_FENCED);
    cr_assert_eq(elect(), 2);
}

Test(majority, a_restart_of_a_stale_replica_does_not_hide_a_power_loss)
{
    begin(3);
    world_state(2, TOPO_NODE_FENCED);
    confirm_isr();
    cut_power(1, 2);
    start(2, false);
    cr_assert_eq(elect(), 1);
}

Test(majority, a_corrupt_leader_still_counts_toward_the_majority)
{
    struct buf command = {0};

    begin(3);
    cut_power(1, 2);
    cr_assert_eq(elect(), 2);
    topo_cmd_synced_partition_damaged(&command, 2, topo_node_find(&world.s.v, 2)->epoch, 0);
    cr_assert_eq(world_apply(&command), 0);
    cr_assert_eq(elect(), 1);
}

Test(majority, recovered_and_removed_nodes_leave_no_setting)
{
    struct buf command = {0};

    world_new(20);
    world_nodes(3);
    world_place();
    start(2, true);
    cr_assert_eq(topo_config(&world.s.v, POWER_LOSS_SETTING "2").len, 3);
    cr_assert(world_catch_up());
    cr_assert_null(topo_config(&world.s.v, POWER_LOSS_SETTING "2").data);
    world_enter(2, "", true);
    topo_cmd_node_remove(&command, 2);
    cr_assert_eq(world_apply(&command), 0);
    cr_assert_null(topo_config(&world.s.v, POWER_LOSS_SETTING "2").data);
}
