/* Replication of data logs: those of topics and queues, opened by engines on whoever leads. */
#include <criterion/criterion.h>
#include <pthread.h>

#include "topic_queue_fixture.h"
#include "queue/queue.h"
#include "stream/stream.h"

Test(data, a_topics_log_opened_by_the_leader_is_replicated_and_committed)
{
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 4);
    sim_begin(&s, 3);
    create_topic("orders", 2, NULL);
    for (uint32_t i = 0; i < 2; i++) {
        leader = sim_leader(&s, partition_of("orders", i));
        l = open_topic(leader, "orders", i);
        cr_assert(log_replicated(l));
        cr_assert_eq(log_hw(l), 0);
        append(l, 100, 2000);
        cr_assert(SIM_WAIT(log_hw(l) == 100));
        cr_assert(SIM_WAIT(same_ends("orders", i, leader, 100)));
        append(l, 1, 10);
        cr_assert(SIM_WAIT(same_ends("orders", i, leader, 101)));
        log_close(l);
    }
    sim_end(&s);
}

Test(data, a_topic_that_asks_for_more_in_sync_replicas_gets_them)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, "3");
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 10, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    sim_isolate(&s, away, true);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    for (int i = 0; i < 50; i++)
        sim_nap();
    cr_assert_eq(log_hw(l), 10);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(log_hw(l) == 11));
    log_close(l);
    sim_end(&s);
}

/* The controller may not have put it into the set, and nobody would know of the copy. */
Test(data, a_member_whose_addition_got_no_answer_is_none_of_those_a_topic_asks_for)
{
    struct log *l;
    int64_t upto;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, "3");
    cr_assert_eq(sim_leader(&s, 0), 1);
    l = open_topic(1, "t", 0);
    sim_isolate(&s, 3, true);
    append(l, 1, 10);
    cr_assert_eq(sim_set(&s, 1, "k", "v", &upto), 0); /* commits once the leader knows of the removal */
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2 && log_hw(partition_main_log(sim_partition(&s, 1, 0))) == upto));
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST); /* the leader from the controller */
    sim_isolate(&s, 3, false);
    cr_assert(SIM_WAIT(sim_has_proposed(&s, 3)));
    for (int i = 0; i < 300; i++) {
        if (i % 30 == 0)
            append(l, 1, 10);
        cr_assert_eq(log_hw(l), 0);
        sim_nap();
    }
    __atomic_store_n(&s.cut[1][0], false, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(log_hw(l) == 11));
    log_close(l);
    sim_end(&s);
}

Test(data, a_topic_may_ask_for_another_number_later)
{
    struct buf command = {0}, configs = {0};
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, "3");
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    append(l, 10, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    sim_isolate(&s, leader % 3 + 1, true);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    buf_put_lslice(&configs, SLICE_LIT("min.insync.replicas"));
    buf_put_lslice(&configs, SLICE_LIT("2"));
    topo_cmd_topic_configs(&command, SLICE_LIT("t"), buf_slice(&configs));
    buf_fini(&configs);
    cr_assert_eq(sim_apply(&s, &command), 0);
    cr_assert(SIM_WAIT(log_hw(l) == 11));
    log_close(l);
    sim_end(&s);
}

/* Appends to a topic wherever its partition is led, without ever looking at a role: as who looked just before it changed. */
struct appender {
    pthread_t thread;
    const char *topic;
    bool stop; /* atomic */
    int64_t appended;
};

static void append_until_refused(struct appender *a, struct stream *st)
{
    static const struct stream_rules rules = {.max_batch_bytes = 1u << 20, .timestamp_after_max_ms = INT64_MAX};
    struct batch_builder b = {0};
    int err = 0;

    while (err == 0 && !__atomic_load_n(&a->stop, __ATOMIC_ACQUIRE)) {
        struct stream_appended done;
        struct batch_header h;
        struct slice bytes;
        const char *why;

        batch_begin(&b, 1000);
        batch_add(&b, 1000, SLICE_NONE, SLICE_LIT("v"));
        bytes = batch_finish(&b);
        cr_assert_eq(stream_check((uint8_t *)(uintptr_t)bytes.data, bytes.len, &rules, 1000, &h, &why), STREAM_OK);
        err = stream_append(st, (uint8_t *)(uintptr_t)bytes.data, &h, 1000, NULL, &done);
        a->appended += err == 0;
        if (a->appended % 16 == 0)
            sim_nap();
    }
    batch_builder_fini(&b);
}

static void *run_appender(void *arg)
{
    struct appender *a = arg;
    struct stream_place place = {.topic_id = topic_id(a->topic), .topic = slice_str(a->topic), .partition = partition_of(a->topic, 0)};

    while (!__atomic_load_n(&a->stop, __ATOMIC_ACQUIRE)) {
        uint32_t leader = sim_leader(&s, place.partition);
        struct stream *st;

        if (leader == 0 || stream_open(s.node[leader].streams, &place, &st) != 0)
            continue;
        append_until_refused(a, st);
        stream_unref(st);
    }
    return NULL;
}

/* Rule 21. */
Test(data, appends_at_level_leader_survive_a_planned_handover)
{
    struct appender a = {.topic = "orders"};
    uint32_t leader, partition;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("orders", 1, NULL);
    partition = partition_of("orders", 0);
    cr_assert_eq(pthread_create(&a.thread, NULL, run_appender, &a), 0);
    for (int round = 0; round < 30; round++) {
        leader = sim_leader(&s, partition);
        for (int i = 0; i < 1000 && sim_leader(&s, partition) == leader; i++) {
            replication_hand_over(s.node[leader].r, partition, leader % 3 + 1); /* those that cannot drain in time are given up */
            for (int k = 0; k < 250 && sim_leader(&s, partition) == leader; k++)
                sim_nap();
        }
        cr_assert_neq(sim_leader(&s, partition), leader);
        cr_assert(SIM_WAIT(sim_insync(&s, partition) == 3));
    }
    __atomic_store_n(&a.stop, true, __ATOMIC_RELEASE);
    pthread_join(a.thread, NULL);
    leader = sim_leader(&s, partition);
    l = open_topic(leader, "orders", 0);
    cr_assert_eq(log_end(l), a.appended, "%lld of %lld are there", (long long)log_end(l), (long long)a.appended);
    cr_assert(SIM_WAIT(same_ends("orders", 0, leader, a.appended)));
    log_close(l);
    sim_end(&s);
}

Test(data, a_replica_is_in_sync_only_when_it_is_in_every_log)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    sim_isolate(&s, away, true);
    l = open_topic(leader, "t", 0);
    append(l, 1, 10); /* the main log stays as it is: it lags in this one only */
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
    cr_assert(!sim_is_insync(&s, 0, away));
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    log_close(l);
    sim_end(&s);
}

Test(data, a_follower_is_not_late_in_a_log_that_was_just_made)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    sim_isolate(&s, away, true);
    l = open_topic(leader, "t", 0);
    append(l, 1, 10);
    for (unsigned i = 0; i < 1000; i++) { /* several scans */
        sim_nap();
        cr_assert(sim_is_insync(&s, 0, away));
    }
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    log_close(l);
    sim_end(&s);
}

/* The time counts from the first append, not from when the log was made. */
Test(data, a_follower_is_not_late_in_a_log_that_was_empty_for_long)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 1500;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    l = open_topic(leader, "t", 0);
    for (int i = 0; i < 2000; i++)
        sim_nap();
    sim_isolate(&s, away, true);
    append(l, 1, 10);
    for (int i = 0; i < 400; i++) { /* a scan or two */
        sim_nap();
        cr_assert(sim_is_insync(&s, 0, away));
    }
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    log_close(l);
    sim_end(&s);
}

struct standstill {
    struct mail mail;
    bool over; /* atomic */
};

static void stand_still(struct worker *w, struct mail *m)
{
    struct standstill *still = CONTAINER_OF(m, struct standstill, mail);

    (void)w;
    for (int i = 0; i < 3000; i++)
        sim_nap();
    __atomic_store_n(&still->over, true, __ATOMIC_RELEASE);
}

/* A write that the disk holds up for seconds, say. */
/* tier: slow */
Test(data, a_leader_that_stood_still_does_not_blame_its_followers)
{
    struct standstill still = {.mail.deliver = stand_still};
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 1500;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    sim_isolate(&s, leader % 3 + 1, true);
    append(l, 1, 10);
    for (int i = 0; i < 50; i++) /* it hears of that, and not of the follower */
        sim_nap();
    worker_post(workers_extra(s.node[leader].ws, 0), &still.mail);
    cr_assert(SIM_WAIT(__atomic_load_n(&still.over, __ATOMIC_ACQUIRE)));
    for (int i = 0; i < 500; i++) {
        cr_assert_eq(sim_insync(&s, 0), 3);
        if (i == 300) /* it looked once or twice before it heard anybody */
            sim_isolate(&s, leader % 3 + 1, false);
        sim_nap();
    }
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 2)));
    log_close(l);
    sim_end(&s);
}

Test(data, a_follower_behind_a_topics_start_begins_anew_there)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    s.segment_bytes = 64 << 10;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 10, 1000);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 10)));
    sim_isolate(&s, away, true);
    append(l, 500, 1000);
    cr_assert(SIM_WAIT(log_hw(l) == 510));
    cr_assert_eq(log_advance_start(l, 400), 0);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 510)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    l = open_topic(away, "t", 0);
    cr_assert_geq(log_start(l), 300);
    log_close(l);
    sim_end(&s);
}

static void begins_within(size_t size)
{
    uint32_t leader, away;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    sim_isolate(&s, away, true);
    l = open_topic(leader, "t", 0);
    append(l, 3, 100);
    append_batch(l, 100, size); /* the last: no later answer tells the watermark and the start again */
    cr_assert(SIM_WAIT(log_hw(l) == 103));
    cr_assert_eq(log_advance_start(l, 50), 0);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 103)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    l = open_topic(away, "t", 0);
    cr_assert(SIM_WAIT(log_start(l) == 50));
    log_close(l);
    sim_end(&s);
}

Test(data, a_follower_begins_within_a_batch_when_the_topic_starts_there)
{
    begins_within(1);
}

Test(data, a_follower_begins_within_a_batch_that_comes_in_pieces)
{
    begins_within(60000);
}

/* No batch follows the truncation, and no consumer has asked yet. */
Test(data, a_truncated_follower_reloads_its_last_stable_offset)
{
    struct log *logs[4];
    struct stream *followed;

    sim_without_majority_commit();
    sim_init(&s, 4, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 4);
    create_topic("t", 1, NULL);
    cr_assert_eq(sim_leader(&s, 0), 1);
    for (uint32_t node = 1; node <= 3; node++)
        logs[node] = open_topic(node, "t", 0);
    sim_isolate(&s, 4, true); /* keeps the high watermark at 0 */
    append(logs[1], 10, 10);
    cr_assert(SIM_WAIT(log_end(logs[2]) == 10 && log_end(logs[3]) == 10));
    cr_assert(SIM_WAIT((followed = stream_find(s.node[3].streams, topic_id("t"), 0)) != NULL));
    sim_isolate(&s, 2, true);
    append(logs[1], 1, 10);
    cr_assert(SIM_WAIT(log_end(logs[3]) == 11));
    log_close(logs[1]);
    sim_stop(&s, 1);
    sim_stop(&s, 4);
    sim_fence(&s, 3, false);
    sim_fence(&s, 4, false);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    sim_isolate(&s, 2, false);
    sim_activate(&s, 3);
    cr_assert(SIM_WAIT(log_end(logs[3]) == 10 && log_hw(logs[3]) == 10));
    cr_assert(SIM_WAIT(stream_last_stable(followed) == 10));
    stream_unref(followed);
    log_close(logs[2]);
    log_close(logs[3]);
    sim_end(&s);
}

Test(data, many_logs_are_told_of_once_and_then_by_news)
{
    enum { N = 2000 };
    uint32_t leader, node;
    struct log *some;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("many", N, NULL);
    leader = sim_leader(&s, 0);
    node = leader % 3 + 1;
    for (uint32_t i = 0; i < N; i += 10) {
        some = open_topic(leader, "many", i);
        append(some, 1, 100);
        log_close(some);
    }
    cr_assert(SIM_WAIT(same_ends("many", N - 10, leader, 1)));
    cr_assert(SIM_WAIT(same_ends("many", 0, leader, 1)));
    /* Their leader goes: all of them are there at the next one. */
    sim_stop(&s, leader);
    sim_fence(&s, leader, false);
    leader = sim_leader(&s, 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, leader, 0)) == PARTITION_LEADER));
    for (uint32_t i = 0; i < N; i += 10) {
        some = open_topic(leader, "many", i);
        cr_assert_eq(log_end(some), 1);
        append(some, 1, 100);
        cr_assert(SIM_WAIT(log_hw(some) == 2));
        log_close(some);
    }
    (void)node;
    sim_end(&s);
}

Test(data, a_deleted_topics_log_goes_from_its_replicas)
{
    uint32_t leader, follower;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("gone", 1, NULL);
    leader = sim_leader(&s, 0);
    follower = leader % 3 + 1;
    l = open_topic(leader, "gone", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(same_ends("gone", 0, leader, 5)));
    delete_topic("gone");
    log_delete(l);
    cr_assert(SIM_WAIT(!exists(follower, "gone", 0)));
    create_topic("gone", 1, NULL);
    l = open_topic(leader, "gone", 0);
    append(l, 3, 10);
    cr_assert(SIM_WAIT(same_ends("gone", 0, leader, 3)));
    log_close(l);
    sim_end(&s);
}

/* The leader keeps such a log while it delivers the dead letters, and its followers delete theirs at once. */
Test(data, a_deleted_queues_log_makes_no_follower_lag)
{
    struct buf command = {0};
    struct log *l;
    uint64_t id;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    id = declare_queue("q");
    l = open_queue(1, id);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 1 && sim_equal(&s) && sim_insync(&s, 0) == 3));
    topo_cmd_queue_delete(&command, id);
    cr_assert_eq(sim_apply(&s, &command), 0);
    sim_isolate(&s, 3, true);
    append(l, 1, 10);
    for (uint32_t ms = 0; ms < 3 * s.lag_max_ms; ms++) {
        cr_assert_eq(sim_insync(&s, 0), 3);
        sim_nap();
    }
    log_close(l);
    sim_end(&s);
}

/* Rules 3 and 7: what the leader has dropped of a queue is explained by its checkpoint, which followers get before they follow its start, and whoever was away before it begins anew. */
Test(data, a_queues_followers_get_its_checkpoint_with_what_was_dropped)
{
    struct log_segment_info segs[64];
    uint32_t leader, away, third;
    uint64_t id;
    struct log *l;
    size_t n;

    sim_init(&s, 3, 1);
    s.segment_bytes = 64 << 10;
    sim_begin(&s, 3);
    id = declare_queue("q");
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    third = away % 3 + 1;
    l = open_queue(leader, id);
    append(l, 10, 1000);
    cr_assert(SIM_WAIT(queue_is(away, id, 0, 10, -1) && queue_is(third, id, 0, 10, -1)));
    sim_isolate(&s, away, true);
    append(l, 500, 1000);
    cr_assert(SIM_WAIT(log_hw(l) == 510));
    write_checkpoint(leader, id, 450);
    n = log_segments(l, segs, 64);
    cr_assert(n > 4 && n <= 64);
    for (size_t i = 0; i < n && segs[i].next <= 300; i++)
        cr_assert_eq(log_drop_segment(l, segs[i].base), 0);
    append(l, 1, 10);
    if (!SIM_WAIT(queue_is(third, id, 200, 511, 450))) {
        struct log *f = open_queue(third, id);

        cr_assert(false, "start %lld end %lld hw %lld covers %lld leader's hw %lld end %lld", (long long)log_start(f), (long long)log_end(f), (long long)log_hw(f),
                  (long long)queue_checkpoint_covers(s.node[third].dir, 0, id), (long long)log_hw(l), (long long)log_end(l));
    }
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(queue_is(away, id, 200, 511, 450)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    sim_end(&s);
}

/* Node 1 is told nothing to cut, since it could not. */
Test(data, a_queue_that_was_trimmed_empty_goes_on_where_a_later_epoch_begins)
{
    struct log *l;
    uint64_t id;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    id = declare_queue("q");
    l = open_queue(1, id);
    append(l, 3, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 3));
    write_checkpoint(1, id, 3);
    cr_assert_eq(log_advance_start(l, 3), 0);
    log_close(l);
    cr_assert(SIM_WAIT(queue_is(2, id, 3, 3, 3)));
    sim_isolate(&s, 1, true);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    l = open_queue(2, id);
    append(l, 1, 10);
    log_close(l);
    sim_isolate(&s, 1, false);
    sim_activate(&s, 1);
    cr_assert(SIM_WAIT(queue_is(1, id, 3, 4, 3)));
    sim_end(&s);
}

static void queue_begins_within(size_t size)
{
    uint32_t leader, away;
    uint64_t id;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    id = declare_queue("q");
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    sim_isolate(&s, away, true);
    l = open_queue(leader, id);
    append(l, 3, 100);
    append_batch(l, 100, size);
    cr_assert(SIM_WAIT(log_hw(l) == 103));
    write_checkpoint(leader, id, 103);
    cr_assert_eq(log_advance_start(l, 50), 0);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(queue_is(away, id, 50, 103, 103)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    sim_end(&s);
}

/* A queue starts at its first live message, wherever that is in its batch. */
Test(data, a_follower_begins_within_a_batch_when_the_queue_starts_there)
{
    queue_begins_within(1);
    queue_begins_within(60000);
}
