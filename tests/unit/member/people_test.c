/* What the controller does at an administrator's word. */
#include <criterion/criterion.h>

#include "surroundings.h"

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
