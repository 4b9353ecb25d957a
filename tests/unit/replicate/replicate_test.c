/* Replication of main logs: three nodes in one process. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/reassignment_settings.h"
#include "partition/former_lease.h"
#include "random.h"
#include "sim.h"

static struct sim s;

static uint32_t leader_of(const char *key)
{
    return sim_leader(&s, sim_partition_of(&s, key));
}

/* On whoever leads; a leader that is just being stepped is asked again. */
static int set(const char *key, const char *value, int64_t *ret_end)
{
    int err = 0;

    for (int i = 0; i < 5000; i++) {
        err = sim_set(&s, leader_of(key), key, value, ret_end);
        if (err != ERR_NOT_LEADER && err != ERR_AGAIN && err != ERR_BUSY)
            return err;
        sim_nap();
    }
    return err;
}

static const char *get(uint32_t node, const char *key, bool stale)
{
    static char out[64];

    return sim_get(&s, node, key, out, sizeof(out), stale) == 0 ? out : "(refused)";
}

static struct log *main_log(uint32_t node, uint32_t partition)
{
    return partition_main_log(sim_partition(&s, node, partition));
}

static bool plays(uint32_t node, enum partition_role role)
{
    return partition_role(sim_partition(&s, node, 0)) == role;
}

static uint32_t other(uint32_t leader)
{
    return leader % s.nodes + 1;
}

static void fill(int from, int to)
{
    char value[1024];

    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    for (int i = from; i < to; i++) {
        char key[32];

        snprintf(key, sizeof(key), "key:%d", i % 700);
        cr_assert_eq(set(key, value, NULL), 0);
    }
}

Test(replicate, what_is_written_to_a_leader_is_in_all_its_replicas)
{
    sim_init(&s, 3, 4);
    sim_begin(&s, 3);
    for (int i = 0; i < 500; i++) {
        char key[32];

        snprintf(key, sizeof(key), "key:%d", i);
        cr_assert_eq(set(key, "value", NULL), 0);
    }
    cr_assert(SIM_WAIT(sim_equal(&s)));
    for (uint32_t p = 0; p < s.partitions; p++) {
        for (uint32_t n = 1; n <= 3; n++)
            cr_assert_eq(log_hw(main_log(n, p)), log_end(main_log(n, p)));
        cr_assert_eq(sim_insync(&s, p), 3);
    }
    sim_end(&s);
}

Test(replicate, a_follower_serves_only_who_asked_for_stale_reads)
{
    uint32_t leader;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert_eq(sim_set(&s, other(leader), "k", "w", NULL), ERR_NOT_LEADER);
    cr_assert_str_eq(get(other(leader), "k", false), "(refused)");
    cr_assert(SIM_WAIT(strcmp(get(other(leader), "k", true), "v") == 0));
    sim_end(&s);
}

Test(replicate, after_a_failover_what_was_committed_is_there_and_the_old_leader_follows)
{
    uint32_t old, now;
    int64_t end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    old = leader_of("k");
    cr_assert_eq(set("k", "first", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(old, 0)) >= end));
    sim_stop(&s, old);
    sim_fence(&s, old, false);
    now = leader_of("k");
    cr_assert(now != 0 && now != old);
    cr_assert_eq(set("j", "second", NULL), 0);
    cr_assert_str_eq(get(now, "k", false), "first");
    sim_start(&s, old);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert(SIM_WAIT(sim_equal(&s)));
    cr_assert_eq(partition_role(sim_partition(&s, old, 0)), PARTITION_FOLLOWER);
    sim_end(&s);
}

Test(replicate, a_cut_off_leader_gives_up_what_only_it_had)
{
    uint32_t old, now;
    int64_t end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    old = leader_of("k");
    cr_assert_eq(set("k", "kept", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(old, 0)) >= end));
    sim_isolate(&s, old, true);
    /* It does not hear of its end yet: at level leader it still takes writes. */
    s.node[old].up = false;
    for (int i = 0; i < 50; i++)
        cr_assert_eq(sim_set(&s, old, "k", "lost", NULL), 0);
    cr_assert_eq(log_hw(main_log(old, 0)), end);
    sim_fence(&s, old, false);
    now = leader_of("k");
    cr_assert_neq(now, old);
    cr_assert_eq(set("j", "other", NULL), 0);
    s.node[old].up = true;
    sim_isolate(&s, old, false);
    sim_activate(&s, old);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert_str_eq(get(old, "k", true), "kept");
    cr_assert_str_eq(get(old, "j", true), "other");
    sim_end(&s);
}

Test(replicate, a_lagging_follower_leaves_the_set_and_comes_back)
{
    uint32_t leader, gone;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    gone = other(leader);
    sim_isolate(&s, gone, true);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    cr_assert(!sim_is_insync(&s, 0, gone));
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    cr_assert(partition_quorum_ok(sim_partition(&s, leader, 0)));
    sim_isolate(&s, gone, false);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

Test(replicate, below_min_insync_nothing_is_committed)
{
    uint32_t leader;
    int64_t hw;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    hw = log_hw(main_log(leader, 0));
    for (uint32_t n = 1; n <= 3; n++)
        if (n != leader)
            sim_isolate(&s, n, true);
    cr_assert_eq(set("k", "w", NULL), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 1));
    cr_assert(SIM_WAIT(!partition_quorum_ok(sim_partition(&s, leader, 0))));
    cr_assert(SIM_WAIT(log_durable(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    for (int i = 0; i < 50; i++)
        sim_nap();
    cr_assert_eq(log_hw(main_log(leader, 0)), hw);
    for (uint32_t n = 1; n <= 3; n++)
        sim_isolate(&s, n, false);
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3 && partition_quorum_ok(sim_partition(&s, leader, 0))));
    sim_end(&s);
}

static void set_min_insync(uint32_t min_insync)
{
    struct buf command = {0};

    topo_cmd_cluster_settings(&command, 3, min_insync);
    cr_assert_eq(sim_apply(&s, &command), 0);
}

static void leave_alone(uint32_t leader)
{
    for (uint32_t n = 1; n <= 3; n++)
        if (n != leader)
            sim_isolate(&s, n, true);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 1));
}

/* The records of the partitions stay as they are when it changes. */
Test(replicate, another_min_insync_counts_at_once)
{
    uint32_t leader;
    struct log *l;
    int64_t hw;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    l = main_log(leader, 0);
    leave_alone(leader);
    cr_assert(SIM_WAIT(!partition_quorum_ok(sim_partition(&s, leader, 0))));
    set_min_insync(1);
    cr_assert(SIM_WAIT(partition_quorum_ok(sim_partition(&s, leader, 0))));
    cr_assert(SIM_WAIT(log_hw(l) == log_end(l)));
    set_min_insync(2);
    cr_assert(SIM_WAIT(!partition_quorum_ok(sim_partition(&s, leader, 0))));
    hw = log_hw(l);
    cr_assert_eq(set("k", "w", NULL), 0);
    for (int i = 0; i < 300; i++)
        sim_nap();
    cr_assert_eq(log_hw(l), hw);
    sim_end(&s);
}

/* Who left the set below the old bar was eligible, since nothing was committed from then on. */
Test(replicate, who_lacks_what_was_committed_below_the_former_min_insync_is_not_elected)
{
    struct topo_partition_change c;
    struct buf command = {0};
    uint32_t leader;
    int64_t end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    leave_alone(leader);
    set_min_insync(1);
    /* The record goes on for another reason: another is the first choice. */
    do {
        pthread_mutex_lock(&s.mutex);
        topo_change_of(&c, topo_partition_at(&s.state.v, 0));
        pthread_mutex_unlock(&s.mutex);
        c.replicas.nodes[0] = other(leader);
        c.replicas.nodes[1] = leader;
        c.replicas.nodes[2] = other(other(leader));
        topo_cmd_partition_change(&command, leader, &c, 1);
    } while (sim_apply(&s, &command) == ERR_MISMATCH);
    cr_assert_eq(set("k", "w", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) >= end));
    sim_stop(&s, leader);
    sim_fence(&s, leader, false);
    for (uint32_t n = 1; n <= 3; n++)
        if (n != leader)
            sim_isolate(&s, n, false);
    cr_assert_eq(leader_of("k"), 0);
    sim_start(&s, leader);
    cr_assert(SIM_WAIT(leader_of("k") != 0 && plays(leader_of("k"), PARTITION_LEADER)));
    cr_assert_str_eq(get(leader_of("k"), "k", false), "w");
    sim_end(&s);
}

Test(replicate, alone_in_the_set_a_leader_commits_what_it_has_synced)
{
    uint32_t leader;

    sim_init(&s, 2, 1);
    s.sync_ms = 3600 * 1000; /* only when asked */
    sim_begin(&s, 2);
    leader = leader_of("k");
    sim_isolate(&s, other(leader), true);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 1));
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    cr_assert_eq(log_durable(main_log(leader, 0)), log_end(main_log(leader, 0)));
    sim_end(&s);
}

/* A new leader with a log that nobody appends to: it hears nothing of a follower, which is no sign that it has everything. */
Test(replicate, a_member_that_left_is_needed_until_the_leader_has_synced)
{
    uint32_t leader;
    struct log *l;
    int64_t end;

    sim_init(&s, 2, 1);
    s.fsync = LOG_FSYNC_INTERVAL;
    s.sync_ms = 600000; /* rounds come only when asked for */
    sim_begin(&s, 2);
    leader = sim_leader(&s, 0);
    l = main_log(leader, 0);
    cr_assert_eq(set("a", "1", &end), 0);
    cr_assert(SIM_WAIT(log_hw(l) >= end));
    cr_assert_lt(log_durable(l), end, "both have it, and neither on its disk");
    sim_fence(&s, other(leader), false);
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    cr_assert_geq(log_durable(l), end);
    sim_end(&s);
}

/* Whoever joins has it in memory, too, and may lose it with the same power. */
Test(replicate, a_member_that_left_is_needed_though_another_joins)
{
    uint32_t leader, leaves, joins;
    struct log *l;
    int64_t end;

    sim_init(&s, 3, 1);
    s.fsync = LOG_FSYNC_INTERVAL;
    s.sync_ms = 600000; /* rounds come only when asked for */
    sim_begin(&s, 3);
    leader = sim_leader(&s, 0);
    leaves = leader % 3 + 1;
    joins = leaves % 3 + 1;
    l = main_log(leader, 0);
    sim_fence(&s, joins, false); /* it goes on fetching */
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    cr_assert_eq(set("a", "1", &end), 0);
    cr_assert(SIM_WAIT(log_hw(l) >= end && log_end(main_log(joins, 0)) >= end));
    cr_assert_lt(log_durable(l), end);
    sim_fence(&s, leaves, false);
    sim_activate(&s, joins);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, joins)));
    cr_assert_geq(log_durable(l), end);
    sim_end(&s);
}

struct held {
    struct log_commit commit;
    struct log *log;
    int64_t end;
    _Atomic int err; /* 1: not told yet */
};

static void held_done(struct log_commit *c, int err)
{
    CONTAINER_OF(c, struct held, commit)->err = err;
}

static void hold(struct worker *w, void *arg)
{
    struct held *h = arg;

    log_commit_init(&h->commit, w, held_done);
    log_commit_add(&h->commit, h->log, h->end);
    cr_assert(!log_commit_arm(&h->commit));
}

/* Other records take the place of those that it waits for, and are committed. */
Test(replicate, a_deposed_leader_answers_nobody_by_what_its_successor_commits)
{
    struct held h = {.err = 1};

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert_eq(sim_set(&s, 1, "k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_isolate(&s, 1, true);
    cr_assert_eq(sim_set(&s, 1, "k", "lost", &h.end), 0);
    h.log = main_log(1, 0);
    worker_run(workers_get(s.node[1].ws, 0), hold, &h);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    for (int i = 0; i < 3; i++)
        cr_assert_eq(sim_set(&s, 2, "k", "kept", NULL), 0);
    sim_isolate(&s, 1, false);
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(sim_equal(&s) && log_hw(h.log) > h.end));
    cr_assert(SIM_WAIT(h.err != 1));
    cr_assert_eq(h.err, ERR_NOT_LEADER);
    sim_end(&s);
}

/* R11: where its own end of the last epoch that both have comes before the leader's, the follower's counts. */
Test(replicate, what_was_written_beside_a_longer_epoch_goes)
{
    int64_t end;

    sim_without_majority_commit();
    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert_eq(sim_set(&s, 1, "k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_isolate(&s, 3, true);
    for (int i = 0; i < 5; i++)
        cr_assert_eq(sim_set(&s, 1, "k", "w", &end), 0);
    cr_assert(SIM_WAIT(log_end(main_log(2, 0)) == end));
    sim_fence(&s, 1, false);
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 3, 0)) == PARTITION_LEADER));
    for (int i = 0; i < 3; i++)
        cr_assert_eq(sim_set(&s, 3, "k", "alone", NULL), 0);
    sim_fence(&s, 3, false);
    sim_activate(&s, 2);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) == 2 && partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    cr_assert_eq(sim_set(&s, 2, "k", "x", NULL), 0);
    sim_isolate(&s, 3, false);
    sim_activate(&s, 3);
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

Test(replicate, a_follower_that_a_new_leader_never_hears_of_leaves_the_set)
{
    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(leader_of("k"), 1);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s) && sim_insync(&s, 0) == 3));
    sim_isolate(&s, 3, true);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) == 2 && partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, 3)));
    cr_assert(SIM_WAIT(log_hw(main_log(2, 0)) == log_end(main_log(2, 0))));
    sim_end(&s);
}

/* It is in the set, so it may be the next leader: what it was not heard to have is not committed. */
Test(replicate, a_member_of_the_set_that_was_not_heard_yet_holds_the_watermark)
{
    int64_t end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s) && sim_insync(&s, 0) == 3));
    sim_isolate(&s, 3, true);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) == 2 && partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    cr_assert_eq(set("k", "w", &end), 0);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, 3)));
    cr_assert_lt(log_hw(main_log(2, 0)), end, "alone, below min_insync");
    sim_end(&s);
}

Test(replicate, wait_counts_in_sync_followers_once_the_write_is_committed)
{
    uint32_t leader;
    int64_t end;
    struct partition *p;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    leader = leader_of("k");
    p = sim_partition(&s, leader, 0);
    cr_assert_eq(set("k", "v", &end), 0);
    cr_assert(SIM_WAIT(replication_acked(s.node[leader].r, p, end, false) == 2));
    cr_assert(SIM_WAIT(replication_acked(s.node[leader].r, p, end, true) == 2));
    cr_assert_eq(replication_acked(s.node[leader].r, p, end + 1, false), 0);
    sim_end(&s);
}

/* `shorter_ms`: what cluster.lease is set to before the leader dies; 0: it stays. */
static void succeed_within_a_lease(uint32_t shorter_ms)
{
    uint32_t old, now;
    int64_t end, hw;
    uint64_t begun;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    old = leader_of("k");
    cr_assert_eq(set("k", "v", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(old, 0)) >= end));
    begun = clock_mono_us();
    for (uint32_t id = 1; id <= 3 && shorter_ms != 0; id++)
        replication_set_timing(s.node[id].r, shorter_ms, 1000);
    sim_stop(&s, old);
    sim_fence(&s, old, true);
    now = leader_of("k");
    cr_assert_eq(set("k", "w", &end), 0);
    for (int i = 0; i < 60; i++)
        sim_nap();
    hw = log_hw(main_log(now, 0));
    cr_assert(hw < end || clock_mono_us() - begun > 200000); /* or the machine was so slow that the lease had ended */
    cr_assert(SIM_WAIT(log_hw(main_log(now, 0)) >= end));
    sim_end(&s);
}

Test(replicate, a_successor_commits_nothing_while_the_old_lease_may_run)
{
    succeed_within_a_lease(0);
}

Test(replicate, a_lease_that_was_longer_is_waited_for)
{
    succeed_within_a_lease(1);
}

Test(replicate, the_silence_before_a_fence_is_deducted_from_the_wait)
{
    enum { LEASE_MS = 100000, SILENT_MS = 50000, LEFT_US = (LEASE_MS * 6 / 5 - SILENT_MS) * 1000 };
    uint64_t fenced_us, end_us;
    struct buf b = {0};
    uint32_t old;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    old = leader_of("k");
    for (uint32_t id = 1; id <= 3; id++)
        replication_set_timing(s.node[id].r, LEASE_MS, 1000);
    sim_stop(&s, old);
    fenced_us = clock_mono_us();
    topo_cmd_node_state(&b, old, sim_epoch(&s, old), TOPO_NODE_FENCED, TOPO_NODE_LEASE_MAY_RUN);
    topo_cmd_node_state_add_silence(&b, SILENT_MS);
    cr_assert_eq(sim_apply(&s, &b), 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, leader_of("k"), 0)) == PARTITION_LEADER));
    end_us = partition_former_lease_end(sim_partition(&s, leader_of("k"), 0));
    cr_assert_geq(end_us, fenced_us + LEFT_US);
    cr_assert_leq(end_us, clock_mono_us() + LEFT_US);
    sim_end(&s);
}

Test(replicate, a_handover_neither_restarts_nor_drops_the_wait_for_a_fenced_leader)
{
    uint32_t old, first, second;
    uint64_t fenced_us, end_us;
    int64_t end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    old = leader_of("k");
    sim_stop(&s, old);
    fenced_us = clock_mono_us();
    sim_fence(&s, old, true);
    first = leader_of("k");
    second = 1 + 2 + 3 - old - first;
    cr_assert_eq(set("k", "v", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(first, 0)) >= end));
    end_us = partition_former_lease_end(sim_partition(&s, second, 0));
    cr_assert_geq(end_us, fenced_us + 240000); /* 1.2 leases */
    replication_hand_over(s.node[first].r, 0, second);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, second, 0)) == PARTITION_LEADER));
    cr_assert_eq(partition_former_lease_end(sim_partition(&s, second, 0)), end_us);
    sim_end(&s);
}

Test(replicate, a_handover_moves_the_leadership_and_loses_nothing)
{
    uint32_t from, to;
    int written = 0;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    from = leader_of("k");
    to = other(from);
    for (int round = 0; round < 4; round++) {
        uint32_t leader = leader_of("k");

        cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
        replication_hand_over(s.node[leader].r, 0, leader == from ? to : from);
        for (int i = 0; i < 200; i++, written++) {
            char key[32];

            snprintf(key, sizeof(key), "key:%d", written);
            cr_assert_eq(set(key, "v", NULL), 0);
        }
        cr_assert(SIM_WAIT(leader_of("k") != leader));
        cr_assert(SIM_WAIT(partition_role(sim_partition(&s, leader_of("k"), 0)) == PARTITION_LEADER));
    }
    for (int i = 0; i < written; i++) {
        char key[32];

        snprintf(key, sizeof(key), "key:%d", i);
        cr_assert_str_eq(get(leader_of("k"), key, false), "v");
    }
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

static bool disk_stalls; /* atomic */

static void wait_for_disk(struct bg_job *job)
{
    (void)job;
    while (__atomic_load_n(&disk_stalls, __ATOMIC_SEQ_CST))
        sim_nap();
}

static void stall_round(void *arg)
{
    wait_for_disk(arg);
}

Test(replicate, a_handover_does_not_wait_for_other_background_jobs)
{
    static struct bg_job jobs[8];
    uint32_t from, to;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3 && sim_equal(&s)));
    from = leader_of("k");
    to = other(from);
    __atomic_store_n(&disk_stalls, true, __ATOMIC_SEQ_CST);
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++) {
        jobs[i].run = wait_for_disk;
        bg_submit(s.node[from].ws, BG_REPLICATE, &jobs[i]);
    }
    replication_hand_over(s.node[from].r, 0, to);
    cr_expect(SIM_WAIT(leader_of("k") == to));
    log_store_set_cut(s.node[from].store, NULL, stall_round, NULL);
    (void)log_store_request_round(s.node[from].store);
    cr_expect(SIM_WAIT(partition_role(sim_partition(&s, from, 0)) == PARTITION_FOLLOWER), "nor does the change of role");
    __atomic_store_n(&disk_stalls, false, __ATOMIC_SEQ_CST);
    sim_end(&s);
}

/* What is ready in queue 7, which is in memory, where its partition is led; -1: nowhere at the moment. */
static int64_t in_memory(unsigned add)
{
    uint32_t leader = leader_of("k");
    struct partition *p = leader == 0 ? NULL : sim_partition(&s, leader, 0);
    struct queue_message m = {.properties = SLICE_LIT("\0\0"), .expiration_ms = -1};
    struct partition_guard g;
    struct queue_spec spec;
    struct queue *q;
    int64_t ready = -1;

    if (p == NULL) /* during an election */
        return -1;
    queue_spec_init(&spec, 7);
    partition_enter_background(p, 0, &g);
    if (partition_role(p) == PARTITION_LEADER && queue_open(partition_queues(p), &spec, 1000, &q) == 0) {
        while (add-- > 0)
            cr_assert_eq(queue_publish(q, &m, 1000, NULL), 0);
        ready = (int64_t)queue_ready(q);
    }
    (void)partition_leave(&g);
    return ready;
}

static void hand_over(uint32_t leader, uint32_t to)
{
    for (int i = 0; i < 20 && leader_of("k") != to; i++) { /* one that cannot drain in time is given up */
        replication_hand_over(s.node[leader].r, 0, to);
        for (int k = 0; k < 500 && leader_of("k") != to; k++)
            sim_nap();
    }
    cr_assert_eq(leader_of("k"), to);
}

Test(replicate, queues_in_memory_follow_the_leadership_and_stay_when_its_epoch_changes)
{
    struct topo_partition_change c;
    struct buf command = {0};
    uint32_t leader, to;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert_eq(in_memory(100), 100);
    leader = leader_of("k");
    to = other(leader);
    hand_over(leader, to);
    cr_assert(SIM_WAIT(in_memory(0) == 100));
    cr_assert_eq(in_memory(20), 120);
    /* A replica is dropped (R27): the same node leads on. */
    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    topo_set_remove(&c.replicas, leader);
    topo_set_remove(&c.insync, leader);
    topo_cmd_partition_change(&command, to, &c, 1);
    cr_assert_eq(sim_apply(&s, &command), 0);
    cr_assert(SIM_WAIT(partition_epoch(sim_partition(&s, to, 0)) == 3));
    cr_assert(SIM_WAIT(in_memory(0) >= 0));
    cr_assert_eq(in_memory(0), 120);
    /* A crash loses them. The last replica is elected only if the leader has lowered the lag allowance first. */
    cr_assert(SIM_WAIT(sim_lag_allowance(&s, 0) == 0));
    sim_stop(&s, to);
    sim_fence(&s, to, false);
    cr_assert(SIM_WAIT(in_memory(0) == 0));
    sim_end(&s);
}

/* What the successor lacks of the main log when it gets them may be long. */
/* tier: slow */
Test(replicate, queues_in_memory_arrive_before_a_long_value_does)
{
    char *value = mem_calloc(1, (24 << 20) + 1);
    uint32_t to;

    memset(value, 'v', 24 << 20);
    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert_eq(in_memory(10), 10);
    for (int round = 0; round < 4; round++) {
        to = other(leader_of("k"));
        cr_assert_eq(set("k", value, NULL), 0);
        hand_over(leader_of("k"), to);
        cr_assert(SIM_WAIT(in_memory(0) >= 0));
        cr_assert_eq(in_memory(0), 10);
    }
    sim_end(&s);
    mem_free(value);
}

/* Rule 21: the topology may have moved the leadership already. */
Test(replicate, a_handover_without_an_answer_lets_nobody_in)
{
    struct topo_partition_change c;
    struct buf command = {0};

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST); /* the leader from the controller */
    for (int i = 0; i < 20 && !plays(1, PARTITION_PARKED); i++) { /* one that cannot drain in time is given up */
        replication_hand_over(s.node[1].r, 0, 2);
        for (int k = 0; k < 400; k++)
            sim_nap();
    }
    for (int k = 0; k < 200; k++) {
        cr_assert(plays(1, PARTITION_PARKED));
        sim_nap();
    }
    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    c.leader = 2;
    topo_cmd_partition_change(&command, 1, &c, 1);
    cr_assert_eq(sim_apply(&s, &command), 0);
    cr_assert(SIM_WAIT(plays(2, PARTITION_LEADER) && plays(1, PARTITION_FOLLOWER)));
    sim_end(&s);
}

static uint32_t version_of(uint32_t partition)
{
    uint32_t version;

    pthread_mutex_lock(&s.mutex);
    version = topo_partition_at(&s.state.v, partition)->version;
    pthread_mutex_unlock(&s.mutex);
    return version;
}

/* Parks node 1, whose proposal gets no answer. */
static void hand_over_unheard(void)
{
    cr_assert_eq(set("k", "v", NULL), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST);
    s.unanswered = 0;
    for (int i = 0; i < 20 && __atomic_load_n(&s.unanswered, __ATOMIC_SEQ_CST) == 0; i++) {
        replication_hand_over(s.node[1].r, 0, 2);
        for (int k = 0; k < 400 && __atomic_load_n(&s.unanswered, __ATOMIC_SEQ_CST) == 0; k++)
            sim_nap();
    }
    cr_assert(plays(1, PARTITION_PARKED));
}

/* It was lost on its way, and the record will never go on by itself. */
Test(replicate, a_handover_whose_proposal_was_lost_is_settled)
{
    uint32_t version;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    hand_over_unheard();
    version = version_of(0);
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(version_of(0) != version));
    cr_assert(SIM_WAIT(plays(leader_of("k"), PARTITION_LEADER)));
    cr_assert_eq(set("k", "w", NULL), 0);
    sim_end(&s);
}

/* The lease ends and comes back before the proposal is applied: who let clients in meanwhile would lose what they wrote. */
Test(replicate, a_handover_without_an_answer_lets_nobody_in_when_the_lease_comes_back)
{
    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    hand_over_unheard();
    partitions_set_lease(s.node[1].ps, 1);
    for (int k = 0; k < 600; k++)
        sim_nap();
    cr_assert_eq(sim_set(&s, 1, "k", "w", NULL), ERR_NO_LEASE);
    partitions_set_lease(s.node[1].ps, UINT64_MAX);
    for (int k = 0; k < 600; k++) {
        cr_assert_neq(sim_set(&s, 1, "k", "w", NULL), 0);
        sim_nap();
    }
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(plays(2, PARTITION_LEADER) && plays(1, PARTITION_FOLLOWER)));
    sim_end(&s);
}

/* The message that takes them back is lost, and what the successor has is a thing of the past when it leads after all. */
Test(replicate, queues_in_memory_do_not_come_back_when_a_handover_was_given_up)
{
    int64_t end;

    sim_without_majority_commit();
    sim_init(&s, 3, 1);
    s.lag_max_ms = 20000;
    sim_begin(&s, 3);
    cr_assert_eq(in_memory(100), 100);
    cr_assert_eq(set("k", "v", &end), 0);
    cr_assert(SIM_WAIT(log_end(main_log(2, 0)) == end)); /* it follows */
    sim_isolate(&s, 3, true);                            /* it is in sync, and keeps the others from draining */
    replication_hand_over(s.node[1].r, 0, 2);
    cr_assert(SIM_WAIT(plays(1, PARTITION_PARKED)));
    for (int i = 0; i < 80; i++)
        sim_nap();
    sim_isolate(&s, 2, true);
    cr_assert(SIM_WAIT(plays(1, PARTITION_LEADER)));
    cr_assert_eq(in_memory(20), 120);
    sim_isolate(&s, 2, false);
    cr_assert(SIM_WAIT(log_end(main_log(2, 0)) == log_end(main_log(1, 0))));
    sim_stop(&s, 1);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(in_memory(0) >= 0));
    cr_assert_eq(in_memory(0), 0);
    sim_end(&s);
}

Test(replicate, who_leaves_hands_everything_over_first)
{
    sim_init(&s, 3, 8);
    sim_begin(&s, 3);
    fill(0, 50);
    for (uint32_t p = 0; p < s.partitions; p++)
        cr_assert(SIM_WAIT(sim_insync(&s, p) == 3));
    replication_leave(s.node[1].r, 5000);
    for (uint32_t p = 0; p < s.partitions; p++)
        cr_assert_neq(sim_leader(&s, p), 1);
    fill(50, 100);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

Test(replicate, a_handover_that_cannot_drain_is_given_up)
{
    uint32_t leader, to;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 5000;
    sim_begin(&s, 3);
    leader = leader_of("k");
    to = other(leader);
    sim_isolate(&s, to, true);
    cr_assert_eq(set("k", "v", NULL), 0);
    replication_hand_over(s.node[leader].r, 0, to);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, leader, 0)) == PARTITION_PARKED));
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, leader, 0)) == PARTITION_LEADER));
    cr_assert(SIM_WAIT(__atomic_load_n(&s.node[leader].told_leading, __ATOMIC_ACQUIRE) == 2), "when it opened, and now");
    cr_assert_eq(leader_of("k"), leader);
    cr_assert_eq(set("k", "w", NULL), 0);
    sim_isolate(&s, to, false);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

/* What a former leader wrote alone parts from the others' log before that begins: nothing in it tells where. */
Test(replicate, who_parted_before_the_leaders_log_begins_keeps_nothing_of_it)
{
    int64_t parted, end = 0;

    sim_init(&s, 3, 1);
    s.segment_bytes = 128 << 10;
    sim_begin(&s, 3);
    fill(0, 50);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    parted = log_end(main_log(1, 0));
    sim_isolate(&s, 1, true);
    for (int i = 0; i < 3000; i++) {
        char key[32];

        snprintf(key, sizeof(key), "alone:%d", i);
        cr_assert_eq(sim_set(&s, 1, key, "v", &end), 0);
    }
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(plays(2, PARTITION_LEADER)));
    fill(50, 1500);
    cr_assert(SIM_WAIT(log_end(main_log(3, 0)) == log_end(main_log(2, 0)) && log_hw(main_log(3, 0)) == log_end(main_log(3, 0))));
    cr_assert(sim_snapshot(&s, 3));
    cr_assert(SIM_WAIT(log_start(main_log(3, 0)) > parted));
    cr_assert_lt(log_start(main_log(3, 0)), end);
    sim_stop(&s, 3);
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    sim_stop(&s, 2);
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(plays(3, PARTITION_LEADER)));
    sim_isolate(&s, 1, false);
    sim_activate(&s, 1);
    sim_start(&s, 2);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

/* No epoch is known below the leader's start, so nothing shows that the two differ there. */
static void tail_ends_at_the_leaders_start(int behind_it)
{
    int64_t tail_end, end;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    sim_isolate(&s, 1, true);
    cr_assert_eq(sim_set(&s, 1, "k", "lost", &tail_end), 0);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(plays(2, PARTITION_LEADER)));
    cr_assert_eq(sim_set(&s, 2, "k", "committed", &end), 0);
    cr_assert_eq(end, tail_end);
    cr_assert(SIM_WAIT(log_hw(main_log(2, 0)) == end));
    cr_assert(sim_snapshot(&s, 2));
    cr_assert_eq(log_advance_start(main_log(2, 0), end), 0);
    fill(0, behind_it);
    sim_isolate(&s, 1, false);
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

Test(replicate, a_tail_that_ends_where_the_leaders_log_begins_is_not_kept)
{
    tail_ends_at_the_leaders_start(0);
    tail_ends_at_the_leaders_start(5);
}

Test(replicate, a_follower_too_far_behind_gets_the_leaders_snapshot)
{
    uint32_t leader, away;

    sim_init(&s, 3, 1);
    s.segment_bytes = 128 << 10;
    sim_begin(&s, 3);
    leader = leader_of("k");
    away = other(leader);
    fill(0, 100);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_stop(&s, away);
    sim_fence(&s, away, false);
    fill(100, 3000);
    cr_assert(sim_snapshot(&s, leader));
    cr_assert_gt(log_start(main_log(leader, 0)), 200);
    fill(3000, 3200);
    sim_start(&s, away);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert_gt(log_start(main_log(away, 0)), 200);
    /* It is a replica like any other: it restarts from what it got, and leads. */
    sim_stop(&s, away);
    sim_start(&s, away);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    sim_stop(&s, leader);
    sim_fence(&s, leader, false);
    fill(3200, 3300);
    sim_start(&s, leader);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_end(&s);
}

/* ---- moves ---- */

/* Node `added` begins to be added to partition 0, and node `dropped` leaves it; 0: none. */
static void change_members(uint32_t added, uint32_t dropped)
{
    struct topo_partition_change c;
    struct buf b = {0};

    do {
        pthread_mutex_lock(&s.mutex);
        topo_change_of(&c, topo_partition_at(&s.state.v, 0));
        pthread_mutex_unlock(&s.mutex);
        if (added != 0)
            topo_set_add(&c.adding, added);
        topo_set_remove(&c.replicas, dropped);
        topo_set_remove(&c.insync, dropped);
        topo_cmd_partition_change(&b, 1, &c, 1);
    } while (sim_apply(&s, &b) == ERR_MISMATCH);
}

static void throttle(uint64_t bytes_per_s)
{
    struct buf b = {0};

    topo_cmd_throttle(&b, bytes_per_s);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static void naps(int count)
{
    while (count-- > 0)
        sim_nap();
}

Test(moves, a_write_that_waits_while_a_replica_is_dropped_is_answered)
{
    struct held h = {.err = 1};

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    sim_isolate(&s, 3, true);
    cr_assert_eq(set("k", "v", &h.end), 0);
    h.log = main_log(1, 0);
    worker_run(workers_get(s.node[1].ws, 0), hold, &h);
    change_members(0, 3);
    cr_assert(SIM_WAIT(h.err != 1));
    cr_assert_eq(h.err, 0);
    cr_assert_geq(log_end(main_log(2, 0)), h.end);
    sim_end(&s);
}

Test(moves, a_new_replica_is_in_sync_only_when_its_backlog_is_on_its_disk)
{
    sim_init(&s, 3, 1);
    s.sync_ms = 3600000;
    sim_begin(&s, 2);
    fill(0, 1000);
    cr_assert(SIM_WAIT(log_hw(main_log(1, 0)) == log_end(main_log(1, 0))));
    change_members(3, 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    cr_assert_eq(log_durable(main_log(3, 0)), log_end(main_log(1, 0)));
    sim_end(&s);
}

Test(moves, what_is_committed_while_a_single_copy_moves_is_on_both_disks)
{
    struct buf b = {0};
    int64_t end;

    sim_init(&s, 2, 1);
    s.sync_ms = 3600000;
    sim_begin(&s, 1);
    topo_cmd_cluster_settings(&b, 1, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
    change_members(2, 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    for (int i = 0; i < 5; i++) {
        cr_assert_eq(set("k", "v", &end), 0);
        cr_assert(SIM_WAIT(log_hw(main_log(1, 0)) >= end));
        cr_assert_geq(log_durable(main_log(1, 0)), end);
        cr_assert_geq(log_durable(main_log(2, 0)), end);
    }
    sim_end(&s);
}

Test(moves, the_throttle_holds_a_backlog_but_no_commit_and_no_new_write)
{
    int64_t backlog, end;

    sim_init(&s, 3, 1);
    sim_begin(&s, 2);
    fill(0, 1000);
    backlog = log_end(main_log(1, 0));
    throttle(1);
    change_members(3, 0);
    cr_assert(SIM_WAIT(log_end(main_log(3, 0)) > 0));
    fill(1000, 1300);
    end = log_end(main_log(1, 0));
    cr_assert(SIM_WAIT(log_hw(main_log(1, 0)) == end));
    cr_assert(SIM_WAIT(end - log_end(main_log(3, 0)) <= backlog));
    naps(200);
    cr_assert_lt(log_end(main_log(3, 0)), backlog / 2);
    throttle(0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3) && sim_equal(&s)));
    sim_end(&s);
}

static void set_kafka_rate_of_node_1(const char *rate)
{
    struct buf b = {0}, pairs = {0};

    buf_put_lslice(&pairs, SLICE_LIT(TOPO_LEADER_RATE));
    buf_put_lslice(&pairs, slice_str(rate));
    topo_cmd_config_put(&b, SLICE_LIT("kafka_broker.1"), buf_slice(&pairs));
    buf_fini(&pairs);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

Test(moves, the_kafka_leader_rate_throttles_a_new_replica)
{
    sim_init(&s, 3, 1);
    sim_begin(&s, 2);
    fill(0, 1000);
    set_kafka_rate_of_node_1("1");
    change_members(3, 0);
    cr_assert(SIM_WAIT(log_end(main_log(3, 0)) > 0));
    naps(200);
    cr_assert_lt(log_end(main_log(3, 0)), log_end(main_log(1, 0)) / 2);
    set_kafka_rate_of_node_1("1000000000");
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3) && sim_equal(&s)));
    sim_end(&s);
}

Test(moves, the_throttle_holds_a_snapshot)
{
    sim_init(&s, 3, 1);
    s.segment_bytes = 128 << 10;
    sim_begin(&s, 2);
    fill(0, 3000);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    cr_assert(sim_snapshot(&s, 1));
    cr_assert_gt(log_start(main_log(1, 0)), 0);
    throttle(1);
    change_members(3, 0);
    naps(500);
    cr_assert_eq(log_end(main_log(3, 0)), 0);
    sim_stop(&s, 1); /* with a read that waits */
    sim_start(&s, 1);
    throttle(0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3) && sim_equal(&s)));
    sim_end(&s);
}

Test(moves, a_copy_that_left_is_deleted_only_when_the_others_are_whole_and_can_come_back)
{
    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    fill(0, 100);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    for (uint32_t n = 1; n <= 3; n++)
        replication_set_discard_after(s.node[n].r, 1);
    sim_fence(&s, 2, false);
    change_members(0, 3);
    naps(1000);
    cr_assert_gt(log_end(main_log(3, 0)), 0);
    sim_activate(&s, 2);
    cr_assert(SIM_WAIT(log_end(main_log(3, 0)) == 0));
    sim_stop(&s, 3);
    sim_start(&s, 3);
    change_members(3, 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3) && sim_equal(&s)));
    cr_assert_gt(log_end(main_log(2, 0)), 0);
    sim_end(&s);
}

/* tier: slow */
Test(replicate, a_snapshot_comes_through_a_lossy_network)
{
    uint32_t leader, away;

    sim_init(&s, 3, 1);
    s.segment_bytes = 128 << 10;
    sim_begin(&s, 3);
    leader = leader_of("k");
    away = other(leader);
    sim_isolate(&s, away, true);
    fill(0, 1000);
    cr_assert(SIM_WAIT(log_hw(main_log(leader, 0)) == log_end(main_log(leader, 0))));
    cr_assert(sim_snapshot(&s, leader));
    fill(1000, 2000);
    cr_assert(sim_snapshot(&s, leader));
    s.loss = 100; /* a tenth of all messages breaks: the transfer goes on where it was */
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    s.loss = 0;
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    sim_end(&s);
}

/* tier: slow */
Test(replicate, random_faults_leave_equal_replicas)
{
    const char *from = getenv("REPLICATE_SEED"), *n = getenv("REPLICATE_SEEDS");
    uint64_t first = from != NULL ? strtoull(from, NULL, 10) : 1, count = n != NULL ? strtoull(n, NULL, 10) : 3;

    for (uint64_t seed = first; seed < first + count; seed++)
        cr_assert(random_run(seed, NULL), "seed %llu", (unsigned long long)seed);
}

/* Who is named may yet find its own copy damaged, and then this one may be the best that is left. */
Test(replicate, a_damaged_copy_stays_until_its_leader_is_heard)
{
    int64_t end;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert_eq(set("k", "v", &end), 0);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    cr_assert_eq(sim_leader(&s, 0), 1);
    __atomic_store_n(&s.cut[2][1], true, __ATOMIC_SEQ_CST);
    __atomic_store_n(&s.cut[1][2], true, __ATOMIC_SEQ_CST);
    log_damaged(main_log(2, 0), "a test says so");
    sim_fence(&s, 3, false);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) == 0));
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(plays(1, PARTITION_LEADER) && plays(2, PARTITION_FOLLOWER)));
    for (int k = 0; k < 1000; k++)
        sim_nap();
    cr_assert_eq(log_failed(main_log(2, 0)), ERR_CORRUPT);
    __atomic_store_n(&s.cut[2][1], false, __ATOMIC_SEQ_CST);
    __atomic_store_n(&s.cut[1][2], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    sim_end(&s);
}
