/* Majority commit and the recovery that it requires (rule 12g). No node fsyncs here unless it is asked to, and no
 * follower leaves the ISR by itself. Node 1 leads first, and node 2 is its successor. */
#include <criterion/criterion.h>
#include <pthread.h>

#include "base/err.h"
#include "cluster/replicate/private.h"
#include "log/private.h"
#include "partition/cache_mode.h"
#include "topic_queue_fixture.h"

static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;

static struct topo_partition record(void)
{
    struct topo_partition p;

    pthread_mutex_lock(&s.mutex);
    p = *topo_partition_at(&s.state.v, 0);
    pthread_mutex_unlock(&s.mutex);
    return p;
}

static struct log *main_log(uint32_t node)
{
    return partition_main_log(sim_partition(&s, node, 0));
}

static bool leads(uint32_t node)
{
    return partition_role(sim_partition(&s, node, 0)) == PARTITION_LEADER;
}

static int64_t set(uint32_t node, const char *value)
{
    int64_t end;

    cr_assert_eq(sim_set(&s, node, "k", value, &end), 0);
    return end;
}

static void commit(uint32_t node, const char *value)
{
    int64_t end = set(node, value);

    cr_assert(SIM_WAIT(log_hw(main_log(node)) >= end));
}

static void assert_value(uint32_t node, const char *expected)
{
    char value[16];

    cr_assert(SIM_WAIT(leads(node)));
    cr_assert_eq(sim_get(&s, node, "k", value, sizeof(value), false), 0);
    cr_assert_str_eq(value, expected);
}

static void wait_briefly(void)
{
    for (int i = 0; i < 600; i++)
        sim_nap();
}

static void assert_stays_uncommitted(struct log *log)
{
    (void)log_request_synced(log, log_end(log));
    wait_briefly();
    cr_assert_lt(log_hw(log), log_end(log));
}

static void begin(void)
{
    sim_init(&s, 3, 1);
    s.sync_ms = 3600000;
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    cr_assert(SIM_WAIT(record().lag_allowance == 1));
    commit(1, "old");
    cr_assert(SIM_WAIT(log_end(main_log(2)) == log_end(main_log(1))));
}

/* Only nodes 1 and 3 have the new value. */
static void commit_without_2(void)
{
    sim_isolate(&s, 2, true);
    commit(1, "new");
}

static void kill_1_and_reconnect_2(void)
{
    sim_stop(&s, 1);
    sim_isolate(&s, 2, false);
    sim_fence(&s, 1, false);
}

static void pass(void *mutex)
{
    pthread_mutex_lock(mutex);
    pthread_mutex_unlock(mutex);
}

Test(majority, a_late_follower_delays_no_commit)
{
    begin();
    commit_without_2();
    cr_assert_geq(log_synced(main_log(1)), log_end(main_log(1)));
    cr_assert_geq(log_durable(main_log(3)), log_end(main_log(1)));
    cr_assert_eq(sim_insync(&s, 0), 3);
    sim_end(&s);
}

Test(majority, a_copy_in_a_page_cache_does_not_count)
{
    int64_t end;

    begin();
    sim_isolate(&s, 2, true);
    log_store_set_cut(s.node[3].store, pass, pass, &disk);
    pthread_mutex_lock(&disk);
    end = set(1, "new");
    cr_assert(SIM_WAIT(log_end(main_log(3)) == end));
    assert_stays_uncommitted(main_log(1));
    pthread_mutex_unlock(&disk);
    cr_assert(SIM_WAIT(log_hw(main_log(1)) == end));
    sim_end(&s);
}

Test(majority, a_topic_can_require_more_copies)
{
    struct log *l;

    begin();
    create_topic("t", 1, "3");
    l = open_topic(1, "t", 0);
    sim_isolate(&s, 2, true);
    append(l, 1, 10);
    assert_stays_uncommitted(l);
    sim_isolate(&s, 2, false);
    cr_assert(SIM_WAIT(log_hw(l) == 1));
    log_close(l);
    sim_end(&s);
}

Test(majority, the_new_leader_copies_the_tail_of_every_log)
{
    struct log *l;

    begin();
    create_topic("t", 1, NULL);
    commit_without_2();
    l = open_topic(1, "t", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 5));
    log_close(l);
    kill_1_and_reconnect_2();
    assert_value(2, "new");
    l = open_topic(2, "t", 0);
    cr_assert(SIM_WAIT(log_hw(l) == 5));
    log_close(l);
    cr_assert(SIM_WAIT(!record().needs_tail && record().lag_allowance == 0));
    sim_end(&s);
}

Test(majority, the_new_leader_installs_a_snapshot_if_the_tail_was_trimmed)
{
    struct log *l;

    begin();
    commit_without_2();
    l = main_log(3);
    cr_assert(SIM_WAIT(partition_applied(sim_partition(&s, 3, 0)) == log_end(main_log(1))));
    cr_assert(sim_snapshot(&s, 3));
    cr_assert_eq(log_advance_start(l, log_end(l)), 0);
    commit(1, "newest");
    kill_1_and_reconnect_2();
    assert_value(2, "newest");
    cr_assert_gt(log_start(main_log(2)), 0);
    sim_end(&s);
}

Test(majority, the_new_leader_waits_for_a_replica_that_it_cannot_read)
{
    begin();
    commit_without_2();
    __atomic_store_n(&s.pulls_break, true, __ATOMIC_SEQ_CST);
    kill_1_and_reconnect_2();
    wait_briefly();
    cr_assert_not(leads(2));
    __atomic_store_n(&s.pulls_break, false, __ATOMIC_SEQ_CST);
    assert_value(2, "new");
    sim_end(&s);
}

Test(majority, without_a_recovery_quorum_the_partition_is_offline)
{
    begin();
    commit_without_2();
    sim_stop(&s, 3);
    kill_1_and_reconnect_2();
    cr_assert_eq(sim_leader(&s, 0), 2);
    wait_briefly();
    cr_assert_not(leads(2));
    sim_fence(&s, 3, false);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) == 0), "it resigns");
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_leader(&s, 0) != 0));
    assert_value(sim_leader(&s, 0), "new");
    sim_end(&s);
}

Test(majority, a_replica_stays_last_known_until_the_isr_has_its_records)
{
    begin();
    commit_without_2();
    sim_fence(&s, 3, false);
    wait_briefly();
    cr_assert(sim_has_last_known(&s, 0));
    cr_assert_eq(record().lag_allowance, 1);
    sim_isolate(&s, 2, false);
    cr_assert(SIM_WAIT(record().lag_allowance == 0));
    cr_assert_not(sim_has_last_known(&s, 0));
    cr_assert_geq(log_durable(main_log(2)), log_end(main_log(1)));
    sim_end(&s);
}

Test(majority, a_follower_that_leaves_delays_no_commit)
{
    int64_t end;

    begin();
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST); /* node 3 stays last known */
    sim_stop(&s, 3);
    sim_fence(&s, 3, false);
    end = set(1, "new");
    (void)log_request_synced(main_log(1), end);
    cr_assert(SIM_WAIT(log_synced(main_log(1)) >= end));
    cr_assert(sim_has_last_known(&s, 0));
    sim_end(&s);
}

Test(majority, a_member_that_never_followed_this_leader_is_awaited)
{
    struct topo_partition p;
    struct topo_partition_change c;
    struct buf b = {0};
    struct log *empty;

    begin();
    create_topic("t", 1, NULL);
    sim_isolate(&s, 3, true);
    p = record();
    topo_change_of(&c, &p);
    c.leader = 2;
    topo_cmd_partition_change(&b, 1, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
    cr_assert_not(record().needs_tail, "a handover leaves no tail to copy");
    cr_assert(SIM_WAIT(leads(2)));
    set(2, "new");
    assert_stays_uncommitted(main_log(2));
    empty = open_topic(2, "t", 0); /* node 3 could have other records at the first offsets */
    append(empty, 1, 10);
    assert_stays_uncommitted(empty);
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(log_hw(empty) == log_end(empty)));
    log_close(empty);
    cr_assert(SIM_WAIT(log_hw(main_log(2)) == log_end(main_log(2))));
    sim_end(&s);
}

Test(majority, a_cache_commits_on_the_whole_isr_and_survives_the_recovery)
{
    begin();
    for (uint32_t node = 1; node <= 3; node++)
        partitions_set_cache_mode(s.node[node].ps, true);
    cr_assert(SIM_WAIT(log_end(main_log(1)) > 1));
    commit(1, "cached");
    sim_isolate(&s, 2, true);
    set(1, "new");
    assert_stays_uncommitted(main_log(1));
    kill_1_and_reconnect_2();
    assert_value(2, "cached");
    sim_end(&s);
}

/* Only nodes 1 and 3 have the records of the returned log, which belongs to `node`. */
static struct log *commit_topic_without_2(uint32_t node)
{
    struct log *l;

    create_topic("t", 1, NULL);
    l = open_topic(1, "t", 0);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, 1, 1)));
    sim_isolate(&s, 2, true);
    append(l, 4, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 5));
    log_close(l);
    return open_topic(node, "t", 0);
}

Test(majority, a_leader_whose_log_has_failed_keeps_its_other_copy_known)
{
    struct log *l;

    begin();
    l = commit_topic_without_2(1);
    log_fail(l, ERR_IO, "a test", 0);
    log_close(l);
    sim_fence(&s, 3, false);
    wait_briefly();
    cr_assert(sim_has_last_known(&s, 0) && record().lag_allowance == 1);
    sim_end(&s);
}

Test(majority, no_handover_goes_to_a_member_that_lacks_records_of_a_failed_log)
{
    struct log *l;

    begin();
    l = commit_topic_without_2(1);
    log_fail(l, ERR_IO, "a test", 0);
    log_close(l);
    l = open_topic(2, "t", 0);
    log_fail(l, ERR_IO, "a test", 0); /* otherwise it would catch up */
    sim_isolate(&s, 2, false);
    cr_assert(
        SIM_WAIT(replication_acked(s.node[1].r, sim_partition(&s, 1, 0), log_end(main_log(1)), false) == 2));
    replication_hand_over(s.node[1].r, 0, 2);
    wait_briefly();
    cr_assert_lt(log_end(l), 5);
    cr_assert_eq(sim_leader(&s, 0), 1);
    log_close(l);
    sim_end(&s);
}

Test(majority, a_new_leader_that_cannot_store_the_tail_yields)
{
    struct log *l;

    begin();
    l = commit_topic_without_2(2);
    log_fail(l, ERR_IO, "a test", 0);
    log_close(l);
    sim_fence(&s, 1, false);
    sim_activate(&s, 1);
    sim_isolate(&s, 2, false);
    assert_value(3, "old");
    sim_end(&s);
}

static void begin_on_machines(uint64_t first, uint64_t second, uint64_t third)
{
    sim_init(&s, 3, 1);
    s.sync_ms = 3600000;
    s.lag_max_ms = 60000;
    s.machine[1] = first;
    s.machine[2] = second;
    s.machine[3] = third;
    sim_begin(&s, 3);
    cr_assert(SIM_WAIT(record().lag_allowance == 1));
    commit(1, "old");
}

static void hold_fsyncs_of_followers(void)
{
    log_store_set_cut(s.node[2].store, pass, pass, &disk);
    log_store_set_cut(s.node[3].store, pass, pass, &disk);
    pthread_mutex_lock(&disk);
}

Test(majority, copies_on_one_machine_commit_only_with_an_fsync)
{
    int64_t end;

    begin_on_machines(7, 7, 7);
    end = set(1, "new");
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    hold_fsyncs_of_followers();
    end = set(1, "newer");
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    cr_assert_not(log_committed(main_log(1), end));
    (void)log_request_synced(main_log(1), end);
    pthread_mutex_unlock(&disk);
    cr_assert(SIM_WAIT(log_committed(main_log(1), end)));
    sim_end(&s);
}

Test(majority, a_pending_commit_needs_an_fsync_when_the_other_machine_leaves)
{
    int64_t end;

    begin_on_machines(7, 7, 8);
    cr_assert(log_committed(main_log(1), log_end(main_log(1))));
    sim_isolate(&s, 3, true);
    hold_fsyncs_of_followers();
    end = set(1, "new");
    sim_fence(&s, 3, false);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    cr_assert_not(log_committed(main_log(1), end));
    pthread_mutex_unlock(&disk);
    cr_assert(SIM_WAIT(log_committed(main_log(1), end)));
    sim_end(&s);
}

Test(majority, a_commit_on_one_machine_outlives_its_only_follower)
{
    int64_t end;

    sim_init(&s, 2, 1);
    s.sync_ms = 3600000;
    s.lag_max_ms = 60000;
    s.machine[1] = s.machine[2] = 7;
    sim_begin(&s, 2);
    commit(1, "old");
    log_store_set_acks_synced(s.node[1].store, true);
    sim_isolate(&s, 2, true);
    end = set(1, "new");
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(log_committed(main_log(1), end)));
    cr_assert_geq(log_durable(main_log(1)), end);
    sim_end(&s);
}

Test(majority, a_stopping_leader_turns_to_the_follower_that_is_ready)
{
    begin();
    commit_without_2();
    replication_leave(s.node[1].r, 5000);
    cr_assert_eq(sim_leader(&s, 0), 3);
    cr_assert_eq(sim_insync(&s, 0), 3);
    assert_value(3, "new");
    sim_end(&s);
}

Test(majority, a_stopping_node_is_given_no_leadership)
{
    begin();
    replication_leave(s.node[2].r, 5000);
    commit(1, "new");
    cr_assert(SIM_WAIT(log_end(main_log(2)) == log_end(main_log(1))));
    replication_hand_over(s.node[1].r, 0, 2);
    wait_briefly();
    cr_assert_eq(sim_leader(&s, 0), 1);
    replication_leave(s.node[1].r, 5000);
    cr_assert_eq(sim_leader(&s, 0), 3);
    sim_end(&s);
}

Test(majority, a_stopping_follower_is_a_better_successor_than_a_silent_one)
{
    begin();
    replication_leave(s.node[3].r, 5000);
    commit_without_2();
    replication_leave(s.node[1].r, 5000);
    cr_assert_eq(sim_leader(&s, 0), 3);
    sim_end(&s);
}

Test(majority, a_former_leader_remembers_records_that_no_disk_had)
{
    struct partition *p;
    int64_t synced, end;

    begin_on_machines(7, 7, 7);
    p = sim_partition(&s, 1, 0);
    synced = log_end(main_log(1));
    (void)log_request_synced(main_log(1), synced);
    cr_assert(SIM_WAIT(log_committed(main_log(1), synced)));
    hold_fsyncs_of_followers();
    end = set(1, "new");
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    replication_hand_over(s.node[1].r, 0, 2);
    cr_assert(SIM_WAIT(replication_left_unsynced(s.node[1].r, p, end, false)));
    cr_assert_not(replication_left_unsynced(s.node[1].r, p, synced, true));
    cr_assert(SIM_WAIT(leads(2)));
    cr_assert_not(log_committed(main_log(2), end));
    pthread_mutex_unlock(&disk);
    replication_hand_over(s.node[2].r, 0, 1);
    cr_assert(SIM_WAIT(leads(1) && !log_quorum_is_limited(main_log(2))));
    cr_assert_not(replication_left_unsynced(s.node[2].r, sim_partition(&s, 2, 0), end, true));
    sim_end(&s);
}

/* In cache mode, any silent member keeps the handover from draining. */
Test(majority, a_successor_is_not_blamed_for_another_member)
{
    struct rpart *part;

    begin();
    for (uint32_t node = 1; node <= 3; node++)
        partitions_set_cache_mode(s.node[node].ps, true);
    commit(1, "cached");
    part = rpart_at(s.node[1].r, 0);
    sim_isolate(&s, 3, true);
    set(1, "new");
    replication_leave(s.node[1].r, 500);
    cr_assert_eq(ALOAD(&part->stalled_successor), 0);
    sim_end(&s);
}
