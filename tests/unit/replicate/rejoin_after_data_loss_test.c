/* A replica returns after its loss was accepted. Node 1 has trimmed its log beyond the end of node
 * 2, which has led without it since: no cut reaches the place where they part (R13). */
#include <criterion/criterion.h>
#include <pthread.h>

#include "cluster/topology/partition.h"
#include "topic_queue_fixture.h"
#include "queue/queue.h"

enum { COMMON = 2, TRIMMED = 10 };

static uint64_t queue; /* 0: the topic is meant */

static void begin(void)
{
    queue = 0;
    sim_init(&s, 2, 1);
    s.lag_max_ms = 60000;
    s.snapshot_keep_bytes = 1 << 20;
    sim_begin(&s, 2);
}

static void fail(uint32_t node)
{
    sim_stop(&s, node);
    sim_fence(&s, node, false);
}

static void elect(uint32_t node, bool pulls)
{
    struct topo_partition_change c;
    struct buf b = {0};

    pthread_mutex_lock(&s.mutex);
    topo_change_of(&c, topo_partition_at(&s.state.v, 0));
    pthread_mutex_unlock(&s.mutex);
    c.unclean = true;
    c.leader = node;
    c.eligible.count = c.last_known.count = 0;
    if (pulls)
        c.last_known = c.replicas;
    topo_set_add(&c.insync, node);
    topo_cmd_partition_change(&b, 0, &c, 1);
    cr_assert_eq(sim_apply(&s, &b), 0);
    cr_assert(SIM_WAIT(partition_role(sim_partition(&s, node, 0)) == PARTITION_LEADER));
}

static void go_on_without_node_1(void)
{
    fail(1);
    sim_start(&s, 2);
    elect(2, false);
}

/* From here on nothing is committed without node 1. */
static void need_both(void)
{
    struct buf b = {0};

    topo_cmd_cluster_settings(&b, 2, 2);
    cr_assert_eq(sim_apply(&s, &b), 0);
}

static struct log *open_data(uint32_t node)
{
    return queue != 0 ? open_queue(node, queue) : open_topic(node, "t", 0);
}

static void commit_up_to(uint32_t node, int64_t end)
{
    struct log *l = open_data(node);

    append(l, (int)(end - log_end(l)), 10);
    cr_assert(SIM_WAIT(log_hw(l) == end));
    log_close(l);
}

static void node_1_has_all_up_to(int64_t end)
{
    struct log *l = open_data(1);

    cr_assert(SIM_WAIT(log_end(l) == end && sim_is_insync(&s, 0, 1)));
    cr_assert_eq(log_start(l), 0);
    cr_assert_eq(queue_checkpoint_covers(s.node[1].dir, 0, queue), -1);
    log_close(l);
}

static void trim_data_alone(enum log_kind kind, int64_t own_end)
{
    struct log *l;

    begin();
    if (kind == LOG_QUEUE)
        queue = declare_queue("q");
    else
        create_topic("t", 1, NULL);
    commit_up_to(1, COMMON);
    fail(2);
    commit_up_to(1, own_end);
    if (kind == LOG_QUEUE)
        write_checkpoint(1, queue, TRIMMED);
    l = open_data(1);
    cr_assert_eq(log_advance_start(l, TRIMMED), 0);
    log_close(l);
}

static void data_returns(enum log_kind kind, int64_t own_end, int64_t leaders_end)
{
    trim_data_alone(kind, own_end);
    go_on_without_node_1();
    commit_up_to(2, leaders_end);
    sim_start(&s, 1);
    node_1_has_all_up_to(leaders_end);
    fail(1);
    sim_start(&s, 1);
    node_1_has_all_up_to(leaders_end);
    sim_end(&s);
}

Test(loss, a_topic_that_starts_beyond_its_leaders_end_is_copied_again)
{
    data_returns(LOG_TOPIC, TRIMMED, COMMON);
    data_returns(LOG_TOPIC, TRIMMED + 1, COMMON + 1);
}

Test(loss, a_queue_that_starts_beyond_its_leaders_end_is_copied_again)
{
    data_returns(LOG_QUEUE, TRIMMED, COMMON);
    data_returns(LOG_QUEUE, TRIMMED + 1, COMMON + 1);
}

Test(loss, a_topic_gets_what_was_committed_below_its_start)
{
    data_returns(LOG_TOPIC, TRIMMED, TRIMMED + 5);
    data_returns(LOG_TOPIC, TRIMMED + 1, TRIMMED);
}

Test(loss, a_queue_gets_what_was_committed_below_its_start)
{
    data_returns(LOG_QUEUE, TRIMMED, TRIMMED + 5);
    data_returns(LOG_QUEUE, TRIMMED + 1, TRIMMED);
}

Test(loss, an_empty_log_at_its_leaders_end_is_copied_again)
{
    data_returns(LOG_TOPIC, TRIMMED, TRIMMED);
    data_returns(LOG_QUEUE, TRIMMED, TRIMMED);
}

static void data_returns_above_the_watermark(enum log_kind kind)
{
    struct log *l;

    trim_data_alone(kind, TRIMMED);
    need_both();
    go_on_without_node_1();
    l = open_data(2);
    append(l, TRIMMED, 10);
    sim_start(&s, 1);
    cr_assert(SIM_WAIT(log_hw(l) == COMMON + TRIMMED));
    log_close(l);
    node_1_has_all_up_to(COMMON + TRIMMED);
    sim_end(&s);
}

Test(loss, an_empty_log_between_watermark_and_end_is_copied_again)
{
    data_returns_above_the_watermark(LOG_TOPIC);
    data_returns_above_the_watermark(LOG_QUEUE);
}

/* Node 1 was only cut off, so its empty log still knows an epoch. */
Test(loss, a_queue_that_parts_below_its_start_is_pulled_whole)
{
    trim_data_alone(LOG_QUEUE, TRIMMED);
    sim_isolate(&s, 1, true);
    sim_fence(&s, 1, false);
    sim_start(&s, 2);
    elect(2, false);
    commit_up_to(2, TRIMMED + 5);
    sim_fence(&s, 2, false);
    for (uint32_t node = 1; node <= 2; node++)
        cr_assert(SIM_WAIT(partition_role(sim_partition(&s, node, 0)) == PARTITION_FOLLOWER));
    sim_isolate(&s, 1, false);
    sim_activate(&s, 1);
    elect(1, true);
    node_1_has_all_up_to(TRIMMED + 5);
    sim_end(&s);
}

static int64_t set(uint32_t node, const char *key, int times)
{
    int64_t end = 0;

    for (int i = 0; i < times; i++)
        cr_assert_eq(sim_set(&s, node, key, "v", &end), 0);
    cr_assert(SIM_WAIT(log_hw(partition_main_log(sim_partition(&s, node, 0))) == end));
    return end;
}

static void trim_keys(uint32_t node)
{
    struct log *l = partition_main_log(sim_partition(&s, node, 0));

    cr_assert(sim_snapshot(&s, node));
    cr_assert_eq(log_advance_start(l, log_end(l)), 0);
}

static void lose_keys(int behind_snapshot)
{
    begin();
    set(1, "common", COMMON);
    fail(2);
    set(1, "lost", TRIMMED);
    trim_keys(1);
    if (behind_snapshot != 0)
        set(1, "lost", behind_snapshot);
    go_on_without_node_1();
}

static void keys_return(void)
{
    for (int starts = 0; starts < 2; starts++) {
        sim_start(&s, 1);
        cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 1)));
        cr_assert(SIM_WAIT(sim_equal(&s)));
        fail(1);
    }
    sim_end(&s);
}

Test(loss, a_snapshot_beyond_the_leaders_end_goes)
{
    lose_keys(1);
    set(2, "later", 1);
    keys_return();
}

Test(loss, a_snapshot_of_lost_keys_is_not_continued)
{
    lose_keys(1);
    set(2, "later", 2 * TRIMMED);
    keys_return();
}

Test(loss, a_snapshot_with_an_empty_log_is_not_continued)
{
    lose_keys(0);
    set(2, "later", 2 * TRIMMED);
    keys_return();
}

Test(loss, a_snapshot_with_an_empty_log_gives_way_to_an_earlier_one)
{
    lose_keys(0);
    set(2, "later", 1);
    trim_keys(2);
    set(2, "last", 2 * TRIMMED);
    keys_return();
}

/* Behind the leader's snapshot the log is just as it was: empty, and above the leader's start. */
Test(loss, a_snapshot_with_an_empty_log_gives_way_to_one_at_the_same_offset)
{
    lose_keys(0);
    set(2, "later", 1);
    trim_keys(2);
    set(2, "last", TRIMMED - 1);
    cr_assert(sim_snapshot(&s, 2));
    cr_assert_eq(log_start(partition_main_log(sim_partition(&s, 2, 0))), COMMON + 1);
    keys_return();
}

/* It may be elected at any moment. */
Test(loss, an_eligible_replica_keeps_its_snapshot)
{
    begin();
    need_both();
    set(1, "common", COMMON);
    cr_assert(SIM_WAIT(sim_equal(&s)));
    trim_keys(2);
    fail(2);
    sim_start(&s, 2);
    cr_assert(SIM_WAIT(sim_is_insync(&s, 0, 2)));
    cr_assert_gt(log_start(partition_main_log(sim_partition(&s, 2, 0))), 0);
    sim_end(&s);
}
