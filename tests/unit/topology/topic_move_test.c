/* The conditions under which the state machine changes the home of a topic partition. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state.h"
#include "cluster/topology/topic_move.h"

enum { GENERAL, TRANSIT };

static struct topo_state s;
static struct buf b;
static struct topic_move_entry entry = {.replicas = {2, {3, 2}}};

static int apply(void)
{
    struct topo_result result = {0};

    topo_state_clear_changes(&s);
    cr_assert_eq(topo_state_apply(&s, buf_slice(&b), &result), 0);
    buf_clear(&b);
    topo_retired_free(&s.retired);
    return result.err;
}

static const struct topo_topic *topic(void)
{
    return topo_topic_find(&s.v, SLICE_LIT("t"));
}

static const struct topo_partition *at(uint32_t index)
{
    return topo_partition_at(&s.v, index);
}

static struct topic_move_step step_of(enum topic_move_op op)
{
    return (struct topic_move_step){
        op,     GENERAL, at(GENERAL)->version, TRANSIT, at(TRANSIT) == NULL ? 0 : at(TRANSIT)->version,
        &entry, 1};
}

static int run(struct topic_move_step step)
{
    topo_cmd_topic_move(&b, &step);
    return apply();
}

static void form(uint32_t level)
{
    topo_cmd_form(&b, (const uint8_t *)"0123456789abcdef", 1, level, (const uint8_t *)"salt");
    cr_assert_eq(apply(), 0);
    for (uint8_t id = 1; id <= 3; id++) {
        struct topo_node n = {.uuid = {id}, .level = level, .name = SLICE_LIT("n"), .rack = SLICE_LIT("")};

        topo_cmd_node_enter(&b, &n, false);
        cr_assert_eq(apply(), 0);
        topo_cmd_node_state(&b, id, topo_node_find(&s.v, id)->epoch, TOPO_NODE_ACTIVE, 0);
        cr_assert_eq(apply(), 0);
    }
    topo_cmd_partitions_place(&b, &(struct topo_replica_set){3, {1, 2, 3}}, 1);
    cr_assert_eq(apply(), 0);
    topo_cmd_topic_create(&b, &(struct topo_topic){.name = SLICE_LIT("t"), .uuid = {1}, .partitions = 2});
    cr_assert_eq(apply(), 0);
    entry.topic_id = topic()->id;
}

static void reserve(void)
{
    form(TOPIC_MOVE_LEVEL);
    cr_assert_eq(run(step_of(MOVE_REQUEST)), 0);
    cr_assert_eq(run(step_of(MOVE_RESERVE)), 0);
}

static bool switches(void)
{
    cr_assert_eq(run(step_of(MOVE_SWITCH)), 0);
    return topo_topic_home(topic(), 0) == TRANSIT;
}

static void set_link(enum link_role role, bool truncates)
{
    struct cluster_link link;

    topo_cluster_link(&s.v, &link);
    link.role = role;
    link.truncates = truncates;
    topo_cmd_link_update(&b, &link, SLICE_LIT(""));
    cr_assert_eq(apply(), 0);
}

static void teardown(void)
{
    buf_fini(&b);
    topo_state_free(&s);
}

TestSuite(topic_move, .fini = teardown);

Test(topic_move, a_snapshot_keeps_the_directory_and_the_arrival_epoch, .init = reserve)
{
    cr_assert(switches());
    topo_state_encode(&s.v, &b);
    topo_state_free(&s);
    s = (struct topo_state){0};
    cr_assert_eq(topo_state_decode(&s, buf_slice(&b)), 0);
    cr_assert_eq(topo_topic_home(topic(), 0), TRANSIT);
    cr_assert_eq(topo_topic_home(topic(), 1), GENERAL);
    cr_assert_eq(topo_topic_first_home(topic(), 0), GENERAL);
    cr_assert_gt(topo_topic_arrival_epoch(topic(), 0), at(GENERAL)->epoch);
}

Test(topic_move, a_switch_needs_equal_isrs, .init = reserve)
{
    struct topo_partition source = *at(GENERAL), target = *at(TRANSIT);

    source.insync = 3;
    cr_assert(topo_may_switch(&source, &target)); /* an empty one shrinks its ISR */
    target.use = TOPO_USE_POOLED;
    cr_assert_not(topo_may_switch(&source, &target));
    target.insync = 5;
    cr_assert_not(topo_may_switch(&source, &target));
    target.insync = 3;
    cr_assert(topo_may_switch(&source, &target));
    target.last_known = 4;
    cr_assert_not(topo_may_switch(&source, &target));
}

Test(topic_move, a_refused_switch_cannot_be_applied_later, .init = reserve)
{
    struct topic_move_step delayed = step_of(MOVE_SWITCH);

    cr_assert_eq(run(step_of(MOVE_WITHDRAW)), 0);
    cr_assert_not(switches());
    cr_assert_eq(run(step_of(MOVE_REQUEST)), 0);
    cr_assert_eq(run(delayed), ERR_MISMATCH);
}

Test(topic_move, a_cancellation_after_the_switch_requests_the_former_replicas)
{
    form(LATE_CANCEL_LEVEL);
    cr_assert_eq(run(step_of(MOVE_REQUEST)), 0);
    cr_assert_eq(run(step_of(MOVE_RESERVE)), 0);
    cr_assert(switches());
    entry.replicas.count = 0;
    cr_assert_eq(run(step_of(MOVE_REQUEST)), 0);

    struct topo_replica_set wanted = topo_move_request(&s.v, entry.topic_id, 0);

    cr_assert(topo_set_same_order(&wanted, &(struct topo_replica_set){3, {1, 2, 3}}));
}

Test(topic_move, the_mover_does_not_override_a_newer_request, .init = reserve)
{
    entry.replicas.count = 1;
    cr_assert_eq(run(step_of(MOVE_WITHDRAW)), 0);
    cr_assert_eq(run(step_of(MOVE_KEEP)), 0);
    cr_assert_eq(topo_move_request(&s.v, entry.topic_id, 0).count, 2);
}

Test(topic_move, moves_wait_for_the_truncation_after_a_promotion, .init = reserve)
{
    set_link(LINK_SOURCE, true);
    cr_assert_not(switches());
    set_link(LINK_SOURCE, false);
    cr_assert(switches());
}

Test(topic_move, a_change_of_the_link_role_ends_all_moves, .init = reserve)
{
    set_link(LINK_DEMOTED, false);
    cr_assert(topo_has_topic_moves(&s.v));
    set_link(LINK_STANDBY, false);
    cr_assert_not(topo_has_topic_moves(&s.v));
    set_link(LINK_SOURCE, false);
    cr_assert_eq(at(TRANSIT)->use, TOPO_USE_FREE);
}

static void confirm_two_replicas(uint32_t index)
{
    uint64_t epoch = topo_node_find(&s.v, 1)->epoch;
    struct topo_insync_request q = {.node = 1,
                                    .node_epoch = epoch,
                                    .partition = index,
                                    .leader_epoch = at(index)->epoch,
                                    .version = at(index)->version,
                                    .insync = {2, {1, 2}},
                                    .epochs = {epoch, topo_node_find(&s.v, 2)->epoch}};

    topo_cmd_partition_insync(&b, &q);
    cr_assert_eq(apply(), 0);
}

Test(topic_move, a_transit_partition_is_reused_while_a_node_is_down)
{
    form(TOPIC_MOVE_LEVEL);
    topo_cmd_node_state(&b, 3, topo_node_find(&s.v, 3)->epoch, TOPO_NODE_FENCED, 0);
    cr_assert_eq(apply(), 0);
    confirm_two_replicas(GENERAL);
    cr_assert_eq(run(step_of(MOVE_RESERVE)), 0);
    confirm_two_replicas(TRANSIT);
    cr_assert_eq(run(step_of(MOVE_RELEASE)), 0);
    cr_assert_eq(run(step_of(MOVE_RESERVE)), 0);
    cr_assert_eq(s.v.total_partitions, 2);
}

Test(topic_move, nothing_moves_below_the_feature_level)
{
    form(TOPIC_MOVE_LEVEL - 1);
    cr_assert_not(topo_topic_is_movable(&s.v, topic()));
    cr_assert_neq(run(step_of(MOVE_REQUEST)), 0);
    cr_assert_not(topo_has_topic_moves(&s.v));
}
