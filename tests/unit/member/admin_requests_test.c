/* What the controller does at an administrator's word. */
#include <criterion/criterion.h>

#include "fake_node.h"

/* Node 1 is the controller. All have lost power, and only `active` has been taken in since. */
static bool recovers(uint32_t active, uint32_t connected)
{
    struct member *m = surround(1, 1);
    struct buf question = {0};
    bool proposed;

    world_place();
    member_leading(m, true, 5);
    for (uint32_t id = 1; id <= 3; id++)
        world_enter(id, "", true);
    world_state(active, TOPO_NODE_ACTIVE);
    around.connected = connected;
    cr_assert_eq(around.proposal_count, 0);
    question_put(&question, ASK_RECOVER);
    buf_put_be32(&question, 0);
    people_handle(m, NULL, NULL, buf_slice(&question));
    buf_fini(&question);
    proposed = around.proposal_count != 0;
    surround_end(m);
    return proposed;
}

Test(people, a_recovery_goes_on_without_absent_replicas)
{
    cr_assert(recovers(1, 0));
}

Test(people, a_recovery_waits_for_a_replica_that_is_starting)
{
    cr_assert_not(recovers(1, 2));
}

Test(people, a_recovery_waits_for_the_controllers_own_replica)
{
    cr_assert_not(recovers(2, 2));
}

/* Node 2 has a snapshot and no batch behind it. */
static bool ends(void *arg, uint32_t partition, uint32_t node, int32_t *ret_epoch, int64_t *ret_end)
{
    (void)arg, (void)partition;
    *ret_epoch = node == 2 ? -1 : 1;
    *ret_end = node == 2 ? 1000 : 5;
    return true;
}

/* Node 1 has gone on without node 2, and is lost. */
static uint32_t elected(bool node_3_is_last_known)
{
    struct member *m = surround(1, 1);
    struct topo_partition_change c;
    struct plan_input in;
    struct buf b = {0};

    world_place();
    for (uint32_t id = 1; id <= 3; id++)
        world_enter(id, "", true);
    world_state(2, TOPO_NODE_ACTIVE);
    world_state(3, TOPO_NODE_ACTIVE);
    topo_change_of(&c, world_at(0));
    c.last_known.count = 0;
    topo_set_add(&c.last_known, 1);
    if (node_3_is_last_known)
        topo_set_add(&c.last_known, 3);
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(world_apply(&b), 0);
    in = world_input();
    in.ends.get = ends;
    cr_assert_eq(plan_recover(&in, 0, &c), 0);
    surround_end(m);
    return c.leader;
}

Test(people, a_recovery_prefers_a_snapshot_to_a_log_that_ends_below_it)
{
    cr_assert_eq(elected(false), 2);
}

/* That snapshot stands for an earlier loss. */
Test(people, a_recovery_prefers_a_last_known_log_to_a_forgotten_snapshot)
{
    cr_assert_eq(elected(true), 3);
}
