/* Leases (rule 20): from when they count, and what makes the controller give one. */
#include <criterion/criterion.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/features.h"
#include "cluster/topology/reassignment_settings.h"
#include "fake_node.h"

enum { LEASE_US = 1000000 };

static struct member *m;

static void follower(void)
{
    m = surround(2, 1);
}

static void controller(void)
{
    m = surround(1, 1);
    member_leading(m, true, 5);
    around.read_count = 0; /* its own heartbeat */
}

static void end(void)
{
    surround_end(m);
}

/* ---- the node's side
 * ------------------------------------------------------------------------------ */

static void beat(void)
{
    fire(m, &m->beat_timer);
    cr_assert_gt(around.call_count, 0u);
    cr_assert_eq(around.calls[around.call_count - 1].type, BUS_HEARTBEAT);
}

static void answer_beat(int err, bool granted, uint64_t index)
{
    struct bus_call *c = around.calls[--around.call_count].call;
    struct heartbeat_answer a = {granted, index};
    struct buf b = {0};

    heartbeat_answer_put(&b, &a);
    c->done(c, err, err < 0 ? SLICE_NONE : buf_slice(&b));
    buf_fini(&b);
}

Test(lease, it_counts_from_the_sending_however_late_the_answer_is, .init = follower, .fini = end)
{
    uint64_t sent;

    beat();
    sent = clock_boot_us();
    usleep(3000);
    answer_beat(0, true, world.s.v.index);
    cr_assert_gt(around.lease_until_us, clock_boot_us());
    cr_assert_leq(around.lease_until_us, sent + LEASE_US);
}

Test(lease, it_holds_once_the_node_has_applied_what_the_answer_names, .init = follower, .fini = end)
{
    beat();
    answer_beat(0, true, world.s.v.index + 1);
    cr_assert_eq(around.lease_until_us, 0, "it may have been fenced and taken in again, and not know it");
    world.s.v.index++;
    member_topology_changed(m);
    cr_assert_neq(around.lease_until_us, 0);
}

Test(lease, it_ends_when_the_controller_knows_a_newer_start_or_says_no, .init = follower, .fini = end)
{
    uint64_t until;

    beat();
    answer_beat(0, true, world.s.v.index);
    until = around.lease_until_us;
    beat();
    answer_beat(0, false, world.s.v.index);
    cr_assert_eq(around.lease_until_us, until, "what was given stays, and is not prolonged");
    beat();
    answer_beat(ERR_TIMEOUT, false, 0);
    cr_assert_eq(around.lease_until_us, until);
    beat();
    answer_beat(ERR_FENCED, false, 0);
    cr_assert_eq(around.lease_until_us, 0);
}

Test(lease, a_grant_that_waits_is_void_when_the_start_is_outdated, .init = follower, .fini = end)
{
    beat();
    answer_beat(0, true, world.s.v.index + 1);
    beat();
    answer_beat(ERR_FENCED, false, 0);
    world.s.v.index++;
    member_topology_changed(m);
    cr_assert_eq(around.lease_until_us, 0);
}

static struct member_timing timing;

static void tell_timing(void *arg, struct member_timing *ret)
{
    (void)arg;
    *ret = timing;
}

Test(lease, a_node_that_applies_many_heartbeats_late_renews_a_long_one, .init = follower, .fini = end)
{
    m->o.timing_now = tell_timing;
    timing = (struct member_timing){.lease_ms = 600000};
    member_topology_changed(m);
    for (unsigned i = 1; i <= 2 * HEARTBEATS_MAX; i++) {
        beat();
        answer_beat(0, true, world.s.v.index + i);
    }
    cr_assert_eq(around.lease_until_us, 0);
    world.s.v.index++;
    member_topology_changed(m);
    cr_assert_gt(around.lease_until_us, clock_boot_us());
}

Test(lease, a_shorter_one_is_reckoned_with_when_no_longer_one_can_run, .init = follower, .fini = end)
{
    uint64_t sent;

    m->o.timing_now = tell_timing;
    timing = (struct member_timing){.lease_ms = 2000, .failure_timeout_ms = 2100};
    member_topology_changed(m);
    cr_assert_eq(m->plan.first_fence_ms, 2400);
    cr_assert_eq(m->plan.failure_timeout_ms, 2400, "rates of clocks differ");
    beat();
    sent = clock_boot_us();
    answer_beat(0, true, world.s.v.index + 1);
    timing.lease_ms = 1000;
    world.s.v.index++;
    member_topology_changed(m);
    cr_assert_leq(around.lease_until_us, sent + LEASE_US,
                  "of the length that goes with the version it names");
    cr_assert_eq(m->plan.first_fence_ms, 2400, "another may have a lease from before");
    m->former_until_us = 0;
    member_topology_changed(m);
    cr_assert_eq(m->plan.first_fence_ms, 1200);
    cr_assert_eq(m->plan.failure_timeout_ms, 2100);
}

Test(lease, it_is_made_shorter_twice_and_both_former_lengths_count, .init = follower, .fini = end)
{
    m->o.timing_now = tell_timing;
    timing = (struct member_timing){.lease_ms = 3000};
    member_topology_changed(m);
    timing.lease_ms = 2000;
    member_topology_changed(m);
    m->former_until_us = member_now_us() + 50000; /* hardly one of the first length is left */
    timing.lease_ms = 1000;
    member_topology_changed(m);
    cr_assert_geq(m->former_until_us, member_now_us() + 2300000, "and of the second many");
    cr_assert_geq(m->plan.first_fence_ms, 2400);
}

/* ---- the controller's side
 * ------------------------------------------------------------------------ */

static void hear_of(uint32_t node, uint64_t epoch, struct member_condition condition)
{
    struct bus_peer from = {.node_id = node};
    struct heartbeat h = {
        .node_id = node, .node_epoch = epoch, .wall_ms = clock_wall_ms(), .condition = condition};
    struct buf b = {0};

    heartbeat_put(&b, &h);
    controller_handle_heartbeat(m, &from, (struct bus_request *)&from, buf_slice(&b));
    buf_fini(&b);
}

static void hear(uint32_t node, uint64_t epoch)
{
    hear_of(node, epoch, (struct member_condition){0});
}

static void end_round(int err)
{
    struct topology_read *r = around.reads[--around.read_count];

    r->done(r, err, world.s.v.index);
}

static void expect_answer(int err, bool granted)
{
    cr_assert_eq(around.reply_count, 1);
    cr_assert_eq(around.replies[0].err, err, "%s", err_name(around.replies[0].err));
    cr_assert_eq(around.replies[0].granted, granted);
    around.reply_count = 0;
}

Test(lease, it_is_given_after_a_round_to_a_majority_that_began_with_the_heartbeat, .init = controller,
     .fini = end)
{
    hear(2, 1);
    cr_assert_eq(around.reply_count, 0, "another may be the controller, and not know of this node");
    cr_assert_eq(around.read_count, 1);
    end_round(0);
    expect_answer(0, true);
    hear(3, 1);
    end_round(ERR_NOT_LEADER);
    expect_answer(ERR_NOT_LEADER, false);
}

Test(lease, a_new_controller_gets_a_heartbeat_immediately, .init = follower, .fini = end)
{
    beat();
    answer_beat(0, true, world.s.v.index);
    member_topology_changed(m);
    cr_assert_eq(around.call_count, 0);
    around.controller = 3;
    member_topology_changed(m);
    member_topology_changed(m);
    cr_assert_eq(around.call_count, 1);
}

static struct plan_node fact_of(uint32_t node)
{
    struct plan_node facts[WORLD_NODES];
    struct plan_input in = controller_input(m, facts, WORLD_NODES);

    for (unsigned i = 0; i < in.node_count; i++)
        if (facts[i].id == node)
            return facts[i];
    return (struct plan_node){0};
}

Test(lease, a_heartbeat_tells_whether_memory_is_built_and_the_disk_has_room, .init = controller, .fini = end)
{
    hear_of(2, 1, (struct member_condition){.unapplied = 300000, .disk_full = true});
    cr_assert(fact_of(2).building && fact_of(2).full);
    hear_of(2, 1, (struct member_condition){.unapplied = 100000});
    cr_assert(fact_of(2).building && !fact_of(2).full, "it has not caught up yet");
    hear_of(2, 1, (struct member_condition){.unapplied = 1000});
    cr_assert_not(fact_of(2).building);
    hear_of(2, 1, (struct member_condition){.unapplied = 100000});
    cr_assert_not(fact_of(2).building, "a moment of load");
}

Test(lease, the_controllers_own_needs_a_majority_too, .init = controller, .fini = end)
{
    fire(m, &m->beat_timer);
    end_round(ERR_NOT_LEADER);
    cr_assert_eq(around.lease_until_us, 0);
    fire(m, &m->beat_timer);
    end_round(0);
    cr_assert_neq(around.lease_until_us, 0);
}

/* Another controller may have given a lease in between. */
Test(lease, silence_does_not_count_from_a_former_term, .init = controller, .fini = end)
{
    hear(2, 1);
    end_round(0);
    cr_assert(fact_of(2).heard);
    member_leading(m, false, 6);
    member_leading(m, true, 7);
    cr_assert_not(fact_of(2).heard);
}

static uint32_t silence_after_election(uint32_t quiet_ms, uint32_t *ret_elapsed_ms)
{
    uint64_t begun_us = clock_mono_us();
    uint32_t silent_ms;

    around.quiet_us = quiet_ms * 1000ull;
    member_leading(m, true, m->term + 1);
    silent_ms = fact_of(2).silent_ms;
    *ret_elapsed_ms = (uint32_t)((clock_mono_us() - begun_us) / 1000) + 1;
    return silent_ms;
}

Test(lease, a_new_controller_counts_from_the_last_grant_but_leaves_time_to_find_it, .init = controller,
     .fini = end)
{
    uint32_t elapsed_ms, silent_ms = silence_after_election(250, &elapsed_ms);

    cr_assert(silent_ms >= 250 && silent_ms <= 250 + elapsed_ms, "%u", silent_ms);
    silent_ms = silence_after_election(5000, &elapsed_ms);
    cr_assert(silent_ms >= 600 && silent_ms <= 600 + elapsed_ms, "%u", silent_ms);
}

Test(lease, a_round_of_a_former_term_gives_none, .init = controller, .fini = end)
{
    struct topology_read *r;

    hear(2, 1);
    r = around.reads[0];
    around.read_count = 0;
    m->term++; /* led again meanwhile, which member_leading tells a moment later */
    r->done(r, 0, world.s.v.index);
    expect_answer(ERR_NOT_LEADER, false);
}

Test(lease, who_is_being_fenced_or_is_not_that_node_gets_none, .init = controller, .fini = end)
{
    struct buf again = {0};
    struct topo_node n = *topo_node_find(&world.s.v, 3);

    hear(2, 1);
    controller_peer(m, 2)->fencing = true; /* proposed while the round was under way */
    end_round(0);
    expect_answer(0, false);
    topo_cmd_node_enter(&again, &n, false);
    cr_assert_eq(world_apply(&again), 0);
    member_topology_changed(m);
    hear(3, 1);
    end_round(0);
    expect_answer(ERR_FENCED, false);
    cr_assert_not(fact_of(3).heard, "an earlier start is no sign of life");
    hear(3, 2); /* fenced by its start, until it is taken in */
    end_round(0);
    expect_answer(0, false);
}

Test(lease, a_drain_does_not_cancel_a_proposed_fence, .init = controller, .fini = end)
{
    struct buf drain = {0};

    controller_peer(m, 2)->fencing = true;
    topo_cmd_node_drain(&drain, 2, TOPO_DRAIN_REPLICAS);
    cr_assert_eq(world_apply(&drain), 0);
    member_topology_changed(m);
    hear(2, 1);
    end_round(0);
    expect_answer(0, false);
}

/* Node 2 is silent for two seconds, and the tick proposes to fence it. */
static struct topology_proposal *fence(void)
{
    struct topology_proposal *p = NULL;

    controller_peer(m, 2)->heard = true;
    controller_peer(m, 2)->heard_us = member_now_us() - 2000000;
    controller_peer(m, 2)->proposed_us = 0;
    fire(m, &m->tick);
    for (unsigned i = 0; i < around.proposal_count; i++)
        if (CONTAINER_OF(around.proposals[i], struct order, proposal)->node_id == 2)
            p = around.proposals[i];
    cr_assert_not_null(p);
    cr_assert_eq(p->only_term, m->term, "a later controller would give leases meanwhile");
    cr_assert(controller_peer(m, 2)->fencing);
    around.proposal_count = 0;
    return p;
}

/* Returns the silence that the topology records when node 2 refuses connections after 300 ms of it. */
static uint32_t fence_refused(uint32_t level, uint32_t *ret_silent_ms)
{
    struct topo_result result;

    m->o.timing.failure_timeout_ms = 600000;
    world.s.v.level = level;
    hear(3, 1);
    controller_peer(m, 2)->heard = true;
    controller_peer(m, 2)->heard_us = member_now_us() - 300000;
    controller_peer_refused(m, 2, true);
    fire(m, &m->tick);
    *ret_silent_ms = fact_of(2).silent_ms;
    for (unsigned i = 0; i < around.proposal_count; i++)
        if (CONTAINER_OF(around.proposals[i], struct order, proposal)->node_id == 2)
            cr_assert_eq(topo_state_apply(&world.s, buf_slice(&around.proposals[i]->command), &result), 0);
    cr_assert(topo_node_find(&world.s.v, 2)->lease_may_run);
    return topo_node_find(&world.s.v, 2)->silent_ms;
}

Test(lease, a_fence_for_refused_connections_tells_the_silence_before_it, .init = controller, .fini = end)
{
    uint32_t silent_ms, told_ms = fence_refused(LAST_GRANT_LEVEL, &silent_ms);

    cr_assert(told_ms >= 300 && told_ms <= silent_ms, "%u", told_ms);
}

Test(lease, the_previous_release_is_told_no_silence, .init = controller, .fini = end)
{
    cr_assert_eq(fence_refused(LAST_GRANT_LEVEL - 1, &(uint32_t){0}), 0);
}

static void refuse(struct topology_proposal *p, int err)
{
    p->err = err;
    p->done(p);
}

Test(lease, a_node_whose_fencing_found_no_space_gets_one_when_it_is_heard_again, .init = controller,
     .fini = end)
{
    refuse(fence(), ERR_NOSPACE);
    hear(2, 1);
    end_round(0);
    expect_answer(0, true);
}

Test(lease, there_is_none_while_a_fencing_may_still_come, .init = controller, .fini = end)
{
    struct topology_proposal *first = fence();

    refuse(fence(), ERR_NOSPACE);
    hear(2, 1);
    end_round(0);
    expect_answer(0, false);
    refuse(first, ERR_TIMEOUT);
    refuse(fence(), ERR_NOSPACE);
    hear(2, 1);
    end_round(0);
    expect_answer(0, false);
}

static void alone(void)
{
    m = surround_of(1, 1, 1);
    member_leading(m, true, 5);
}

Test(lease, a_group_of_one_takes_its_node_in_after_each_start, .init = alone, .fini = end)
{
    struct buf again = {0};
    struct topo_node n = *topo_node_find(&world.s.v, 1);

    cr_assert_eq(around.lease_until_us, UINT64_MAX);
    topo_cmd_node_enter(&again, &n, false);
    cr_assert_eq(world_apply(&again), 0);
    member_topology_changed(m);
    cr_assert_leq(around.lease_until_us, clock_boot_us() + LEASE_US, "fenced by its start");
    fire(m, &m->beat_timer);
    fire(m, &m->tick);
    cr_assert_eq(around.proposal_count, 1, "nobody else could hear it");
    cr_assert_eq(CONTAINER_OF(around.proposals[0], struct order, proposal)->node_id, 1);
    cr_assert_eq(world_state(1, TOPO_NODE_ACTIVE), 0);
    member_topology_changed(m);
    cr_assert_eq(around.lease_until_us, UINT64_MAX);
}

/* ---- what people are told ---- */

Test(events, what_happens_to_partitions_one_by_one_is_one_event, .init = controller, .fini = end)
{
    struct member_event all[64];
    unsigned n, left = 0;

    world_place();
    member_applied(m, &world.s.v, clock_wall_ms());
    for (uint32_t i = 0; i < 4; i++) {
        struct topo_partition_change c;
        struct buf b = {0};

        topo_change_of(&c, world_at(i));
        topo_set_remove(&c.insync, c.leader == 3 ? 2 : 3);
        topo_cmd_partition_change(&b, 1, &c, 1);
        cr_assert_eq(world_apply(&b), 0);
        member_applied(m, &world.s.v, clock_wall_ms());
    }
    n = member_events(m, all, ARRAY_LEN(all));
    for (unsigned i = 0; i < n; i++)
        left += strstr(all[i].text, "left the ISR") != NULL;
    cr_assert_eq(left, 2, "of node 2 and of node 3");
    cr_assert_not_null(strstr(all[n - 1].text, "left the ISR"));
}

static bool is_slow_at(uint32_t age_ms)
{
    struct heartbeat h = {.node_id = 2, .node_epoch = controller_peer(m, 2)->epoch};

    h.condition.replication_age_ms = age_ms;
    controller_heartbeat(m, &h, member_now_us());
    return controller_peer(m, 2)->slow;
}

/* Else a long message on a slow machine chases its leadership from node to node. */
Test(lease, a_node_may_stand_still_for_as_long_as_a_replica_may_lag, .init = controller, .fini = end)
{
    m->o.timing_now = tell_timing;
    timing = (struct member_timing){.replica_lag_max_ms = 100};
    member_topology_changed(m);
    cr_assert(!is_slow_at(2000) && is_slow_at(2001) && is_slow_at(1001) && !is_slow_at(1000));
    timing.replica_lag_max_ms = 30000;
    member_topology_changed(m);
    cr_assert(!is_slow_at(30000) && is_slow_at(30001));
}

static void hear_clock(uint32_t node, int64_t wall_ms, uint64_t now_us)
{
    for (int i = 0; i < SKEWS; i++)
        controller_heartbeat(m, &(struct heartbeat){.node_id = node, .node_epoch = 1, .wall_ms = wall_ms},
                             now_us);
}

/* An hour passes on every clock except the wall clock of the controller, node 1. */
Test(lease, a_step_of_the_controllers_clock_gives_no_other_node_skew, .init = controller, .fini = end)
{
    const int64_t hour_ms = 3600000, wall_ms = clock_wall_ms();
    const uint64_t now_us = member_now_us(), later_us = now_us + (uint64_t)hour_ms * 1000;

    hear_clock(3, wall_ms, now_us);
    hear_clock(2, wall_ms + hour_ms, later_us);
    hear_clock(1, wall_ms, later_us);
    controller_tick(m);
    cr_assert(fact_of(1).clock_off && !fact_of(2).clock_off && !fact_of(3).clock_off);
}

static bool end_is_known(uint32_t node)
{
    int32_t epoch;
    int64_t offset;

    member_topology_changed(m);
    return ends_get(m, 0, node, &epoch, &offset);
}

Test(ends, they_hold_until_their_node_starts_again_or_somebody_leads, .init = controller, .fini = end)
{
    struct topo_partition_change c;
    struct buf b = {0};

    world_place();
    for (uint32_t id = 1; id <= 3; id++)
        world_enter(id, "", true);
    for (uint32_t id = 1; id <= 3; id++)
        world_state(id, TOPO_NODE_ACTIVE);
    cr_assert_eq(world_at(0)->leader, 0);
    around.call_count = 0;
    ends_want(m, 0);
    for (unsigned i = 0; i < around.call_count; i++)
        around.calls[i].call->done(around.calls[i].call, 0, SLICE_LIT("\0"));
    cr_assert(end_is_known(2) && end_is_known(3));
    world_enter(2, "", true);
    cr_assert(!end_is_known(2) && end_is_known(3), "it may have lost its tail once more");
    topo_change_of(&c, world_at(0));
    c.unclean = true;
    c.leader = 1;
    topo_set_add(&c.insync, 1);
    topo_cmd_partition_change(&b, 1, &c, 1);
    cr_assert_eq(world_apply(&b), 0);
    cr_assert_not(end_is_known(3), "its log may grow");
}

/* Whether the controller proposes to remove node 3, which has been empty for long. */
static bool removes(enum topo_drain drain, enum topo_node_state second)
{
    unsigned before = around.proposal_count;
    struct buf b = {0};

    topo_cmd_node_drain(&b, 3, drain);
    cr_assert_eq(world_apply(&b), 0);
    world_state(2, second);
    member_topology_changed(m);
    controller_peer(m, 3)->empty_us = 1;
    m->retired_us = 0;
    retire_tick(m);
    return around.proposal_count > before &&
           around.proposals[before]->command.data[0] == TOPO_CMD_NODE_REMOVE;
}

Test(retire, a_node_is_removed_while_it_is_to_go_and_a_majority_stays, .init = controller, .fini = end)
{
    struct buf b = {0};

    topo_cmd_retire(&b, 3, 0);
    cr_assert_eq(world_apply(&b), 0);
    cr_assert_not(removes(TOPO_DRAIN_LEADERS, TOPO_NODE_ACTIVE), "the setting alone does nothing");
    cr_assert_not(removes(TOPO_DRAIN_REPLICAS, TOPO_NODE_FENCED), "node 1 alone could not go on");
    cr_assert(removes(TOPO_DRAIN_REPLICAS, TOPO_NODE_ACTIVE));
}

Test(lease, heartbeats_of_a_large_cluster_share_a_round, .fini = end)
{
    m = surround_of(6, 1, 1);
    member_leading(m, true, 5);
    around.read_count = 0;
    hear(2, topo_node_find(&world.s.v, 2)->epoch);
    hear(3, topo_node_find(&world.s.v, 3)->epoch);
    cr_assert_eq(around.read_count, 0);
    fire(m, &m->tick);
    fire(m, &m->tick);
    cr_assert(around.read_count == 2 && around.reply_count == 0);
    end_round(0);
    cr_assert(around.replies[0].granted);
}
