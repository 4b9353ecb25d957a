/* Automatic replacement of a node that lost its volume. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "cluster/topology/replacement.h"
#include "world.h"

static const struct topo_node *node(uint32_t id)
{
    return topo_node_find(&world.s.v, id);
}

static bool matches(const char *former_address, const char *name, const char *address)
{
    struct topo_node former = {.id = 1, .name = SLICE_LIT("pod-0")},
                     joiner = {.id = 9, .name = slice_str(name)};

    return replacement_matches(&world.s.v, &former, slice_str(former_address), &joiner, address);
}

static void enter_as_pod_0(uint8_t uuid)
{
    struct topo_node n = {.uuid = {uuid}, .name = SLICE_LIT("pod-0"), .level = world.s.v.level};
    struct buf b = {0};

    topo_cmd_node_enter(&b, &n, false);
    cr_assert_eq(world_apply(&b), 0);
}

Test(replacement, needs_an_unambiguous_name, .fini = world_free)
{
    world_new(4);
    world_nodes(1);
    enter_as_pod_0(100);
    cr_assert(matches("10.0.0.1:1", "pod-0", "10.0.0.2:1"));
    cr_assert(matches("a.test:1", "other", "a.test:1"));
    cr_assert_not(matches("10.0.0.1:1", "other", "10.0.0.1:1"));
    enter_as_pod_0(101);
    cr_assert_not(matches("10.0.0.1:1", "pod-0", "10.0.0.2:1"));
    cr_assert(matches("10.0.0.1:1", "pod-0", "10.0.0.1:1"));
}

Test(replacement, waits_for_copies_keeps_a_last_copy_and_ends_when_the_node_returns)
{
    for (unsigned seed = 1; seed <= 100; seed++) {
        unsigned state = seed, nodes = 3 + (unsigned)rand_r(&state) % 4,
                 factor = 1 + 2 * ((unsigned)rand_r(&state) % 3);
        struct replacement r = {.former = 1 + (unsigned)rand_r(&state) % nodes, .successor = nodes + 1};

        world_new(16);
        world.o.replication_factor = factor;
        world_nodes(nodes);
        world_place();
        world_settle(100);
        r.former_epoch = node(r.former)->epoch;
        cr_assert_eq(world_state(r.former, TOPO_NODE_FENCED), 0);
        world_nodes(1);
        cr_assert_eq(replacement_decide(&world.s.v, &r), REPLACEMENT_WAIT, "seed %u", seed);
        world_fact(r.former)->heard = false;
        world_fact(r.former)->state_ms = world.o.replace_after_ms;
        world_settle(200);
        cr_assert_eq(replacement_decide(&world.s.v, &r), factor == 1 ? REPLACEMENT_WAIT : REPLACEMENT_REMOVE,
                     "seed %u", seed);
        world_enter(r.former, "", false);
        cr_assert_eq(replacement_decide(&world.s.v, &r), REPLACEMENT_END, "seed %u", seed);
        world_free();
    }
}
