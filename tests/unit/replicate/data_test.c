/* Replication of data logs: those of topics and queues, opened by engines on whoever leads. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/replicate/codec.h"
#include "fakes.h"
#include "log/clean.h"
#include "log/effect.h"
#include "queue/queue.h"
#include "stream/stream.h"
#include "sim.h"

#define LONG (24u << 20) /* of a batch that is too long for an answer */

static struct sim s;

static void create_topic(const char *name, uint32_t partitions, const char *min_insync)
{
    struct topo_topic t = {.name = slice_str(name), .partitions = partitions, .replication_factor = 3};
    struct buf b = {0}, configs = {0};

    memcpy(t.uuid, name, MIN_OF(strlen(name), sizeof(t.uuid)));
    if (min_insync != NULL) {
        buf_put_lslice(&configs, SLICE_LIT("min.insync.replicas"));
        buf_put_lslice(&configs, slice_str(min_insync));
    }
    t.configs = buf_slice(&configs);
    topo_cmd_topic_create(&b, &t);
    buf_fini(&configs);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static void delete_topic(const char *name)
{
    struct buf b = {0};

    topo_cmd_topic_delete(&b, slice_str(name));
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static uint64_t topic_id(const char *name)
{
    uint64_t id;

    pthread_mutex_lock(&s.mutex);
    id = topo_topic_find(&s.state.v, slice_str(name))->id;
    pthread_mutex_unlock(&s.mutex);
    return id;
}

static uint32_t partition_of(const char *name, uint32_t index)
{
    return placement_of_topic(slice_str(name), index, s.partitions);
}

static bool exists(uint32_t node, const char *name, uint32_t index)
{
    char *path = mem_printf("%s/p-%04u/topic/%s-%u", s.node[node].dir, partition_of(name, index), name, index);
    bool yes = access(path, F_OK) == 0;

    mem_free(path);
    return yes;
}

/* As an engine does. */
static struct log *open_topic(uint32_t node, const char *name, uint32_t index)
{
    char *dir = mem_printf("p-%04u/topic/%s-%u", partition_of(name, index), name, index);
    struct log *l;

    cr_assert_eq(log_open(s.node[node].store, &(struct log_options){.kind = LOG_TOPIC, .dir = dir, .log_id = topic_id(name) << 20 | index}, &l), 0);
    mem_free(dir);
    return l;
}

static void append(struct log *l, int n, size_t size)
{
    struct batch_builder b = {0};
    char *value = mem_zalloc(size);
    int64_t base;

    for (int i = 0; i < n; i++) {
        struct slice v = slice_of(value, size);

        batch_begin(&b, 1000);
        batch_add(&b, 1000, SLICE_LIT("k"), v);
        cr_assert_eq(log_append(l, &b, &base), 0);
    }
    batch_builder_fini(&b);
    mem_free(value);
}

static void append_batch(struct log *l, int count, size_t size)
{
    struct batch_builder b = {0};
    char *value = mem_zalloc(size);
    int64_t base;

    batch_begin(&b, 1000);
    for (int i = 0; i < count; i++)
        batch_add(&b, 1000, SLICE_LIT("k"), slice_of(value, size));
    cr_assert_eq(log_append(l, &b, &base), 0);
    batch_builder_fini(&b);
    mem_free(value);
}

static bool same_ends(const char *name, uint32_t index, uint32_t leader, int64_t end)
{
    for (uint32_t n = 1; n <= s.nodes; n++) {
        struct log *l;
        bool same;

        if (!s.node[n].up || n == leader)
            continue;
        if (!exists(n, name, index))
            return false;
        l = open_topic(n, name, index);
        same = log_end(l) == end && log_hw(l) == end;
        log_close(l);
        if (!same)
            return false;
    }
    return true;
}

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

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, "3");
    cr_assert_eq(sim_leader(&s, 0), 1);
    l = open_topic(1, "t", 0);
    sim_isolate(&s, 3, true);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 2));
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

static uint64_t declare_queue(const char *name)
{
    struct buf b = {0};
    uint64_t id;

    topo_cmd_vhost_add(&b, SLICE_LIT("/"));
    sim_apply(&s, &b);
    topo_cmd_queue_declare(&b, &(struct topo_queue){.vhost = SLICE_LIT("/"), .name = slice_str(name), .durable = true});
    cr_assert_eq(sim_apply(&s, &b), 0);
    pthread_mutex_lock(&s.mutex);
    id = topo_queue_find(&s.state.v, SLICE_LIT("/"), slice_str(name))->id;
    pthread_mutex_unlock(&s.mutex);
    return id;
}

static struct log *open_queue(uint32_t node, uint64_t id)
{
    char *dir = mem_printf("p-0000/queue/%016llx", (unsigned long long)id);
    struct log *l;

    cr_assert_eq(log_open(s.node[node].store, &(struct log_options){.kind = LOG_QUEUE, .dir = dir, .log_id = id}, &l), 0);
    mem_free(dir);
    return l;
}

/* As src/queue/checkpoint.c draws it, without a live message. */
static void write_checkpoint(uint32_t node, uint64_t id, int64_t end)
{
    char *path = mem_printf("%s/p-0000/queue/%016llx/checkpoint", s.node[node].dir, (unsigned long long)id);
    struct buf b = {0};

    buf_put(&b, "GMQC\0\0\0\0", 8);
    buf_put_u8(&b, 1);
    buf_put_be64(&b, id);
    buf_put_uvarint(&b, (uint64_t)end);
    for (int i = 0; i < 4; i++)
        buf_put_uvarint(&b, 0);
    be32_put(b.data + 4, crc32c(0, b.data + 8, b.len - 8));
    cr_assert_eq(file_replace(path, b.data, b.len), 0);
    buf_fini(&b);
    mem_free(path);
}

static bool queue_is(uint32_t node, uint64_t id, int64_t start, int64_t end, int64_t covered)
{
    struct log *l = open_queue(node, id);
    bool yes = log_start(l) >= start && log_end(l) == end && log_hw(l) == end && queue_checkpoint_covers(s.node[node].dir, 0, id) >= covered;

    log_close(l);
    return yes;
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

static void elect_last_known(uint32_t chosen)
{
    struct topo_partition_change c;
    struct buf b = {0};

    cr_assert_eq(sim_leader(&s, 0), 0);
    sim_isolate(&s, chosen, false);
    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    c.unclean = true;
    c.leader = chosen;
    c.insync = c.eligible = (struct topo_replica_set){0};
    topo_set_add(&c.insync, chosen);
    c.last_known = c.replicas;
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static void elect_uncleanly(uint32_t chosen, uint32_t leader, uint32_t third)
{
    sim_fence(&s, leader, false);
    sim_fence(&s, third, false);
    elect_last_known(chosen);
}

/* Rule 19: nobody may lead by what the sets say, and a word of the controller makes it one that lacks records of a data log. */
Test(data, who_is_elected_after_a_power_cut_pulls_what_others_have_more_of)
{
    uint32_t leader, third, chosen;
    struct log *l, *cut;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    create_topic("u", 1, NULL);
    leader = sim_leader(&s, 0);
    chosen = leader % 3 + 1;
    third = chosen % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 5)));
    sim_isolate(&s, chosen, true);
    cut = open_topic(leader, "u", 0);
    append_batch(cut, 10, 1);
    cr_assert(SIM_WAIT(log_hw(cut) == 10));
    cr_assert_eq(log_advance_start(cut, 5), 0);
    log_close(cut);
    append(l, 2, 10);
    append(l, 1, LONG);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    log_close(l);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, chosen)));
    elect_uncleanly(chosen, leader, third);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, chosen, 0)) == PARTITION_LEADER));
    l = open_topic(chosen, "t", 0);
    cr_assert_eq(log_end(l), 10);
    log_close(l);
    l = open_topic(chosen, "u", 0);
    cr_assert_eq(log_end(l), 10, "it begins within a batch");
    log_close(l);
    sim_activate(&s, leader);
    sim_activate(&s, third);
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    sim_end(&s);
}

/* Or deleted records would be back, and answered offsets be given again. */
Test(data, the_end_of_a_topic_that_was_trimmed_empty_is_pulled)
{
    struct log *l;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 60000;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    l = open_topic(1, "t", 0);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 2));
    sim_stop(&s, 2);
    sim_fence(&s, 2, false);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 7));
    log_close(l);
    for (uint32_t node = 1; node <= 3; node += 2) {
        l = open_topic(node, "t", 0);
        cr_assert_eq(log_advance_start(l, 7), 0);
        log_close(l);
        sim_stop(&s, node);
    }
    sim_isolate(&s, 2, true);
    for (uint32_t node = 1; node <= 3; node++)
        sim_start(&s, node);
    elect_uncleanly(2, 1, 3);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    l = open_topic(2, "t", 0);
    cr_assert_eq(log_start(l), 7);
    cr_assert_eq(log_end(l), 7);
    log_close(l);
    sim_end(&s);
}

/* Node 2 has 2 records of a queue and a tail of its own. Node 1 has 300, and a checkpoint. */
static struct log *outrun_queue(int tail, uint64_t *ret_id)
{
    struct log *l;

    sim_init(&s, 2, 1);
    s.lag_max_ms = 60000;
    s.segment_bytes = 64 << 10;
    sim_begin(&s, 2);
    *ret_id = declare_queue("q");
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER));
    sim_activate(&s, 1);
    l = open_queue(2, *ret_id);
    append(l, 2, 10);
    cr_assert(SIM_WAIT(queue_is(1, *ret_id, 0, 2, -1) && sim_insync(&s, 0) == 2));
    sim_isolate(&s, 2, true);
    append(l, tail, 10);
    log_close(l);
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 1, 0)) == PARTITION_LEADER));
    l = open_queue(1, *ret_id);
    append(l, 298, 1000);
    cr_assert(SIM_WAIT(log_hw(l) == 300));
    write_checkpoint(1, *ret_id, 300);
    return l;
}

static void pulls_queue(struct log *there, uint64_t id, int64_t end, int64_t covered)
{
    struct log *l;

    log_close(there);
    sim_fence(&s, 1, false);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, 1, 0)) == PARTITION_FOLLOWER));
    sim_stop(&s, 2);
    sim_start(&s, 2);
    sim_activate(&s, 2);
    elect_last_known(2);
    for (int i = 0; i < 3; i++) /* a refusal takes the pull's patience */
        (void)SIM_WAIT(partition_role(sim_partition(&s, 2, 0)) == PARTITION_LEADER);
    cr_assert_eq(partition_role(sim_partition(&s, 2, 0)), PARTITION_LEADER);
    l = open_queue(2, id);
    cr_assert_eq(log_end(l), end);
    cr_assert_eq(queue_checkpoint_covers(s.node[2].dir, 0, id), covered);
    log_close(l);
    sim_end(&s);
}

static void pulls_trimmed_queue(int tail, int64_t start)
{
    uint64_t id;
    struct log *l = outrun_queue(tail, &id);

    cr_assert_eq(log_advance_start(l, start), 0);
    pulls_queue(l, id, 300, 300);
}

Test(data, a_pulled_queue_may_start_beyond_the_own_end)
{
    pulls_trimmed_queue(0, 5);
    pulls_trimmed_queue(0, 300);
}

Test(data, a_pulled_queue_may_part_at_its_start)
{
    pulls_trimmed_queue(9, 2);
}

Test(data, a_pulled_queue_brings_the_checkpoint_for_its_holes)
{
    struct log_segment_info segs[3];
    uint64_t id;
    struct log *l = outrun_queue(0, &id);

    cr_assert_geq(log_segments(l, segs, 3), 3);
    cr_assert_eq(log_drop_segment(l, segs[1].base), 0);
    pulls_queue(l, id, 300, 300);
}

static void refuse(void *bus, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    (void)from;
    (void)payload;
    bus_reply(bus, req, ERR_NOT_LEADER, SLICE_NONE);
}

Test(data, a_queue_stays_as_it_is_when_an_older_peer_refuses_its_checkpoint)
{
    uint64_t id;
    struct log *l = outrun_queue(0, &id);

    cr_assert_eq(log_advance_start(l, 5), 0);
    bus_handle(s.node[1].bus, BUS_SNAPSHOT_OPEN, refuse, s.node[1].bus);
    pulls_queue(l, id, 2, -1);
}

static void append_keyed(struct log *l, const char *key, struct slice value)
{
    struct batch_builder b = {0};
    int64_t base;

    batch_begin(&b, 1000);
    batch_add(&b, 1000, slice_str(key), value);
    cr_assert_eq(log_append(l, &b, &base), 0);
    batch_builder_fini(&b);
}

static bool has_purged(uint32_t node, struct log_clean_rules *rules)
{
    struct log *l = open_topic(node, "t", 0);
    struct log_clean_result done;
    bool purged;

    rules->now_ms++;
    cr_assert_eq(log_clean(l, rules, &done), 0);
    purged = log_purges(l) != 0;
    log_close(l);
    return purged;
}

static int records_in(struct log *l)
{
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;
    int n = 0;

    log_cursor_init(&c, l, 0, 4096);
    while (log_cursor_next(&c, &h, &batch) == 1)
        n += h.record_count;
    log_cursor_fini(&c);
    return n;
}

/* Within the first record's value, which is all zeros. */
static void set_byte(uint32_t node, int byte)
{
    char *path = mem_printf("%s/p-0000/topic/t-0/%020d.log", s.node[node].dir, 0);
    FILE *f = fopen(path, "r+");

    cr_assert(f != NULL && fseek(f, 1000, SEEK_SET) == 0 && fputc(byte, f) == byte && fclose(f) == 0);
    mem_free(path);
}

Test(data, who_pulls_a_log_with_a_purged_tombstone_keeps_no_deleted_key)
{
    struct log_clean_rules rules = {.now_ms = 1000, .max_lag_ms = INT64_MAX, .segment_ms = 1, .segment_bytes = 1u << 20, .memory_bytes = 1u << 20};
    uint32_t leader, third, chosen;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    chosen = leader % 3 + 1;
    third = chosen % 3 + 1;
    l = open_topic(leader, "t", 0);
    append(l, 1, 2u << 20); /* a read by itself: the purge comes when the new copy is not empty any more */
    append_keyed(l, "gone", SLICE_LIT("1"));
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 2)));
    sim_isolate(&s, chosen, true);
    append_keyed(l, "gone", SLICE_NONE);
    append_keyed(l, "last", SLICE_LIT("1"));
    cr_assert(SIM_WAIT(log_hw(l) == 4));
    log_close(l);
    cr_assert(SIM_WAIT(!sim_is_insync(&s, 0, chosen)));
    cr_assert(SIM_WAIT(has_purged(leader, &rules)));
    cr_assert(SIM_WAIT(has_purged(third, &rules)));
    set_byte(leader, 1); /* for a while, nobody can give it back what it has cut */
    set_byte(third, 1);
    elect_uncleanly(chosen, leader, third);
    l = open_topic(chosen, "t", 0);
    cr_assert(SIM_WAIT(log_end(l) == 0));
    for (int i = 0; i < 300; i++)
        sim_nap();
    set_byte(leader, 0);
    set_byte(third, 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, chosen, 0)) == PARTITION_LEADER));
    cr_assert_eq(log_end(l), 4);
    cr_assert_eq(records_in(l), 2);
    log_close(l);
    sim_end(&s);
}

/* ---- batches that are too long for an answer ------------------------------------------------------------------------------------ */

Test(data, a_long_batch_comes_in_pieces)
{
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    append(l, 3, 10);
    append(l, 1, LONG);
    append(l, 3, 10);
    append(l, 2, LONG);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 10));
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 10)));
    cr_assert_lt(__atomic_load_n(&s.longest, __ATOMIC_SEQ_CST), 6u << 20);
    log_close(l);
    sim_end(&s);
}

/* It takes longer than a follower may lag; the partition's other logs go on in front of its end. */
Test(data, a_follower_that_takes_a_long_batch_is_in_sync_and_in_its_other_logs_too)
{
    struct log *l, *other;
    uint32_t leader;

    sim_init(&s, 3, 1);
    s.lag_max_ms = 2000;
    sim_begin(&s, 3);
    create_topic("t", 2, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    other = open_topic(leader, "t", 1);
    append(l, 1, 10);
    append(other, 1, 10);
    cr_assert(SIM_WAIT(log_hw(l) == 1 && log_hw(other) == 1));
    /* The two followers take turns: 60 ms a piece, a quarter of what a piece may take, and nearly 3 s for all. */
    __atomic_store_n(&s.slow_ms, 30, __ATOMIC_SEQ_CST);
    append(l, 1, 2 * LONG);
    for (int i = 0; log_hw(l) == 1; i++) {
        if (i % 50 == 0 && log_hw(other) == log_end(other) && log_end(other) < 5)
            append(other, 1, 10);
        cr_assert_eq(sim_insync(&s, 0), 3);
        sim_nap();
    }
    cr_assert_eq(log_end(other), 5);
    cr_assert_eq(log_hw(other), 5);
    log_close(other);
    log_close(l);
    sim_end(&s);
}

Test(data, a_long_batch_comes_through_a_lossy_network)
{
    uint32_t leader;
    struct log *l;

    sim_init(&s, 3, 1);
    s.seed = 7;
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    l = open_topic(leader, "t", 0);
    __atomic_store_n(&s.loss, 50, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    append(l, 1, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 2)));
    log_close(l);
    sim_end(&s);
}

Test(data, a_long_batch_whose_leader_goes_makes_room_for_the_next_leaders)
{
    uint32_t old, now;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    old = sim_leader(&s, 0);
    l = open_topic(old, "t", 0);
    append(l, 5, 10);
    cr_assert(SIM_WAIT(same_ends("t", 0, old, 5)));
    __atomic_store_n(&s.slow_ms, 20, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    append(l, 1, 10);
    for (int i = 0; i < 150; i++) /* some of its pieces are there */
        sim_nap();
    cr_assert_eq(log_hw(l), 5);
    log_close(l);
    sim_stop(&s, old);
    sim_fence(&s, old, false);
    now = sim_leader(&s, 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, now, 0)) == PARTITION_LEADER));
    __atomic_store_n(&s.slow_ms, 0, __ATOMIC_SEQ_CST);
    l = open_topic(now, "t", 0);
    cr_assert_eq(log_end(l), 5);
    append(l, 1, LONG + 1);
    append(l, 2, 10);
    sim_start(&s, old);
    cr_assert(SIM_WAIT(same_ends("t", 0, now, 8)));
    cr_assert(SIM_WAIT(sim_insync(&s, 0) == 3));
    log_close(l);
    sim_end(&s);
}

Test(data, a_full_disk_gets_back_what_half_a_long_batch_took)
{
    uint32_t leader, follower;
    struct log *l, *copy;
    char *part;

    sim_init(&s, 2, 1);
    s.failpoint = "append:9:enospc"; /* of a follower, one of its pieces */
    sim_begin(&s, 2);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    follower = leader % 2 + 1;
    l = open_topic(leader, "t", 0);
    copy = open_topic(follower, "t", 0);
    part = mem_printf("%s/%s/%020d.part", s.node[follower].dir, log_dir(copy), 0);
    __atomic_store_n(&s.slow_ms, 10, __ATOMIC_SEQ_CST);
    append(l, 1, LONG);
    cr_assert(SIM_WAIT(access(part, F_OK) == 0));
    cr_assert(SIM_WAIT(access(part, F_OK) != 0));
    cr_assert_eq(log_end(copy), 0);
    __atomic_store_n(&s.slow_ms, 0, __ATOMIC_SEQ_CST);
    cr_assert(SIM_WAIT(same_ends("t", 0, leader, 1)));
    mem_free(part);
    log_close(copy);
    log_close(l);
    sim_end(&s);
}

/* Damage that only a follower's fetch comes upon is the leader's to find. */
Test(data, a_long_batch_that_is_damaged_fails_its_leaders_log)
{
    uint32_t leader, away;
    struct log *l;
    char *path;
    FILE *f;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    away = leader % 3 + 1;
    l = open_topic(leader, "t", 0);
    sim_isolate(&s, away, true);
    append(l, 1, LONG);
    cr_assert(SIM_WAIT(log_hw(l) == 1));
    path = mem_printf("%s/%s/%020d.log", s.node[leader].dir, log_dir(l), 0);
    f = fopen(path, "r+");
    cr_assert_not_null(f);
    fseek(f, LONG / 2, SEEK_SET);
    fputc('x', f);
    fclose(f);
    mem_free(path);
    cr_assert_eq(log_failed(l), 0);
    sim_isolate(&s, away, false);
    cr_assert(SIM_WAIT(log_failed(l) == ERR_CORRUPT));
    log_close(l);
    sim_end(&s);
}

/* ---- a follower of an earlier version ------------------------------------------------------------------------------------------- */

/* Bytes of data of a topic's log in the answer to a first fetch that says `flags`; *ret_status is how they come. */
static size_t first_fetch(struct bus *b, struct worker *w, uint32_t leader, unsigned flags, enum fetch_status *ret_status)
{
    struct fetch_answer head;
    struct buf request = {0}, answer = {0};
    struct reader r;
    size_t n = 0;

    fetch_request_put(&request, &(struct fetch_request){.max_bytes = 1 << 20, .parts = 1});
    fetch_part_put(&request, 0, flags, partition_epoch(sim_partition(&s, leader, 0)));
    cr_assert_eq(fake_bus_ask(b, w, leader, BUS_FETCH, buf_slice(&request), &answer), 0);
    buf_fini(&request);
    r = reader_of(buf_slice(&answer));
    cr_assert_eq(fetch_answer_get(&r, &head), 0);
    cr_assert(!head.unknown_session && head.parts == 0);
    while (reader_left(&r) > 0) {
        struct fetch_log l;

        cr_assert_eq(fetch_log_get(&r, &l), 0);
        if (l.key.kind != LOG_TOPIC)
            continue;
        *ret_status = l.status;
        n = l.data.len;
    }
    buf_fini(&answer);
    return n;
}

Test(data, a_follower_of_an_earlier_version_gets_a_long_batch_whole)
{
    struct workers *ws;
    enum fetch_status status;
    uint32_t leader, old;
    struct bus *b;
    struct log *l;

    sim_init(&s, 3, 1);
    sim_begin(&s, 3);
    create_topic("t", 1, NULL);
    leader = sim_leader(&s, 0);
    old = leader % 3 + 1;
    sim_stop(&s, old);
    l = open_topic(leader, "t", 0);
    append(l, 1, LONG);
    cr_assert_eq(workers_new(&(struct workers_options){.count = 1, .extra = 1}, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
    b = fake_bus_new(&s, old, workers_extra(ws, 0));
    fake_bus_up(b, true);
    cr_assert_gt(first_fetch(b, workers_extra(ws, 0), leader, FETCH_SUBSCRIBE, &status), LONG);
    cr_assert_eq(status, FETCH_DATA);
    cr_assert_lt(first_fetch(b, workers_extra(ws, 0), leader, FETCH_SUBSCRIBE | FETCH_PIECES, &status), 100);
    cr_assert_eq(status, FETCH_LONG);
    fake_bus_up(b, false);
    workers_stop(ws);
    fake_bus_free(b);
    workers_free(ws);
    log_close(l);
    sim_end(&s);
}
