/* Placement of topics, and balancing by topic, load and size. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "world.h"

TestSuite(balance, .fini = world_free);

static const struct topo_placement shared;

static void form(uint32_t partitions, unsigned nodes)
{
    world_new(partitions);
    world_nodes(nodes);
    world_place();
    world.balances = true;
}

static void settle(void)
{
    cr_assert_lt(world_settle(2000), 2000);
}

static struct slice name_of(unsigned number)
{
    static char name[16];

    snprintf(name, sizeof(name), "t%u", number);
    return slice_str(name);
}

static struct topo_placement own(uint8_t factor)
{
    return (struct topo_placement){.factor = factor, .dedicated_max = 256};
}

static int create(unsigned number, uint32_t partitions, struct topo_placement placement)
{
    struct topo_topic t = {.name = name_of(number), .partitions = partitions};
    struct buf b = {0};

    be32_put(t.uuid, number);
    topo_cmd_topic_create(&b, &t);
    topo_cmd_add_placement(&b, &placement);
    return world_apply(&b);
}

static void delete_topic(unsigned number)
{
    struct buf b = {0};

    topo_cmd_topic_delete(&b, name_of(number));
    cr_assert_eq(world_apply(&b), 0);
}

static const struct topo_partition *home(unsigned number, uint32_t index)
{
    return world_at(topo_topic_home(topo_topic_find(&world.s.v, name_of(number)), index));
}

static unsigned most_leaders(unsigned number)
{
    unsigned led[WORLD_NODES + 1] = {0}, most = 0;

    for (uint32_t i = 0; i < topo_topic_find(&world.s.v, name_of(number))->partitions; i++) {
        unsigned count = ++led[home(number, i)->leader];

        most = MAX_OF(most, count);
    }
    return most;
}

static uint64_t record_versions(void)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < world.partitions; i++)
        sum += world_at(i)->version;
    return sum;
}

static void run_under(const struct partition_load *loads, unsigned seconds)
{
    for (unsigned elapsed = 0; elapsed < seconds; elapsed += 5) {
        for (uint32_t i = 0; i < world.partitions; i++)
            balancer_report(&world.balancer, &world.s.v, i, &loads[i]);
        world.now_ms += 5000;
        settle();
    }
}

/* The busiest node's requests plus bytes, relative to the mean. */
static double imbalance(const struct partition_load *loads)
{
    uint64_t of_node[WORLD_NODES + 1] = {0}, sum = 0, most = 0;

    for (uint32_t i = 0; i < world.partitions; i++) {
        of_node[world_at(i)->leader] += loads[i].requests;
        for (unsigned k = 0; k < world_at(i)->replica_count; k++)
            of_node[world_at(i)->members[k]] += loads[i].bytes;
    }
    for (unsigned node = 1; node <= world.nodes; node++) {
        sum += of_node[node];
        most = MAX_OF(most, of_node[node]);
    }
    return (double)most * world.nodes / (double)sum;
}

Test(balance, topics_of_a_single_node_are_spread_after_growth)
{
    unsigned even = 0;

    form(32, 1);
    for (unsigned t = 0; t < 100; t++)
        cr_assert_eq(create(t, 3, shared), 0);
    world_nodes(2);
    settle();
    for (unsigned t = 0; t < 100; t++) {
        cr_assert_lt(most_leaders(t), 3);
        even += most_leaders(t) == 1;
    }
    cr_log_info("%u of 100 topics are even", even);
    cr_assert_geq(even, 75);
}

Test(balance, topics_of_every_kind_are_spread_before_and_after_growth)
{
    for (unsigned nodes = 4; nodes <= 12; nodes += 4) {
        unsigned even = (6 + nodes - 1) / nodes;

        world_free();
        form(32, 3);
        for (unsigned t = 0; t < 48; t++) {
            if (t == 24) {
                world_nodes(nodes - 3);
                settle();
            }
            cr_assert_eq(create(t, 6, t % 4 == 0 ? shared : own(t % 4)), 0);
        }
        cr_assert_eq(world_settle(1), 0, "new topics move nothing");
        for (unsigned t = 0; t < 48; t++) {
            cr_expect_leq(most_leaders(t), even + (t < 24), "topic %u on %u nodes", t, nodes);
            cr_assert_eq(home(t, 5)->replica_count, t % 4 == 0 ? 3 : t % 4);
        }
    }
}

Test(balance, many_topic_partitions_share_few_partitions)
{
    form(32, 3);
    cr_assert_eq(create(0, 10000, own(3)), 0);
    cr_assert_eq(world.partitions, 32);
    cr_assert_eq(create(1, 10000, own(1)), 0);
    cr_assert_eq(world.partitions, 32 + 12);
    cr_assert_eq(most_leaders(1), 3334);
    for (unsigned t = 2; t < 1000; t++)
        cr_assert_eq(create(t, 1, own(1)), 0);
    cr_assert_eq(world.partitions, 32 + 12 + 256);
    delete_topic(1);
    settle();
    cr_assert_eq(home(999, 0)->replica_count, 1);
}

Test(balance, partitions_are_reused_also_after_a_snapshot)
{
    form(8, 5);
    for (unsigned t = 0; t < 60; t++) {
        struct buf snapshot = {0};

        cr_assert_eq(create(t, 5, own(1 + t % 3)), 0);
        topo_state_encode(&world.s.v, &snapshot);
        topo_state_free(&world.s);
        world.s = (struct topo_state){0};
        cr_assert_eq(topo_state_decode(&world.s, buf_slice(&snapshot)), 0);
        buf_fini(&snapshot);
        cr_assert_eq(world_settle(1), 0);
        cr_assert_eq(home(t, 4)->replica_count, 1 + t % 3);
        delete_topic(t);
        settle();
    }
    cr_assert_eq(world.partitions, 8 + 5);
}

Test(balance, manual_lists_are_pooled_up_to_a_limit)
{
    struct buf lists = {0};
    struct topo_placement manual = {.factor = 2};

    form(8, 70);
    for (uint32_t i = 0; i < 35 * 35; i++) {
        buf_put_be32(&lists, 1 + i % 35);
        buf_put_be32(&lists, 36 + i / 35);
    }
    manual.lists = buf_slice(&lists);
    cr_assert_eq(create(0, 35 * 35, manual), ERR_LIMIT);
    cr_assert_eq(create(0, 10, manual), ERR_INVALID);
    manual.lists.len = 80;
    cr_assert_eq(create(0, 10, manual), 0);
    cr_assert_eq(create(1, 10, manual), 0);
    cr_assert_eq(world.partitions, 8 + 10);
    cr_assert(home(1, 9)->members[0] == 10 && home(1, 9)->members[1] == 36);
    buf_fini(&lists);
}

Test(balance, old_replicas_stay_until_the_new_one_is_in_sync)
{
    struct buf b = {0};

    form(8, 4);
    cr_assert_eq(create(0, 1, own(3)), 0);
    cr_assert_not(topo_is_replica(home(0, 0), 4));
    topo_cmd_reassignment(&b, home(0, 0)->index, &(struct topo_reassignment){.replicas = {1, {4}}});
    cr_assert_eq(world_apply(&b), 0);
    cr_assert(world_step());
    cr_assert_eq(home(0, 0)->replica_count, 3);
    settle();
    cr_assert(home(0, 0)->replica_count == 1 && home(0, 0)->leader == 4);
}

Test(balance, a_lost_node_can_be_removed_once_its_unreplicated_topic_is_deleted)
{
    struct buf b = {0};

    form(8, 4);
    cr_assert_eq(create(0, 4, own(1)), 0);
    cr_assert_eq(world_state(4, TOPO_NODE_FENCED), 0);
    settle();
    topo_cmd_node_remove(&b, 4);
    cr_assert_eq(world_apply(&b), ERR_IN_USE);
    delete_topic(0);
    settle();
    topo_cmd_node_remove(&b, 4);
    cr_assert_eq(world_apply(&b), 0);
}

Test(balance, only_a_heavy_and_lasting_imbalance_moves_leaders)
{
    struct partition_load light[32] = {0}, heavy[32] = {0}, single[32] = {{.requests = 100000}};
    uint64_t before;

    form(32, 3);
    before = record_versions();
    for (uint32_t i = 0; i < 32; i++) {
        light[i].requests = world_at(i)->leader == 1 ? 200 : 0;
        heavy[i].requests = 10 * light[i].requests;
    }
    run_under(single, 300);
    run_under(light, 300);
    run_under(heavy, 15);
    run_under(light, 300);
    cr_assert_eq(record_versions(), before);
    run_under(heavy, 90);
    cr_assert_leq(imbalance(heavy), 1.25);
    before = record_versions();
    run_under(heavy, 300);
    run_under(light, 300);
    cr_assert_eq(record_versions(), before);
}

Test(balance, large_replicas_are_exchanged_for_small_ones)
{
    struct partition_load loads[32] = {0};

    form(32, 6);
    for (uint32_t i = 0; i < 32; i++)
        loads[i].bytes = (topo_is_replica(world_at(i), 1) ? 20ull : 1ull) << 30;
    cr_assert_gt(imbalance(loads), 1.8);
    run_under(loads, 1800);
    cr_assert_leq(imbalance(loads), 1.25);
    for (uint32_t node = 1; node <= 6; node++)
        cr_assert_eq(world_replicas_of(node), 16);
}

Test(balance, two_hundred_nodes)
{
    static struct partition_load loads[1000];
    uint64_t seed = 42, before;

    form(1000, 180);
    world.o.moves_max = world.o.handovers_max = 64; /* fewer rounds */
    for (unsigned t = 0; t < 100; t++)
        cr_assert_eq(create(t, 12, shared), 0);
    world_nodes(20);
    settle();
    for (uint32_t node = 1; node <= 200; node++) {
        cr_assert_eq(world_led_by(node), 5);
        cr_assert(world_replicas_of(node) >= 14 && world_replicas_of(node) <= 16);
    }
    for (unsigned t = 0; t < 100; t++)
        cr_expect_leq(most_leaders(t), 2, "topic %u: %u", t, most_leaders(t));
    for (uint32_t i = 0; i < 1000; i++) {
        seed = seed * 6364136223846793005u + 1442695040888963407u;
        loads[i].requests = 5000 + (seed >> 33) % 15000;
    }
    cr_log_info("imbalance before: %.2f", imbalance(loads));
    cr_assert_gt(imbalance(loads), 1.25);
    run_under(loads, 600);
    cr_log_info("imbalance after: %.2f", imbalance(loads));
    cr_assert_leq(imbalance(loads), 1.25);
    before = record_versions();
    run_under(loads, 130);
    cr_assert_eq(record_versions(), before);
    cr_assert_eq(world_state(77, TOPO_NODE_FENCED), 0);
    settle();
    cr_assert_eq(world_replicas_of(77), 0);
}
