/* Waits for commits, fsyncs and replicas, including those of a link. No node fsyncs unless it is asked to,
 * and no follower is late or leaves the ISR for lagging. Node 1 leads first.
 *
 * To show that something does not happen, a test waits until the leader knows everything else, has it decide
 * again (`decide`), and checks the result. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "cluster/replicate/link_private.h"
#include "fakes.h"
#include "topic_queue_fixture.h"

enum { HOUR_MS = 3600000, SHIP_US = 1000000 };

static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
static _Atomic bool round_hangs;

static void init(void)
{
    sim_init(&s, 3, 1);
    s.sync_ms = s.lag_max_ms = s.late_ms = HOUR_MS;
}

static void begin(void)
{
    init();
    sim_begin(&s, 3);
}

static struct log *main_log(uint32_t node)
{
    return partition_main_log(sim_partition(&s, node, 0));
}

static struct rpart *part_of(uint32_t node)
{
    return rpart_at(s.node[node].r, 0);
}

static void run_on(uint32_t node, void (*fn)(struct worker *w, void *part))
{
    worker_run(part_of(node)->r->w, fn, part_of(node));
}

static void decide_now(struct worker *w, void *part)
{
    (void)w;
    step_plan(part);
    insync_scan(part, replication_now_us());
    watermark_update_all(part);
    handover_progress(part);
}

/* Proposals take effect at once in this cluster. */
static void decide(uint32_t node)
{
    run_on(node, decide_now);
}

static struct topo_partition record(void)
{
    struct topo_partition p;

    pthread_mutex_lock(&s.mutex);
    p = *topo_partition_at(&s.state.v, 0);
    pthread_mutex_unlock(&s.mutex);
    return p;
}

static int64_t write_one(void)
{
    int64_t end;

    cr_assert_eq(sim_set(&s, 1, "k", "v", &end), 0);
    return end;
}

static int64_t commit_one(void)
{
    int64_t end = write_one();

    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    return end;
}

/* What node 1 knows of a follower's main log. */
static struct follower follower_of(uint32_t node)
{
    struct rpart *part = part_of(1);
    struct follower found = {.main_end = -1, .main_durable = -1};

    mutex_lock(&part->wait_mutex);
    for (const struct follower *f = part->followers; f < part->followers + part->follower_count; f++)
        if (f->node_id == node)
            found =
                (struct follower){.main_end = ALOAD(&f->main_end), .main_durable = ALOAD(&f->main_durable)};
    mutex_unlock(&part->wait_mutex);
    return found;
}

static void await_fetched(uint32_t node, int64_t end)
{
    cr_assert(SIM_WAIT(follower_of(node).main_end >= end));
}

/* Returns when node 1 knows of it. */
static void fsync_on(uint32_t node, int64_t end)
{
    cr_assert(SIM_WAIT(log_end(main_log(node)) >= end));
    cr_assert_eq(log_store_sync(s.node[node].store), 0);
    cr_assert(node == 1 || SIM_WAIT(follower_of(node).main_durable >= end));
}

static void pass(void *mutex)
{
    round_hangs = true;
    pthread_mutex_lock(mutex);
    pthread_mutex_unlock(mutex);
}

static void hang_disk(uint32_t node)
{
    pthread_mutex_lock(&disk);
    log_store_set_cut(s.node[node].store, pass, pass, &disk);
}

static void release_disk(void)
{
    pthread_mutex_unlock(&disk);
}

static void cut_from_controller(bool cut)
{
    __atomic_store_n(&s.cut[1][0], cut, __ATOMIC_SEQ_CST);
}

static void remove_node(uint32_t node)
{
    sim_stop(&s, node);
    sim_fence(&s, node, false);
}

static void set_min_insync(uint32_t count)
{
    struct buf command = {0};

    topo_cmd_cluster_settings(&command, 3, count);
    cr_assert_eq(sim_apply(&s, &command), 0);
}

static bool is_synced(int64_t end)
{
    (void)log_request_synced(main_log(1), end);
    decide(1);
    return log_synced(main_log(1)) >= end;
}

/* ---- the high watermark ---- */

Test(waits, nothing_is_committed_below_min_insync)
{
    int64_t end;

    begin();
    remove_node(3);
    cr_assert(SIM_WAIT(record().last_known == 0));
    cut_from_controller(true);
    set_min_insync(3);
    decide(1);
    end = write_one();
    await_fetched(2, end);
    decide(1);
    cr_assert_lt(log_hw(main_log(1)), end);
    sim_end(&s);
}

Test(waits, nothing_is_committed_while_a_replica_outside_the_isr_is_eligible)
{
    int64_t end;

    begin();
    cut_from_controller(true);
    remove_node(3);
    remove_node(2);
    set_min_insync(1);
    decide(1);
    end = write_one();
    fsync_on(1, end);
    decide(1);
    cr_assert_lt(log_hw(main_log(1)), end);
    cut_from_controller(false);
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    sim_end(&s);
}

/* With a replication factor of 1, node 2 is added and joins the ISR. */
static void begin_moving_a_single_copy(void)
{
    struct topo_partition_change change;
    struct topo_partition placed;
    struct buf command = {0};

    init();
    sim_begin(&s, 1);
    topo_cmd_cluster_settings(&command, 1, 1);
    cr_assert_eq(sim_apply(&s, &command), 0);
    placed = record();
    topo_change_of(&change, &placed);
    topo_set_add(&change.adding, 2);
    topo_cmd_partition_change(&command, 1, &change, 1);
    cr_assert_eq(sim_apply(&s, &command), 0);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    commit_one();
}

Test(waits, a_single_copy_that_moves_commits_what_the_new_replica_has_fsynced)
{
    int64_t end;

    begin_moving_a_single_copy();
    hang_disk(2);
    end = write_one();
    await_fetched(2, end);
    fsync_on(1, end);
    decide(1);
    cr_assert_lt(log_hw(main_log(1)), end);
    release_disk();
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    sim_end(&s);
}

Test(waits, a_replica_of_a_single_copy_fsyncs_all_commits_before_it_joins_again)
{
    begin_moving_a_single_copy();
    sim_fence(&s, 2, false); /* it keeps fetching */
    cr_assert(SIM_WAIT(record().last_known == 0));
    hang_disk(2);
    await_fetched(2, commit_one());
    sim_activate(&s, 2);
    decide(1);
    cr_assert_not(sim_is_insync(&s, 0, 2));
    release_disk();
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    sim_end(&s);
}

/* ---- the synced offset ---- */

Test(waits, the_synced_offset_waits_for_the_leaders_disk)
{
    int64_t end;

    begin();
    hang_disk(1);
    end = commit_one();
    fsync_on(2, end);
    fsync_on(3, end);
    cr_assert_not(is_synced(end));
    release_disk();
    cr_assert(SIM_WAIT(is_synced(end)));
    sim_end(&s);
}

Test(waits, the_synced_offset_waits_for_an_eligible_replica)
{
    int64_t end;

    begin();
    set_min_insync(3);
    end = commit_one();
    remove_node(3);
    cr_assert(SIM_WAIT(record().last_known == 0));
    cr_assert_neq(record().eligible, 0);
    fsync_on(1, end);
    fsync_on(2, end);
    cr_assert_not(is_synced(end));
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(is_synced(end)));
    sim_end(&s);
}

/* Node 3 is outside all sets, but keeps fetching. Only its disk lacks the last record. */
static int64_t commit_beside_a_hanging_disk(void (*before_commit)(void))
{
    int64_t end;

    init();
    s.level = MAJORITY_COMMIT_LEVEL - 1; /* nodes 1 and 2 do not suffice */
    sim_begin(&s, 3);
    commit_one();
    sim_fence(&s, 3, false);
    cr_assert(SIM_WAIT(record().last_known == 0));
    hang_disk(3);
    before_commit();
    end = commit_one();
    await_fetched(3, end);
    fsync_on(1, end);
    fsync_on(2, end);
    return end;
}

static void propose_node_3_without_an_answer(void)
{
    cut_from_controller(true);
    sim_activate(&s, 3);
    cr_assert(SIM_WAIT(sim_has_proposed(&s, 3)));
}

static void request_synced_now(struct worker *w, void *arg)
{
    struct rpart *part = arg;

    decide_now(w, part);
    (void)log_request_synced(part->main->log, log_end(part->main->log));
    watermark_update(part->main);
}

static void request_synced_when_overdue(struct worker *w, void *arg)
{
    struct rpart *part = arg;

    (void)w;
    shard_set_timing(part->r, 0, 0);
    part->followers[1].fsync_awaited_us = 1; /* node 3 */
    (void)log_request_synced(part->main->log, log_end(part->main->log));
    watermark_update(part->main);
    shard_set_timing(part->r, 0, HOUR_MS);
}

Test(waits, the_synced_offset_waits_for_a_replica_that_may_have_joined_however_slow_it_is)
{
    int64_t end = commit_beside_a_hanging_disk(propose_node_3_without_an_answer);

    run_on(1, request_synced_when_overdue);
    cr_assert_lt(log_synced(main_log(1)), end);
    release_disk();
    cr_assert(SIM_WAIT(is_synced(end)));
    sim_end(&s);
}

/* It cannot join before it has fsynced this. */
static void sync_a_record_without_node_3(void)
{
    int64_t end = commit_one();

    cr_assert(SIM_WAIT(is_synced(end)));
    sim_activate(&s, 3);
}

/* Otherwise it would never reach the synced offset under load. */
Test(waits, the_synced_offset_waits_for_a_replica_that_is_about_to_join)
{
    int64_t end = commit_beside_a_hanging_disk(sync_a_record_without_node_3);

    run_on(1, request_synced_now);
    cr_assert_not(sim_is_insync(&s, 0, 3));
    cr_assert_lt(log_synced(main_log(1)), end);
    release_disk();
    cr_assert(SIM_WAIT(is_synced(end)));
    sim_end(&s);
}

/* ---- changes of the ISR ---- */

Test(waits, a_follower_fsyncs_what_earlier_leaders_may_have_synced_before_it_joins)
{
    int64_t end;

    sim_without_majority_commit();
    begin();
    remove_node(3);
    end = commit_one();
    cr_assert(SIM_WAIT((replication_hand_over(s.node[1].r, 0, 2), sim_leader(&s, 0) == 2)));
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    cr_assert_geq(log_durable(main_log(3)), end);
    sim_end(&s);
}

/* Node 3 becomes a last-known replica, and may be the only one that has fsynced the record. Returns the time
 * until which the leader waits for its own disk. */
static uint64_t lose_node_3_while_the_leaders_disk_hangs(void)
{
    uint64_t until_us;

    begin();
    hang_disk(1);
    commit_one();
    until_us = clock_mono_us() + SYNC_PATIENCE_US;
    sim_fence(&s, 3, false);
    return until_us;
}

static void hasten_vouch(struct worker *w, void *part)
{
    decide_now(w, part);
    watermark_hasten_vouch(part);
}

Test(waits, a_last_known_replica_is_kept_until_the_leader_has_fsynced)
{
    (void)lose_node_3_while_the_leaders_disk_hangs();
    run_on(1, hasten_vouch);
    cr_assert_neq(record().last_known, 0);
    release_disk();
    cr_assert(SIM_WAIT(record().last_known == 0));
    sim_end(&s);
}

static void decide_without_tolerating_lag(struct worker *w, void *arg)
{
    struct rpart *part = arg;

    session_news(part->main);
    usleep(1);
    shard_set_timing(part->r, 0, 0);
    decide_now(w, part);
}

/* Any change of the ISR makes the topology drop the last-known replicas. */
Test(waits, a_lagging_follower_leaves_the_isr_after_the_leader_has_fsynced)
{
    uint64_t until_us = lose_node_3_while_the_leaders_disk_hangs();

    sim_isolate(&s, 2, true);
    write_one();
    run_on(1, decide_without_tolerating_lag);
    cr_assert(sim_is_insync(&s, 0, 2) || clock_mono_us() > until_us);
    release_disk();
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, 2)));
    sim_end(&s);
}

Test(waits, a_follower_joins_the_isr_after_the_leader_has_fsynced)
{
    uint64_t until_us;

    begin();
    sim_fence(&s, 2, false); /* it keeps fetching */
    cr_assert(SIM_WAIT(record().last_known == 0));
    hang_disk(1);
    await_fetched(2, commit_one());
    until_us = clock_mono_us() + SYNC_PATIENCE_US;
    sim_fence(&s, 3, false);
    sim_activate(&s, 2);
    decide(1);
    cr_assert(!sim_is_insync(&s, 0, 2) || clock_mono_us() > until_us);
    release_disk();
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    sim_end(&s);
}

Test(waits, an_eligible_replica_is_kept_until_the_leader_has_fsynced)
{
    uint64_t until_us = lose_node_3_while_the_leaders_disk_hangs();

    sim_fence(&s, 2, false);
    set_min_insync(1);
    decide(1);
    cr_assert(record().eligible != 0 || clock_mono_us() > until_us);
    release_disk();
    cr_assert(SIM_WAIT(record().eligible == 0));
    sim_end(&s);
}

static void repair_now(struct worker *w, void *part)
{
    (void)w;
    repair_look(part);
    repair_go_on(part, replication_now_us());
}

/* A leader that does not know could propose an ISR with it again. */
Test(waits, a_corrupt_replica_tells_its_leader_before_it_tells_the_topology)
{
    int64_t end;

    begin();
    end = commit_one();
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_isolate(&s, 3, true);
    log_damaged(main_log(3), "the test says so");
    cr_assert(SIM_WAIT((run_on(3, repair_now), ALOAD(&part_of(3)->damaged))));
    run_on(3, repair_now);
    cr_assert(sim_is_insync(&s, 0, 3));
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(!ALOAD(&part_of(3)->damaged) && log_end(main_log(3)) == end));
    sim_end(&s);
}

static void find_corruption_after_a_handover(struct worker *w, void *arg)
{
    struct rpart *part = arg;

    (void)w;
    part->suspect_not_before_us = UINT64_MAX;
    log_doubt(part->main->log, 0);
}

/* While it stays in the ISR, the controller may give the leadership back to it. */
Test(waits, a_corrupt_follower_does_not_wait_for_the_next_handover_attempt)
{
    begin();
    commit_one();
    cr_assert(SIM_WAIT(sim_equal(&s)));
    sim_isolate(&s, 3, true);
    run_on(3, find_corruption_after_a_handover);
    cr_assert(SIM_WAIT(ALOAD(&part_of(3)->damaged)));
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(!ALOAD(&part_of(3)->damaged)));
    sim_end(&s);
}

/* ---- handover and shutdown ---- */

static void expect_handover_to_fail(uint32_t to)
{
    replication_hand_over(s.node[1].r, 0, to);
    decide(1);
    cr_assert(SIM_WAIT(ALOAD(&s.node[1].r->handing_over) == 0));
    cr_assert_eq(sim_leader(&s, 0), 1);
}

Test(waits, a_handover_waits_until_all_records_are_committed)
{
    begin();
    sim_isolate(&s, 3, true);
    write_one();
    expect_handover_to_fail(2);
    sim_end(&s);
}

Test(waits, a_node_that_stops_waits_for_its_handovers)
{
    begin();
    commit_one();
    sim_fence(&s, 3, false);
    cr_assert(SIM_WAIT(record().last_known == 0));
    log_set_ack_level(main_log(1), LOG_ACK_SYNCED);
    hang_disk(2); /* delays the handover, although node 2 has all records */
    replication_leave(s.node[1].r, HOUR_MS);
    cr_assert_eq(sim_leader(&s, 0), 2);
    release_disk();
    sim_end(&s);
}

static void *leave(void *ret_complete)
{
    uint64_t until_us = clock_mono_us() + SHIP_US;

    replication_leave(s.node[1].r, 0);
    *(bool *)ret_complete = log_end(main_log(2)) >= 1 || clock_mono_us() > until_us;
    return NULL;
}

Test(waits, a_leader_that_cannot_hand_over_sends_its_last_records_before_it_stops)
{
    struct buf command = {0};
    bool complete = false;
    pthread_t thread;
    char value[8];

    begin();
    partitions_set_lease(s.node[1].ps, clock_boot_us() + HOUR_MS * UINT64_C(1000));
    await_fetched(2, 0);
    for (uint32_t node = 2; node <= 3; node++) { /* they stay in the ISR, but are no successors */
        topo_cmd_node_state(&command, node, sim_epoch(&s, node), TOPO_NODE_DRAINING, false);
        cr_assert_eq(sim_apply(&s, &command), 0);
    }
    sim_isolate(&s, 1, true);
    cr_assert_eq(write_one(), 1);
    cr_assert_eq(pthread_create(&thread, NULL, leave, &complete), 0);
    cr_assert(SIM_WAIT(sim_get(&s, 1, "k", value, sizeof(value), false) != 0));
    sim_isolate(&s, 1, false);
    pthread_join(thread, NULL);
    cr_assert(complete);
    sim_end(&s);
}

/* ---- WAIT and WAITAOF ---- */

static uint32_t copies_of_key(int64_t end, bool durable)
{
    decide(1);
    return replication_acked(s.node[1].r, sim_partition(&s, 1, 0), end, durable);
}

Test(waits, wait_counts_a_key_when_it_is_committed_and_waitaof_when_it_is_fsynced)
{
    int64_t end;

    begin();
    sim_isolate(&s, 3, true);
    end = write_one();
    await_fetched(2, end);
    cr_assert_eq(copies_of_key(end, false), 0);
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(copies_of_key(end, false) == 2));
    cr_assert_eq(copies_of_key(end, true), 0);
    fsync_on(2, end);
    cr_assert_eq(copies_of_key(end, true), 1);
    sim_end(&s);
}

static void ignore_change(struct replication_waiter *w)
{
    (void)w;
}

/* Of the first record of topic "t". */
static struct replication_copies copies_of_record(bool durable)
{
    struct replication_goal goal = {.topic_id = topic_id("t"), .end = 1};
    struct replication_waiter w = {.worker = part_of(1)->r->w,
                                   .changed = ignore_change,
                                   .goals = &goal,
                                   .goal_count = 1,
                                   .durable = durable};
    struct replication_copies copies;

    replication_wait(s.node[1].r, sim_partition(&s, 1, 0), &w);
    cr_assert(SIM_WAIT(replication_topic_copies(s.node[1].r, &w, &copies)));
    replication_unwait(s.node[1].r, &w);
    cr_assert(SIM_WAIT(!ALOAD(&w.posted)));
    decide(1); /* its worker has returned from ignore_change */
    return copies;
}

Test(waits, wait_counts_a_topic_record_when_it_is_committed_and_waitaof_when_it_is_fsynced)
{
    struct log *l;
    int64_t later;

    begin();
    create_topic("t", 1, "3");
    sim_fence(&s, 3, false);
    cr_assert(SIM_WAIT(record().last_known == 0));
    l = open_topic(1, "t", 0);
    append(l, 1, 10);
    for (int i = 0; i < 3; i++) { /* node 2 has reported the record by then */
        later = commit_one();
        await_fetched(2, later);
    }
    cr_assert_eq(copies_of_record(false).followers, 0);
    sim_activate(&s, 3);
    cr_assert(SIM_WAIT(copies_of_record(false).followers == 2));
    cr_assert_not(copies_of_record(true).local);
    cr_assert_eq(copies_of_record(true).followers, 0);
    fsync_on(1, later);
    fsync_on(2, later);
    cr_assert(SIM_WAIT(copies_of_record(true).local && copies_of_record(true).followers == 1));
    log_close(l);
    sim_end(&s);
}

/* ---- a queue's checkpoint ---- */

/* What this thread did last to a checkpoint of node 3, as letters: fdatasync, rename, fsync of its directory. */
static __thread char checkpoint_calls[8];
static char calls_before_restart[8];

int __real_fdatasync(int fd), __wrap_fdatasync(int fd);
int __real_fsync(int fd), __wrap_fsync(int fd);
int __real_rename(const char *from, const char *to), __wrap_rename(const char *from, const char *to);
__typeof__(log_restart_at) __real_log_restart_at, __wrap_log_restart_at;

static void note_call(const char *path, const char *part, char call)
{
    size_t len = strlen(checkpoint_calls);

    if (strstr(path, "/node-3/") != NULL && strstr(path, part) != NULL && len + 1 < sizeof(checkpoint_calls))
        checkpoint_calls[len] = call;
}

static void note_flush(int fd, const char *part, char call)
{
    char link[64], path[256] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof(path) - 1) > 0)
        note_call(path, part, call);
}

int __wrap_fdatasync(int fd)
{
    note_flush(fd, "/checkpoint.tmp", 'f');
    return __real_fdatasync(fd);
}

int __wrap_rename(const char *from, const char *to)
{
    note_call(from, "/checkpoint.tmp", 'r');
    return __real_rename(from, to);
}

int __wrap_fsync(int fd)
{
    if (checkpoint_calls[0] != '\0')
        note_flush(fd, "/queue/", 'd');
    return __real_fsync(fd);
}

int __wrap_log_restart_at(struct log *l, int64_t start)
{
    if (checkpoint_calls[0] != '\0')
        memcpy(calls_before_restart, checkpoint_calls, sizeof(checkpoint_calls));
    memset(checkpoint_calls, 0, sizeof(checkpoint_calls));
    return __real_log_restart_at(l, start);
}

Test(waits, a_fetched_checkpoint_is_durable_before_the_log_restarts_at_it)
{
    struct log *l;
    uint64_t id;

    begin();
    remove_node(3);
    id = declare_queue("q");
    l = open_queue(1, id);
    append(l, 10, 100);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    write_checkpoint(1, id, 5);
    cr_assert_eq(log_advance_start(l, 5), 0);
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    cr_assert_str_eq(calls_before_restart, "frd");
    log_close(l);
    sim_end(&s);
}

/* ---- links ---- */

static _Atomic bool query_done;

static void note_query_done(struct link_query *q)
{
    (void)q;
    query_done = true;
}

static void put_main_end(struct buf *out, int64_t end)
{
    link_end_put(out, &(struct link_end){.kind = LOG_MAIN, .end = end, .epoch = -1});
}

/* `end`: of the main log at the point; 0: the point does not change it. */
static bool is_ready(uint32_t node, enum link_query_kind kind, enum link_role role, int64_t end)
{
    struct link_query q = {.kind = kind, .role = role, .point = 1, .done = note_query_done};
    struct buf ends = {0};
    bool ready;

    if (end != 0)
        put_main_end(&ends, end);
    q.ends = buf_slice(&ends);
    query_done = false;
    replication_link_query(s.node[node].r, &q);
    cr_assert(SIM_WAIT(query_done));
    ready = q.ready.len != 0;
    buf_fini(&ends);
    buf_fini(&q.ready);
    buf_fini(&q.result);
    return ready;
}

static void update_link(enum link_role role, struct slice patch)
{
    struct cluster_link link;
    struct buf command = {0};

    topo_cluster_link(topology_view(s.node[1].topology), &link);
    link.role = role;
    topo_cmd_link_update(&command, &link, patch);
    cr_assert_eq(sim_apply(&s, &command), 0);
}

/* The records that the cluster has then count as fetched from its source. */
static void become_standby(void)
{
    update_link(LINK_STANDBY, SLICE_NONE);
    cr_assert(SIM_WAIT(is_ready(1, LINK_CHECK_ROLE, LINK_STANDBY, 0)));
}

static bool has_point(int64_t end)
{
    return is_ready(1, LINK_FETCH_TO, LINK_STANDBY, end);
}

Test(waits, a_source_lists_a_point_when_it_is_committed)
{
    begin();
    sim_isolate(&s, 3, true);
    write_one();
    cr_assert(SIM_WAIT(is_ready(1, LINK_MARK_ENDS, LINK_SOURCE, 0)));
    cr_assert_not(is_ready(1, LINK_LIST_ENDS, LINK_SOURCE, 0));
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(is_ready(1, LINK_LIST_ENDS, LINK_SOURCE, 0)));
    sim_end(&s);
}

/* Reads the main log as a standby does, and returns the number of batches. */
static unsigned read_as_standby(void)
{
    const struct fetch_position from = {.key.kind = LOG_MAIN, .epoch = -1};
    struct buf request = {0}, response = {0};
    struct batch_header h;
    struct fetch_log a;
    struct reader in;
    unsigned count = 0;

    log_key_put(&request, &from.key);
    buf_put_be32(&request, 1);
    buf_put_u8(&request, BUS_LOG_READ);
    fetch_position_put(&request, &from);
    buf_put_uvarint(&request, LINK_READ_MAX);
    cr_assert_eq(
        fake_bus_ask(s.node[2].bus, part_of(2)->r->w, 1, BUS_LINK_LOG, buf_slice(&request), &response), 0);
    in = reader_of(buf_slice(&response));
    cr_assert_eq(fetch_log_get(&in, &a), 0);
    for (size_t at = 0; at < a.data.len; at += h.length, count++)
        cr_assert_eq(batch_header_read(a.data.data + at, a.data.len - at, &h), 0);
    buf_fini(&request);
    buf_fini(&response);
    return count;
}

Test(waits, a_standby_gets_only_committed_records)
{
    begin();
    commit_one();
    sim_isolate(&s, 3, true);
    write_one();
    cr_assert_eq(read_as_standby(), 1);
    sim_end(&s);
}

static void expect_point_to_wait_for_the_disk_of(uint32_t slow)
{
    int64_t end;

    begin();
    end = commit_one();
    become_standby();
    hang_disk(slow);
    for (uint32_t node = 1; node <= 3; node++)
        if (node != slow)
            fsync_on(node, end);
    cr_assert_not(has_point(end));
    release_disk();
    cr_assert(SIM_WAIT(has_point(end)));
    sim_end(&s);
}

Test(waits, a_standby_has_a_point_when_its_leader_has_fsynced_it)
{
    expect_point_to_wait_for_the_disk_of(1);
}

Test(waits, a_standby_has_a_point_when_its_followers_have_fsynced_it)
{
    expect_point_to_wait_for_the_disk_of(3);
}

static void store_point(int64_t end)
{
    struct buf patch = {0};

    put_main_end(&patch, end);
    update_link(LINK_STANDBY, buf_slice(&patch));
    buf_fini(&patch);
}

Test(waits, a_standby_checks_the_unchanged_logs_of_its_first_point)
{
    int64_t end;

    begin();
    end = commit_one();
    become_standby();
    store_point(end);
    hang_disk(3);
    cr_assert_not(has_point(0));
    release_disk();
    cr_assert(SIM_WAIT(has_point(0)));
    sim_end(&s);
}

Test(waits, a_standby_has_no_point_below_min_insync)
{
    int64_t end;

    begin();
    end = commit_one();
    become_standby();
    cr_assert(SIM_WAIT(has_point(end)));
    set_min_insync(3);
    sim_fence(&s, 3, false); /* it keeps fetching */
    decide(1);
    cr_assert_not(has_point(end));
    sim_end(&s);
}

Test(waits, a_follower_of_a_standby_fsyncs_the_point_before_it_joins)
{
    int64_t end;

    begin();
    remove_node(3);
    end = commit_one();
    become_standby();
    cr_assert(SIM_WAIT(has_point(end)));
    sim_start(&s, 3);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 3)));
    cr_assert_geq(log_durable(main_log(3)), end);
    sim_end(&s);
}

/* Node 3 lacks the record, and no point covers it. */
static int64_t become_standby_with_an_uncommitted_record(void)
{
    int64_t end;

    begin();
    sim_isolate(&s, 3, true);
    end = write_one();
    become_standby();
    return end;
}

Test(waits, a_standby_commits_a_record_when_the_point_is_stored)
{
    int64_t end = become_standby_with_an_uncommitted_record();

    sim_isolate(&s, 3, false);
    await_fetched(2, end);
    await_fetched(3, end);
    decide(1);
    cr_assert_lt(log_hw(main_log(1)), end);
    store_point(end);
    cr_assert(SIM_WAIT(log_hw(main_log(1)) == end));
    sim_end(&s);
}

Test(waits, a_standby_hands_over_only_to_a_replica_that_has_all_records)
{
    (void)become_standby_with_an_uncommitted_record();
    expect_handover_to_fail(3);
    sim_end(&s);
}

static _Atomic unsigned source_calls;
static struct bus_call *source_call;

__typeof__(wan_call) __wrap_wan_call;
__typeof__(wan_client_response_max) __wrap_wan_client_response_max;

void __wrap_wan_call(struct wan_client *c, enum wan_type type, struct slice payload, size_t expected_bytes,
                     struct bus_call *call)
{
    (void)c, (void)type, (void)payload, (void)expected_bytes;
    source_call = call;
    source_calls++;
}

size_t __wrap_wan_client_response_max(const struct wan_client *c)
{
    (void)c;
    return LINK_READ_MAX;
}

/* Connects a source for one attempt, whose call then fails. */
static void try_to_fetch(struct worker *w, void *arg)
{
    struct rpart *part = arg;

    (void)w;
    part->r->source = (struct wan_client *)&source_calls;
    link_fetch_start(part->main);
    part->r->source = NULL;
    if (source_call != NULL)
        source_call->done(source_call, ERR_CLOSED, SLICE_NONE);
    source_call = NULL;
}

/* Otherwise a follower could miss that the log was truncated and has grown again. */
Test(waits, a_standby_fetches_when_its_followers_have_subscribed)
{
    (void)become_standby_with_an_uncommitted_record();
    run_on(1, try_to_fetch);
    cr_assert_eq(source_calls, 0);
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT((run_on(1, try_to_fetch), source_calls != 0)));
    sim_end(&s);
}

static struct log *deleted_when_truncated; /* atomic */
static unsigned failed_resets;             /* atomic */

__typeof__(log_truncate) __real_log_truncate, __wrap_log_truncate;
__typeof__(link_reset_logs) __real_link_reset_logs, __wrap_link_reset_logs;

int __wrap_log_truncate(struct log *l, int64_t to)
{
    if (l == __atomic_load_n(&deleted_when_truncated, __ATOMIC_SEQ_CST)) {
        __atomic_store_n(&deleted_when_truncated, NULL, __ATOMIC_SEQ_CST);
        log_delete(l);
    }
    return __real_log_truncate(l, to);
}

int __wrap_link_reset_logs(struct rpart *part)
{
    int err = __real_link_reset_logs(part);

    __atomic_add_fetch(&failed_resets, err != 0, __ATOMIC_SEQ_CST);
    return err;
}

static void stop_tick(struct worker *w, void *part)
{
    io_timer_stop(w, &((struct rpart *)part)->r->tick);
}

Test(waits, a_reset_succeeds_although_a_topic_is_deleted_meanwhile)
{
    struct log *l;

    begin();
    create_topic("t", 1, "2");
    l = open_topic(1, "t", 0);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, 1, 1)));
    run_on(1, stop_tick); /* its sweep could delete the log before the reset sees it */
    __atomic_store_n(&deleted_when_truncated, l, __ATOMIC_SEQ_CST);
    update_link(LINK_RESETTING, SLICE_NONE);
    cr_assert(SIM_WAIT(is_ready(1, LINK_CHECK_ROLE, LINK_RESETTING, 0)));
    cr_assert_null(__atomic_load_n(&deleted_when_truncated, __ATOMIC_SEQ_CST));
    cr_assert_eq(__atomic_load_n(&failed_resets, __ATOMIC_SEQ_CST), 0);
    sim_end(&s);
}

Test(waits, a_replica_has_made_a_reset_when_it_is_durable)
{
    begin();
    commit_one();
    hang_disk(3);
    update_link(LINK_RESETTING, SLICE_NONE);
    cr_assert(SIM_WAIT(round_hangs || is_ready(3, LINK_CHECK_ROLE, LINK_RESETTING, 0)));
    cr_assert_not(is_ready(3, LINK_CHECK_ROLE, LINK_RESETTING, 0));
    release_disk();
    cr_assert(SIM_WAIT(is_ready(3, LINK_CHECK_ROLE, LINK_RESETTING, 0)));
    cr_assert_eq(log_end(main_log(3)), 0);
    sim_end(&s);
}
