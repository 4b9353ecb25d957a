/* Sync rounds that cover only replicated queues. */
#include <criterion/criterion.h>
#include <unistd.h>

#include "fake_workers.h"
#include "log/deferred_logs.h"
#include "log/private.h"
#include "rig.h"

enum { SMALL = 100, LARGE = 100000 };

static struct rig rig;
static struct log *queue, *topic, *keys;

static struct log *open_replica(enum log_kind kind, const char *dir)
{
    struct log *l = rig_log(&rig, kind, dir, 1);

    log_set_replicated(l, true, 0);
    rig_append(&rig, l, 1, SMALL);
    return l;
}

static void await_durable(const struct log *l)
{
    while (log_durable(l) < log_end(l))
        usleep(200);
    mutex_lock(&rig.s->round_mutex); /* the round has published its other logs too */
    mutex_unlock(&rig.s->round_mutex);
}

static void commit_queue(void)
{
    rig_append(&rig, queue, 1, SMALL);
    log_request_sync(queue);
    await_durable(queue);
}

static uint64_t journal_bytes(void)
{
    struct journal *j = &rig.s->journal;
    uint64_t bytes;

    journal_lock(j);
    bytes = j->active.pos + j->retired.pos;
    journal_unlock(j);
    return bytes;
}

static void setup(void)
{
    rig_init(&rig);
    rig_close(&rig);
    rig.opt.segment_bytes = 1 << 26;
    rig_open(&rig);
    queue = open_replica(LOG_QUEUE, "queue");
    topic = open_replica(LOG_TOPIC, "topic");
    keys = open_replica(LOG_MAIN, "main");
    cr_assert_eq(log_store_sync(rig.s), 0);
    rig_append(&rig, topic, 1, LARGE);
    rig_append(&rig, keys, 1, SMALL);
    commit_queue();
    cr_assert_eq(log_durable(topic), 1);
    cr_assert_eq(log_durable(keys), 1);
}

static void teardown(void)
{
    log_close(queue);
    log_close(topic);
    log_close(keys);
    rig_fini(&rig);
}

static void expect_all_durable(void)
{
    cr_assert_eq(log_durable(topic), log_end(topic));
    cr_assert_eq(log_durable(keys), log_end(keys));
}

TestSuite(deferred_logs, .init = setup, .fini = teardown, .timeout = 120);

Test(deferred_logs, a_sync_of_the_store_covers_them)
{
    cr_assert_eq(log_store_sync(rig.s), 0);
    expect_all_durable();
}

Test(deferred_logs, a_commit_is_covered_even_if_a_queue_requests_its_round_first)
{
    struct log_commit commit;

    log_commit_init(&commit, fake_worker(), NULL);
    log_commit_add_synced(&commit, topic, log_end(topic));
    commit_queue();
    cr_assert(log_store_round_over(rig.s, commit.round));
    expect_all_durable();
    log_commit_cancel(&commit);
}

Test(deferred_logs, a_deadline_covers_them)
{
    log_store_sync_within(rig.s, 0);
    await_durable(topic);
    expect_all_durable();
}

Test(deferred_logs, a_queue_without_replicas_covers_them)
{
    log_set_replicated(queue, false, 0);
    for (unsigned i = 0; i < 2; i++) {
        rig_append(&rig, topic, 1, SMALL);
        commit_queue();
        expect_all_durable();
    }
}

Test(deferred_logs, a_round_with_a_manifest_entry_covers_them)
{
    log_set_epoch(queue, 5);
    commit_queue();
    expect_all_durable();
}

Test(deferred_logs, nothing_is_deferred_at_a_high_write_rate)
{
    rig_append(&rig, topic, DEFERRED_STEPS_MAX, rig.s->opt.ledger_ahead);
    commit_queue();
    expect_all_durable();
    rig_append(&rig, topic, 1, SMALL);
    commit_queue();
    expect_all_durable();
}

/* Fails if each of many intervals journals the topic. One may do so, when the sync thread wakes up late. */
static void expect_an_interval_without_a_copy(bool with_commits)
{
    bool copied = true;

    log_store_set_fsync(rig.s, LOG_FSYNC_INTERVAL, 100);
    await_durable(topic);
    for (unsigned i = 0; i < 50 && copied; i++) {
        uint64_t before = journal_bytes();

        rig_append(&rig, topic, 1, LARGE);
        if (with_commits)
            commit_queue();
        await_durable(topic);
        copied = journal_bytes() - before >= LARGE;
    }
    cr_assert_not(copied);
    expect_all_durable();
}

Test(deferred_logs, the_periodic_round_does_not_copy_them_into_the_journal)
{
    expect_an_interval_without_a_copy(true);
}

Test(deferred_logs, periodic_rounds_stop_copying_after_the_last_commit)
{
    expect_an_interval_without_a_copy(false);
}

Test(deferred_logs, a_truncation_invalidates_an_early_fsync)
{
    struct deferred_log entry = {.log = topic, .flushed_pos = topic->pos, .cuts = topic->cuts};

    cr_assert_gt(deferred_log_durable_pos(&entry), LARGE);
    cr_assert_eq(log_truncate(topic, 1), 0);
    rig_append(&rig, topic, 2, LARGE);
    cr_assert_eq(deferred_log_durable_pos(&entry), topic->mark_pos);
}
