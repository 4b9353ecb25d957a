/* A power cut of all nodes with log.fsync: always (rule 19), at its worst: every tail that was never
 * committed is on a disk. Node 1 leads first, then node 2, then node 3. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>

#include "base/mem.h"
#include "cluster/topology/partition.h"
#include "sim.h"

enum { CHANCE_NAPS = 300 }; /* for something that need not come */

static struct sim s;
static uint64_t topic_id;
static char topic_dir[32];
static uint32_t keeps_power; /* a node; 0 */

/* From here on it is the topic that is meant. */
static void create_topic(const char *name, uint8_t uuid)
{
    struct topo_topic t = {.name = slice_str(name), .partitions = 1, .replication_factor = 3, .uuid = {uuid}};
    struct buf b = {0};

    topo_cmd_topic_create(&b, &t);
    cr_assert_eq(sim_apply(&s, &b), 0);
    pthread_mutex_lock(&s.mutex);
    topic_id = topo_topic_find(&s.state.v, t.name)->id;
    pthread_mutex_unlock(&s.mutex);
    snprintf(topic_dir, sizeof(topic_dir), "p-0000/topic/%s-0", name);
}

static struct log *open_topic(uint32_t node)
{
    struct log_options o = {.kind = LOG_TOPIC, .dir = topic_dir, .log_id = topic_id << 20};
    struct log *l;

    cr_assert_eq(log_open(s.node[node].store, &o, &l), 0);
    return l;
}

struct extent {
    int64_t start, hw, end;
    int32_t epoch;
};

static struct extent topic_at(uint32_t node)
{
    struct log *l = open_topic(node);
    struct extent e = {log_start(l), log_hw(l), log_end(l), log_last_epoch(l)};

    log_close(l);
    return e;
}

static void comes_to_lead(uint32_t node)
{
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, node, 0)) == PARTITION_LEADER));
}

static void append(uint32_t node, int records)
{
    struct batch_builder b = {0};
    struct log *l;
    int64_t offset;

    comes_to_lead(node);
    l = open_topic(node);
    for (int i = 0; i < records; i++) {
        batch_begin(&b, 1000);
        batch_add(&b, 1000, SLICE_LIT("k"), SLICE_LIT("v"));
        cr_assert_eq(log_append(l, &b, &offset), 0);
    }
    batch_builder_fini(&b);
    log_close(l);
}

static void trim(uint32_t node, int64_t start)
{
    struct log *l = open_topic(node);

    cr_assert_eq(log_advance_start(l, start), 0);
    log_close(l);
}

/* All have one record, which is committed. */
static void begin(uint32_t nodes, enum log_fsync fsync)
{
    sim_init(&s, nodes, 1);
    s.fsync = fsync;
    s.lag_max_ms = 60000;
    sim_begin(&s, nodes);
    create_topic("t", 1);
    append(1, 1);
    cr_assert(SIM_WAIT(topic_at(1).hw == 1));
}

static void let_reach_controller(uint32_t node, bool reaches)
{
    __atomic_store_n(&s.cut[node][0], !reaches, __ATOMIC_SEQ_CST);
}

static void fail_with_a_tail(uint32_t node, int records)
{
    sim_isolate(&s, node, true);
    append(node, records);
    sim_stop(&s, node);
    sim_fence(&s, node, false);
}

/* It must when it reaches the controller. */
static bool commits(uint32_t node, int64_t end)
{
    comes_to_lead(node);
    if (!__atomic_load_n(&s.cut[node][0], __ATOMIC_SEQ_CST))
        cr_assert(SIM_WAIT(topic_at(node).hw == end));
    for (int i = 0; i < CHANCE_NAPS && topic_at(node).hw < end; i++)
        sim_nap();
    return topic_at(node).hw == end;
}

/* Any last known replica may have the greatest main log: `wanted` has, if it is one. Returns the leader. */
static uint32_t cut_power_and_elect(uint32_t wanted)
{
    struct topo_partition_change c;
    struct buf b = {0};

    for (uint32_t node = 1; node <= s.nodes; node++)
        if (s.node[node].up && node != keeps_power)
            sim_stop(&s, node);
    for (uint32_t node = 1; node <= s.nodes; node++) {
        sim_fence(&s, node, false);
        sim_isolate(&s, node, false);
        let_reach_controller(node, true);
    }
    s.lost_power = true;
    for (uint32_t node = 1; node <= s.nodes; node++) {
        if (node == keeps_power)
            sim_activate(&s, node);
        else
            sim_start(&s, node);
    }
    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    cr_assert_eq(c.leader, 0);
    c.unclean = true;
    c.leader = topo_set_has(&c.last_known, wanted) ? wanted : c.last_known.nodes[0];
    topo_set_add(&c.insync, c.leader);
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
    return c.leader;
}

static uint32_t cut_power(uint32_t wanted)
{
    uint32_t leader = cut_power_and_elect(wanted);

    comes_to_lead(leader);
    return leader;
}

static void old_tail_meets_an_empty_log(uint32_t elected, bool reaches_controller)
{
    begin(3, LOG_FSYNC_ALWAYS);
    let_reach_controller(2, reaches_controller);
    fail_with_a_tail(1, 10);
    append(2, 3);
    if (commits(2, 4)) {
        struct extent e;

        trim(2, 4);
        cr_assert(SIM_WAIT(topic_at(3).start == 4));
        e = topic_at(cut_power(elected));
        cr_assert(e.start == 4 && e.end == 4, "it holds %lld to %lld", (long long)e.start, (long long)e.end);
    }
    sim_end(&s);
}

Test(power, an_old_tail_does_not_continue_a_log_that_was_trimmed_empty)
{
    old_tail_meets_an_empty_log(2, false);
    old_tail_meets_an_empty_log(2, true);
}

Test(power, an_old_tail_does_not_replace_a_log_that_was_trimmed_empty)
{
    old_tail_meets_an_empty_log(1, false);
    old_tail_meets_an_empty_log(1, true);
}

/* Node 3 commits a record of epoch 1 and writes nothing. Node 2 has another there, of epoch 2. */
static void later_tail_meets_an_inherited_record(bool reaches_controller)
{
    begin(4, LOG_FSYNC_ALWAYS);
    let_reach_controller(3, reaches_controller);
    sim_isolate(&s, 2, true);
    append(1, 1);
    cr_assert(SIM_WAIT(topic_at(3).end == 2 && topic_at(4).end == 2));
    sim_stop(&s, 1);
    sim_fence(&s, 1, false);
    fail_with_a_tail(2, 1);
    if (commits(3, 2))
        cr_assert_eq(topic_at(cut_power(3)).epoch, 1);
    sim_end(&s);
}

Test(power, a_tail_of_a_later_epoch_does_not_replace_what_was_inherited_and_committed)
{
    sim_without_majority_commit();
    later_tail_meets_an_inherited_record(false);
    later_tail_meets_an_inherited_record(true);
}

Test(power, without_a_lag_allowance_a_new_leader_commits_without_the_controller)
{
    sim_without_majority_commit();
    begin(3, LOG_FSYNC_INTERVAL);
    let_reach_controller(2, false);
    fail_with_a_tail(1, 1);
    append(2, 1);
    cr_assert(SIM_WAIT(topic_at(2).hw == 2));
    sim_end(&s);
}

Test(power, a_follower_that_left_without_a_tail_holds_up_no_commit)
{
    begin(3, LOG_FSYNC_ALWAYS);
    let_reach_controller(1, false);
    sim_stop(&s, 3);
    sim_fence(&s, 3, false);
    append(1, 1);
    cr_assert(SIM_WAIT(topic_at(1).hw == 2));
    sim_end(&s);
}

static void pass(void *mutex)
{
    pthread_mutex_lock(mutex);
    pthread_mutex_unlock(mutex);
}

/* tier: slow */
Test(power, a_new_leader_whose_disk_hangs_can_hand_over)
{
    static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
    bool handed_over;

    begin(3, LOG_FSYNC_ALWAYS);
    log_store_set_cut(s.node[2].store, pass, pass, &disk);
    pthread_mutex_lock(&disk);
    sim_stop(&s, 1);
    sim_fence(&s, 1, false);
    append(2, 1);
    handed_over = SIM_WAIT((replication_hand_over(s.node[2].r, 0, 3), sim_leader(&s, 0) == 3));
    pthread_mutex_unlock(&disk);
    cr_assert(handed_over);
    cr_assert(commits(3, 2));
    sim_end(&s);
}

/* A follower syncs its start only at intervals. */
static void deleted_records_meet_a_copy_that_has_them(int missed)
{
    struct extent e;

    begin(3, LOG_FSYNC_ALWAYS);
    append(1, 4);
    cr_assert(commits(1, 5));
    sim_stop(&s, 2);
    append(1, missed);
    trim(1, 3);
    e = topic_at(cut_power(2));
    cr_assert_eq(e.start, 3);
    cr_assert_eq(e.end, 5 + missed);
    sim_end(&s);
}

Test(power, deleted_records_stay_deleted)
{
    deleted_records_meet_a_copy_that_has_them(0);
    deleted_records_meet_a_copy_that_has_them(2);
}

Test(power, a_pull_waits_for_room)
{
    begin(3, LOG_FSYNC_ALWAYS);
    sim_stop(&s, 2);
    sim_stop(&s, 3); /* a second copy would be a second try */
    append(1, 1);
    s.failpoint = "append:1:enospc";
    cr_assert_eq(topic_at(cut_power(2)).end, 2);
    sim_end(&s);
}

Test(power, a_pull_waits_for_room_for_a_long_batch)
{
    static uint64_t disk_free = 1u << 20; /* atomic */
    const size_t size = 5u << 20;
    char *value = mem_zalloc(size);
    struct batch_builder b = {0};
    struct log *l;
    int64_t offset;

    begin(3, LOG_FSYNC_ALWAYS);
    sim_stop(&s, 2);
    l = open_topic(1);
    batch_begin(&b, 1000);
    batch_add(&b, 1000, SLICE_LIT("k"), slice_of(value, size));
    cr_assert_eq(log_append(l, &b, &offset), 0);
    batch_builder_fini(&b);
    mem_free(value);
    log_close(l);
    s.disk_free = &disk_free;
    cut_power_and_elect(2);
    for (int i = 0; i < 2 * CHANCE_NAPS; i++)
        sim_nap();
    __atomic_store_n(&disk_free, UINT64_C(1) << 40, __ATOMIC_RELEASE);
    comes_to_lead(2);
    cr_assert_eq(topic_at(2).end, 2);
    sim_end(&s);
}

/* Node 1 drops its tail of epoch 1 with all below node 2's start. Node 3 has epoch 2 there, and misses that start. */
static void empty_a_log_that_had_a_tail(void)
{
    begin(3, LOG_FSYNC_ALWAYS);
    sim_isolate(&s, 1, true);
    append(1, 3);
    sim_fence(&s, 1, false);
    append(2, 3);
    cr_assert(commits(2, 4));
    sim_isolate(&s, 3, true);
    trim(2, 4);
    sim_isolate(&s, 1, false);
    sim_isolate(&s, 3, true);
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(topic_at(1).start == 4 && sim_is_insync(&s, 0, 1)));
}

Test(power, a_topic_that_was_trimmed_empty_follows_a_leader_that_starts_earlier)
{
    empty_a_log_that_had_a_tail();
    sim_stop(&s, 2);
    sim_fence(&s, 1, false);
    sim_fence(&s, 2, false);
    sim_isolate(&s, 3, false);
    sim_activate(&s, 1);
    append(3, 1);
    cr_assert(commits(3, 5));
    sim_end(&s);
}

Test(power, a_topic_that_was_trimmed_empty_is_pulled_from_a_replica_that_starts_earlier)
{
    empty_a_log_that_had_a_tail();
    keeps_power = 1; /* a start would make it forget the epoch */
    cr_assert_eq(cut_power(1), 1);
    cr_assert_eq(topic_at(1).end, 4);
    sim_end(&s);
}

/* It is given ten seconds. So much for each log would outlast this test's patience. */
/* tier: slow */
Test(power, a_replica_that_fails_during_the_pull_is_waited_for_once)
{
    bool leads = false;

    begin(3, LOG_FSYNC_ALWAYS);
    sim_stop(&s, 2);
    sim_stop(&s, 3);
    for (uint8_t i = 2; i < 22; i++) {
        create_topic((char[]){(char)('A' + i), 0}, i);
        append(1, 1);
    }
    __atomic_store_n(&s.pulls_break, true, __ATOMIC_SEQ_CST);
    cr_assert_eq(cut_power_and_elect(2), 2);
    for (int i = 0; i < 4 && !leads; i++)
        leads = SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER);
    cr_assert(leads);
    sim_end(&s);
}
