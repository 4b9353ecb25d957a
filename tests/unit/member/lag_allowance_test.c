/* The lag allowance in the state machine and the controller's plan (rule 12g, majority commit). */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/lag_allowance.h"
#include "world.h"

static const struct topo_partition *record(void)
{
    return world_at(0);
}

static uint32_t member(unsigned i)
{
    return record()->members[i];
}

/* The leader confirms its ISR. A negative allowance is not sent. */
static int report(int allowance)
{
    const struct topo_partition *p = record();
    struct topo_insync_request q = {.node = p->leader,
                                    .node_epoch = topo_node_find(&world.s.v, p->leader)->epoch,
                                    .leader_epoch = p->epoch,
                                    .version = p->version,
                                    .insync = topo_insync(p),
                                    .sets_allowance = allowance >= 0,
                                    .lag_allowance = (uint8_t)allowance};
    struct buf b = {0};

    for (unsigned i = 0; i < q.insync.count; i++)
        q.epochs[i] = topo_node_find(&world.s.v, q.insync.nodes[i])->epoch;
    topo_cmd_partition_insync(&b, &q);
    return world_apply(&b);
}

static void begin(unsigned nodes, unsigned replicas, int allowance)
{
    world_new(1);
    world.o.replication_factor = replicas;
    world_nodes(nodes);
    world_place();
    cr_assert_eq(record()->replica_count, replicas);
    cr_assert_eq(report(allowance), 0);
    cr_assert_eq((int)record()->lag_allowance, allowance);
}

static void fence(uint32_t node)
{
    cr_assert_eq(world_state(node, TOPO_NODE_FENCED), 0);
}

TestSuite(lag_allowance, .fini = world_free);

Test(lag_allowance, an_elected_leader_needs_the_tail_until_it_reports)
{
    struct buf b = {0};

    begin(3, 3, 1);
    fence(member(0));
    cr_assert(record()->leader == member(1) && record()->needs_tail);
    topo_cmd_node_remove(&b, member(0));
    cr_assert_eq(world_apply(&b), ERR_IN_USE);
    cr_assert_eq(report(-1), 0);
    cr_assert_not(record()->needs_tail);
    cr_assert_eq(topo_last_known(record()).count, 1, "only a new allowance forgets the former leader");
    cr_assert_eq(report(0), 0);
    cr_assert(record()->last_known == 0 && record()->lag_allowance == 0);
}

Test(lag_allowance, the_leader_always_has_the_records)
{
    begin(3, 3, 1);
    cr_assert_eq(report(3), ERR_INVALID);
}

Test(lag_allowance, nobody_is_elected_without_a_recovery_quorum)
{
    begin(5, 5, 2);
    fence(member(4));
    fence(member(3));
    fence(member(0));
    cr_assert(record()->leader == 0 && record()->insync == 0);
    world_step();
    cr_assert_eq(record()->leader, 0);
    cr_assert_eq(world_state(member(4), TOPO_NODE_ACTIVE), 0);
    cr_assert(record()->leader == member(1) && record()->needs_tail);
}

Test(lag_allowance, an_administrator_can_accept_the_loss)
{
    struct topo_partition_change c;
    struct plan_input in;
    struct buf b = {0};

    begin(5, 3, 1);
    fence(member(2));
    fence(member(0));
    in = world_input();
    cr_assert_eq(plan_recover(&in, 0, &c), 0);
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(world_apply(&b), 0);
    cr_assert(record()->leader == member(1) && !record()->needs_tail && record()->lag_allowance == 0);
}

Test(lag_allowance, a_corrupt_replica_does_not_count_toward_the_quorum)
{
    struct buf b = {0};

    begin(3, 3, 1);
    topo_cmd_synced_partition_damaged(&b, member(2), topo_node_find(&world.s.v, member(2))->epoch, 0);
    cr_assert_eq(world_apply(&b), 0);
    fence(member(0));
    cr_assert_eq(record()->leader, 0);
}

Test(lag_allowance, surplus_replicas_stay_while_they_may_have_the_only_copies)
{
    begin(5, 5, 2);
    world.o.replication_factor = 1;
    world_step();
    cr_assert_eq(record()->replica_count, 3);
    cr_assert_eq(report(0), 0);
    world_step();
    cr_assert_lt(record()->replica_count, 3);
}

Test(lag_allowance, a_snapshot_keeps_it)
{
    struct topo_state copy = {0};
    struct buf bytes = {0};

    begin(5, 5, 2);
    fence(member(0));
    topo_state_encode(&world.s.v, &bytes);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&bytes)), 0);
    cr_assert(topo_partition_at(&copy.v, 0)->needs_tail);
    cr_assert_eq((int)topo_partition_at(&copy.v, 0)->lag_allowance, 2);
    topo_state_free(&copy);
    buf_fini(&bytes);
}

Test(lag_allowance, a_resignation_that_comes_too_late_leaves_a_leader)
{
    struct topo_partition_change c;
    struct buf b = {0};

    begin(3, 3, 1);
    fence(member(0));
    topo_change_of(&c, record());
    topo_change_go_offline(&c);
    topo_cmd_partition_change(&b, member(1), &c, 1);
    cr_assert_eq(world_apply(&b), 0);
    cr_assert(record()->leader != 0 && record()->needs_tail);
}
