/* A follower applies received batches from memory. The tests append to an isolated follower themselves. */
#include <criterion/criterion.h>

#include "partition/apply_received.h"
#include "partition/pending_writes.h"
#include "topic_queue_fixture.h"

static uint32_t leader, follower;
static struct partition *replica;
static struct received_batches received;

static void isolate_follower(void)
{
    sim_init(&s, 2, 1);
    sim_begin(&s, 2);
    leader = sim_leader(&s, 0);
    follower = 3 - leader;
    replica = sim_partition(&s, follower, 0);
    cr_assert(SIM_WAIT(partition_role(replica) == PARTITION_FOLLOWER && sim_equal(&s)));
    sim_isolate(&s, follower, true);
    sim_stop(&s, follower); /* ends the fetch that is in flight */
    sim_start(&s, follower);
    replica = sim_partition(&s, follower, 0);
    cr_assert(SIM_WAIT(partition_role(replica) == PARTITION_FOLLOWER));
    replication_stop(s.node[follower].r);
}

static void finish(void)
{
    buf_fini(&received.batches);
    sim_end(&s);
}

static int64_t replicate_set(const char *value, bool keep)
{
    struct log *log = partition_main_log(sim_partition(&s, leader, 0));
    struct buf bytes = {0};
    struct log_span span;
    int64_t end;

    cr_assert(SIM_WAIT(sim_set(&s, leader, "k", value, &end) == 0));
    cr_assert_eq(log_read(log, log_end(partition_main_log(replica)), end, 1 << 20, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &bytes), 0);
    log_span_release(&span);
    cr_assert_eq(partition_append_replica(replica, bytes.data, bytes.len, &end), 0);
    partition_note_pending_writes(replica, buf_slice(&bytes));
    if (keep)
        partition_keep_received(replica, &received, buf_slice(&bytes));
    buf_fini(&bytes);
    return end;
}

/* Retries, because the lock may be busy. Each attempt gets its own copy of the batches. */
static bool applies_up_to(int64_t to)
{
    for (int i = 0; i < 200 && partition_applied(replica) < to; i++, sim_nap()) {
        struct received_batches copy = {.cuts = received.cuts};

        buf_put_slice(&copy.batches, buf_slice(&received.batches));
        partition_apply_received(replica, &copy, to);
        buf_fini(&copy.batches);
    }
    return partition_applied(replica) == to;
}

TestSuite(apply_received, .init = isolate_follower, .fini = finish);

Test(apply_received, stops_at_the_high_watermark)
{
    int64_t first = replicate_set("a", true), second = replicate_set("b", true), applied;

    cr_assert(applies_up_to(first));
    cr_assert(applies_up_to(second));
    cr_assert_eq(sim_hash(&s, follower, 0, &applied), sim_hash(&s, leader, 0, &applied));
}

Test(apply_received, leaves_a_gap_to_the_log)
{
    int64_t first = replicate_set("a", false), second = replicate_set("b", true);

    cr_assert_not(applies_up_to(second));
    cr_assert(SIM_WAIT(partition_apply(replica, first) == 0));
    cr_assert(applies_up_to(second));
}

Test(apply_received, ignores_batches_from_before_a_truncation)
{
    int64_t start = partition_applied(replica), end = replicate_set("a", true);

    cr_assert_eq(partition_prepare_cut(replica, start), 0);
    cr_assert_not(applies_up_to(end));
}

Test(apply_received, a_key_is_pending_until_its_last_write_is_applied)
{
    int64_t first = replicate_set("a", true), second = replicate_set("b", true);
    unsigned others_pending = 0;

    cr_assert(applies_up_to(first));
    cr_assert_eq(partition_pending_write_end(replica, slice_of("k", 1)), second);
    for (uint32_t other = 0; other < 100; other++)
        others_pending += partition_pending_write_end(replica, slice_of(&other, sizeof(other))) != 0;
    cr_assert_lt(others_pending, 10);
    cr_assert(applies_up_to(second));
    cr_assert_eq(partition_pending_write_end(replica, slice_of("k", 1)), 0);
}
