#include <criterion/criterion.h>

#include "cluster/member/reassignment_forecast.h"
#include "cluster/topology/key_layout.h"
#include "cluster/topology/reassignment_settings.h"
#include "world.h"

static void placed(uint32_t partitions, unsigned nodes, unsigned factor)
{
    world_new(partitions);
    world.o.replication_factor = factor;
    world_nodes(nodes);
    world_place();
}

static void three(void)
{
    placed(32, 3, 3);
}

static unsigned adding(void)
{
    unsigned n = 0;

    for (uint32_t i = 0; i < world.partitions; i++)
        n += world_at(i)->adding_count;
    return n;
}

/* Until nothing moves; how many copies were made. */
static unsigned copies_until_settled(void)
{
    unsigned copies = 0;

    for (unsigned i = 0; i < 1000; i++) {
        bool any = world_step();

        copies += adding();
        any |= world_catch_up();
        world_check();
        if (!any)
            return copies;
    }
    cr_assert_fail("it never settles");
    return 0;
}

static void retire(uint32_t node, uint32_t successor)
{
    struct buf b = {0};

    topo_cmd_retire(&b, node, successor);
    cr_assert_eq(world_apply(&b), 0);
    topo_cmd_node_drain(&b, node, TOPO_DRAIN_REPLICAS);
    cr_assert_eq(world_apply(&b), 0);
}

static void hold(uint32_t partition)
{
    struct buf b = {0};

    topo_cmd_hold(&b, &world.s.v, partition);
    cr_assert_eq(world_apply(&b), 0);
}

static unsigned forecast_copies(void)
{
    struct forecast f;
    unsigned n = 0;

    forecast_moves(&world.s.v, &world.o, &f);
    cr_assert(f.complete);
    for (unsigned i = 0; i < f.count; i++)
        n += !f.moves[i].leadership && f.moves[i].to != 0;
    forecast_fini(&f);
    return n;
}

Test(moves, a_join_copies_only_what_the_new_node_keeps_and_as_foreseen)
{
    for (unsigned factor = 1; factor <= 3; factor++) {
        for (unsigned nodes = factor; nodes <= 7; nodes++) {
            unsigned foreseen, copies, share = 64 * factor / (nodes + 1);

            placed(64, nodes, factor);
            world_nodes(1);
            foreseen = forecast_copies();
            copies = copies_until_settled();
            cr_assert_eq(copies, world_replicas_of(nodes + 1), "factor %u, %u nodes: %u", factor, nodes,
                         copies);
            cr_assert_eq(copies, foreseen);
            cr_assert(copies >= share * 9 / 10 && copies <= share, "factor %u, %u nodes: %u of %u", factor,
                      nodes, copies, share);
            cr_assert_geq(world_led_by(nodes + 1), 64 / (nodes + 1) * 3 / 4);
            cr_assert_eq(forecast_copies(), 0);
            world_free();
        }
    }
}

Test(moves, the_only_copies_leave_a_node_that_retires, .fini = world_free)
{
    placed(32, 2, 1);
    retire(2, 0);
    cr_assert_eq(copies_until_settled(), 16);
    cr_assert_eq(world_led_by(1), 32);
    cr_assert_eq(world_replicas_of(2), 0);
}

Test(moves, a_successor_gets_all_replicas_and_nobody_else_any, .fini = world_free)
{
    unsigned had;

    placed(64, 6, 3);
    had = world_replicas_of(2);
    world_nodes(1);
    retire(2, 7);
    cr_assert_eq(copies_until_settled(), had);
    cr_assert_eq(world_replicas_of(7), had);
    cr_assert_eq(world_replicas_of(2), 0);
}

Test(moves, a_named_successor_comes_before_the_least_loaded, .fini = world_free)
{
    unsigned had;

    placed(32, 3, 3);
    had = world_replicas_of(2);
    world_nodes(2);
    retire(2, 5);
    cr_assert_eq(copies_until_settled(), had);
    cr_assert_eq(world_replicas_of(4), 0);
}

Test(moves, that_were_cancelled_are_not_planned_again_until_released, .init = three, .fini = world_free)
{
    struct buf b = {0};

    world_nodes(1);
    world_step();
    cr_assert_eq(adding(), 2);
    hold(TOPO_HOLD_ALL);
    cr_assert_eq(copies_until_settled(), 0);
    cr_assert_eq(world_replicas_of(4), 0);
    world.o.ignore_hold = true;
    cr_assert_geq(forecast_copies(), 22);
    world.o.ignore_hold = false;
    topo_cmd_hold_release(&b);
    cr_assert_eq(world_apply(&b), 0);
    cr_assert_geq(copies_until_settled(), 22);
}

Test(moves, one_that_was_cancelled_is_made_up_for_by_another, .init = three, .fini = world_free)
{
    uint32_t moving = 0;

    world_nodes(1);
    world_step();
    while (world_at(moving)->adding_count == 0)
        moving++;
    hold(moving);
    cr_assert_geq(copies_until_settled(), 22);
    cr_assert_not(topo_is_replica(world_at(moving), 4));
}

Test(moves, a_hold_stops_no_repair_and_ends_with_the_next_node, .init = three, .fini = world_free)
{
    world_nodes(1);
    hold(TOPO_HOLD_ALL);
    world_state(3, TOPO_NODE_FENCED);
    cr_assert_eq(copies_until_settled(), 32);
    world_nodes(1);
    cr_assert_gt(copies_until_settled(), 0);
}

Test(moves, to_a_node_whose_disk_is_full_give_way_to_others, .init = three, .fini = world_free)
{
    world_nodes(1);
    world_step();
    world_fact(4)->full = true;
    world_step();
    cr_assert_eq(adding(), 0);
}

static uint32_t now_ms, asked_ms[32];

static uint32_t ago_ms(void *arg, uint32_t partition)
{
    (void)arg;
    return asked_ms[partition] == 0 ? UINT32_MAX : now_ms - asked_ms[partition];
}

Test(moves, handovers_that_never_succeed_take_turns_with_the_rest, .init = three, .fini = world_free)
{
    struct plan_input in = world_input();
    struct buf b = {0};

    topo_cmd_node_drain(&b, 2, TOPO_DRAIN_LEADERS);
    cr_assert_eq(world_apply(&b), 0);
    in.asked.ago_ms = ago_ms;
    for (now_ms = 250; now_ms < 10000; now_ms += 250) {
        unsigned under_way = 0;
        struct plan plan;

        plan_partitions(&in, &plan);
        for (unsigned i = 0; i < plan.handover_count; i++)
            if (ago_ms(NULL, plan.handovers[i].partition) >= world.o.handover_again_ms)
                asked_ms[plan.handovers[i].partition] = now_ms;
        plan_free(&plan);
        for (uint32_t i = 0; i < 32; i++)
            under_way += ago_ms(NULL, i) < world.o.handover_again_ms;
        cr_assert_eq(under_way, world.o.handovers_max);
    }
    for (uint32_t i = 0; i < 32; i++)
        cr_assert_eq(asked_ms[i] != 0, world_at(i)->leader == 2, "partition %u", i);
}

Test(rebalance, the_redis_primary_does_not_fail_back, .init = three, .fini = world_free)
{
    uint32_t old = world_at(0)->leader, successor;
    struct buf b = {0};

    topo_cmd_key_layout(&b, world_input().view, &(struct key_layout){.primary = true});
    cr_assert_eq(world_apply(&b), 0);
    cr_assert_eq(world_state(old, TOPO_NODE_FENCED), 0);
    cr_assert_lt(world_settle(100), 100);
    successor = world_at(0)->leader;
    cr_assert(successor != 0 && successor != old);
    cr_assert_eq(world_state(old, TOPO_NODE_ACTIVE), 0);
    cr_assert_lt(world_settle(100), 100);
    cr_assert_eq(world_at(0)->leader, successor);
    cr_assert_geq(world_led_by(old), 10);
}
