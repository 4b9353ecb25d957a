/* What an answer said of disks stays true while leaders and replicas change. No node syncs here unless it is
 * asked to, so log_durable is what a power cut would leave. */
#include <criterion/criterion.h>
#include <pthread.h>

#include "base/clock.h"
#include "sim.h"

static struct sim s;

static void begin(uint32_t nodes, enum log_fsync fsync)
{
    sim_init(&s, nodes, 1);
    s.fsync = fsync;
    s.sync_ms = 3600000;
    s.lag_max_ms = 60000;
    sim_begin(&s, nodes);
}

static struct log *main_log(uint32_t node)
{
    return partition_main_log(sim_partition(&s, node, 0));
}

/* Node 1 leads. */
static int64_t commit_one(void)
{
    int64_t end;

    cr_assert_eq(sim_set(&s, 1, "k", "v", &end), 0);
    cr_assert(SIM_WAIT(log_hw(main_log(1)) >= end));
    return end;
}

static bool leads(uint32_t node)
{
    return partition_role(sim_partition(&s, node, 0)) == PARTITION_LEADER;
}

/* One that is given up on a busy machine is asked for again. */
static void hand_over_to_2(void)
{
    cr_assert(SIM_WAIT((replication_hand_over(s.node[1].r, 0, 2), leads(2))));
}

Test(synced, with_fsync_always_a_successor_has_synced_what_was_answered)
{
    int64_t end;

    begin(3, LOG_FSYNC_ALWAYS);
    end = commit_one();
    cr_assert_eq(log_store_sync(s.node[1].store), 0);
    hand_over_to_2();
    cr_assert_geq(log_durable(main_log(2)), end);
    sim_end(&s);
}

static uint64_t create_topic(const char *setting)
{
    struct topo_topic t = {.name = SLICE_LIT("t"), .partitions = 1, .replication_factor = 3, .uuid = {1}};
    struct buf b = {0}, configs = {0};
    uint64_t id;

    buf_put_lslice(&configs, slice_str(setting));
    buf_put_lslice(&configs, SLICE_LIT("1"));
    t.configs = buf_slice(&configs);
    topo_cmd_topic_create(&b, &t);
    buf_fini(&configs);
    cr_assert_eq(sim_apply(&s, &b), 0);
    pthread_mutex_lock(&s.mutex);
    id = topo_topic_find(&s.state.v, t.name)->id;
    pthread_mutex_unlock(&s.mutex);
    return id;
}

/* How much a successor has synced of one record in a topic with that setting. */
static int64_t synced_by_successor(const char *setting)
{
    struct log_options o = {.kind = LOG_TOPIC, .dir = "p-0000/topic/t-0"};
    struct batch_builder b = {0};
    struct log *l;
    int64_t offset;

    begin(3, LOG_FSYNC_INTERVAL);
    o.log_id = create_topic(setting) << 20;
    cr_assert_eq(log_open(s.node[1].store, &o, &l), 0);
    batch_begin(&b, 1000);
    batch_add(&b, 1000, SLICE_LIT("k"), SLICE_LIT("v"));
    cr_assert_eq(log_append(l, &b, &offset), 0);
    batch_builder_fini(&b);
    cr_assert(SIM_WAIT(log_hw(l) == 1));
    log_close(l);
    hand_over_to_2();
    cr_assert_eq(log_open(s.node[2].store, &o, &l), 0);
    offset = log_durable(l);
    log_close(l);
    sim_end(&s);
    return offset;
}

Test(synced, with_flush_ms_a_follower_syncs_what_it_copied)
{
    struct log_options o = {.kind = LOG_TOPIC, .dir = "p-0000/topic/t-0"};
    struct batch_builder b = {0};
    struct log *l, *copy;
    int64_t offset;

    begin(3, LOG_FSYNC_INTERVAL);
    o.log_id = create_topic("flush.ms") << 20;
    cr_assert_eq(log_open(s.node[1].store, &o, &l), 0);
    for (int64_t end = 1; end <= 3; end++) {
        batch_begin(&b, 1000);
        batch_add(&b, 1000, SLICE_LIT("k"), SLICE_LIT("v"));
        cr_assert_eq(log_append(l, &b, &offset), 0);
        cr_assert(SIM_WAIT(log_hw(l) == end));
        cr_assert_eq(log_open(s.node[2].store, &o, &copy), 0);
        cr_assert(SIM_WAIT(log_durable(copy) == end));
        log_close(copy);
    }
    batch_builder_fini(&b);
    log_close(l);
    sim_end(&s);
}

Test(synced, with_flush_messages_a_successor_has_synced_what_was_answered)
{
    cr_assert_eq(synced_by_successor("flush.messages"), 1);
}

Test(synced, by_default_a_handover_waits_for_no_disk)
{
    cr_assert_eq(synced_by_successor("min.insync.replicas"), 0);
}

/* After a power cut the only member of the set leads again and asks nobody (R29). */
Test(synced, a_copy_outside_the_set_does_not_stand_in_for_the_leaders_disk)
{
    begin(2, LOG_FSYNC_INTERVAL);
    sim_fence(&s, 2, false); /* it goes on fetching */
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    for (int i = 0; i < 20; i++) {
        int64_t end = commit_one();

        cr_assert_geq(log_durable(main_log(1)), end);
    }
    sim_end(&s);
}

/* Node 2 catches up and asks to join, but the controller does not hear of it. */
Test(synced, a_copy_that_is_about_to_join_does_not_stand_in_for_the_leaders_disk)
{
    int64_t end;

    begin(2, LOG_FSYNC_INTERVAL);
    sim_fence(&s, 2, false);
    cr_assert(SIM_WAIT(!sim_has_last_known(&s, 0)));
    __atomic_store_n(&s.cut[1][0], true, __ATOMIC_SEQ_CST);
    sim_activate(&s, 2);
    cr_assert(SIM_WAIT(sim_has_proposed(&s, 2)));
    end = commit_one();
    cr_assert_geq(log_durable(main_log(1)), end);
    sim_end(&s);
}
