/* The controller follows an administrator's wish for a partition's replicas (rule 23, reassignments). */
#include <criterion/criterion.h>

#include "cluster/topology/reassignment.h"
#include "world.h"

static struct topo_reassignment wish;

static void six(void)
{
    world_new(12);
    world_nodes(6);
    world_place();
    cr_assert_lt(world_settle(50), 50);
}

/* For partition 0: the nodes that have no replica of it, the last first. */
static void wish_elsewhere(void)
{
    struct buf command = {0};

    wish = (struct topo_reassignment){.origin = topo_replicas(world_at(0))};
    for (uint32_t id = 6; id >= 1; id--)
        if (!topo_set_has(&wish.origin, id))
            topo_set_add(&wish.replicas, id);
    topo_cmd_reassignment(&command, 0, &wish);
    cr_assert_eq(world_apply(&command), 0);
}

Test(wish, all_replicas_move_and_stay_while_others_make_up_for_them, .init = six, .fini = world_free)
{
    wish_elsewhere();
    for (unsigned i = 0; i < 20; i++) {
        (void)world_step();
        world_check();
        cr_assert_geq(topo_insync(world_at(0)).count, 3);
        (void)world_catch_up();
    }
    cr_assert_lt(world_settle(100), 100);
    cr_assert(topo_reassignment_is_met(&wish, world_at(0)));
    cr_assert_eq(world_at(0)->leader, wish.replicas.nodes[0]);
}

Test(wish, no_copy_goes_while_a_new_one_is_out_of_sync, .init = six, .fini = world_free)
{
    wish_elsewhere();
    (void)world_step();
    (void)world_catch_up();
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(world_state(wish.replicas.nodes[i], TOPO_NODE_FENCED), 0);
        world_fact(wish.replicas.nodes[i])->state_ms = 0;
    }
    /* The leader's word ends what last_known remembers of them. */
    (void)world_catch_up();
    for (unsigned i = 0; i < 5; i++)
        (void)world_step();
    cr_assert_eq(topo_insync(world_at(0)).count, 3);
}

Test(wish, a_lost_node_is_replaced_until_it_is_back, .init = six, .fini = world_free)
{
    uint32_t lost;

    wish_elsewhere();
    cr_assert_lt(world_settle(100), 100);
    lost = wish.replicas.nodes[1];
    cr_assert_eq(world_state(lost, TOPO_NODE_FENCED), 0);
    world_fact(lost)->state_ms = world.o.replace_after_ms;
    cr_assert_lt(world_settle(100), 100);
    cr_assert(!topo_is_replica(world_at(0), lost) && topo_insync(world_at(0)).count == 3);
    cr_assert_eq(world_state(lost, TOPO_NODE_ACTIVE), 0);
    world_fact(lost)->state_ms = world.o.settle_ms;
    cr_assert_lt(world_settle(100), 100);
    cr_assert(topo_reassignment_is_met(&wish, world_at(0)));
}
