/* Bursts of new logs (creation.h) and of dirty logs (sync_backlog.h). */
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "fake_workers.h"
#include "log/private.h"
#include "log/sync_backlog.h"
#include "rig.h"

enum { FEW = 12, MANY = 6 * SYNC_BACKLOG_SHARE_MIN, SMALL = 100 };

static const uint8_t boots[2][16] = {{1}, {2}};
static struct rig rig;
static struct log *logs[MANY];

static void (*before_flush)(void);
static size_t flushed_paths; /* atomic */

int __real_sync_set_flush(const struct sync_set *set, int dirfd);
int __wrap_sync_set_flush(const struct sync_set *set, int dirfd);
int __real_sync_set_flush_batch(const struct sync_set *set, int dirfd);
int __wrap_sync_set_flush_batch(const struct sync_set *set, int dirfd);

int __wrap_sync_set_flush(const struct sync_set *set, int dirfd)
{
    __atomic_add_fetch(&flushed_paths, sync_set_count(set), __ATOMIC_SEQ_CST);
    return __real_sync_set_flush(set, dirfd);
}

int __wrap_sync_set_flush_batch(const struct sync_set *set, int dirfd)
{
    if (before_flush != NULL)
        before_flush();
    __atomic_add_fetch(&flushed_paths, sync_set_count(set), __ATOMIC_SEQ_CST);
    return __real_sync_set_flush_batch(set, dirfd);
}

static void open_logs(struct rig *r, enum log_kind kind, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char dir[32];

        snprintf(dir, sizeof(dir), "p-0000/%s/%u", kind == LOG_QUEUE ? "queue" : "topic", i);
        logs[i] = rig_log(r, kind, dir, i + 1);
    }
}

static void close_all(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        log_close(logs[i]);
    rig_fini(&rig);
}

TestSuite(many_logs, .timeout = 120);

/* ---- creation ---- */

static void create_and_commit(struct rig *r)
{
    size_t flushed;

    open_logs(r, LOG_QUEUE, FEW);
    CHECK(log_needs_files(logs[0]));
    creation_run(r->s, logs, FEW, true);
    flushed = ALOAD(&flushed_paths);
    CHECK(flushed >= 3 * FEW);
    for (unsigned i = 0; i < FEW; i++) {
        CHECK(!log_needs_files(logs[i]));
        rig_append(r, logs[i], i % 2, SMALL);
    }
    CHECK(log_store_sync(r->s) == 0);
    CHECK(ALOAD(&flushed_paths) == flushed); /* the round has fsynced only the journal */
}

Test(many_logs, the_journal_alone_commits_the_first_records_of_created_logs)
{
    rig_init(&rig);
    rig_close(&rig);
    rig.opt.boot_id = boots[0];
    rig_crash(&rig, create_and_commit);
    cr_assert_eq(truncate(rig_segment(&rig, "p-0000/queue/1", 0), 0), 0); /* its page was never written */
    rig.opt.boot_id = boots[1];
    rig_open(&rig);
    open_logs(&rig, LOG_QUEUE, FEW);
    for (unsigned i = 0; i < FEW; i++) {
        cr_assert_eq(log_end(logs[i]), i % 2);
        rig_append(&rig, logs[i], 1, SMALL);
        cr_assert_eq(rig_check(logs[i], 0, i % 2 + 1), i % 2 + 1);
    }
    close_all(FEW);
}

static struct rig *running_rig;

static void use_without_waiting(void)
{
    rig_append(running_rig, logs[0], 2, SMALL);
    CHECK(log_restart_at(logs[1], 50) == 0);
    rig_append(running_rig, logs[1], 2, SMALL);
    log_delete(logs[2]);
}

static void create_while_in_use(struct rig *r)
{
    open_logs(r, LOG_TOPIC, 3);
    log_ref(logs[2]);
    running_rig = r;
    before_flush = use_without_waiting;
    creation_run(r->s, logs, 3, true);
    CHECK(!log_needs_files(logs[0]) && !log_needs_files(logs[1]) && !log_needs_files(logs[2]));
    CHECK(access(rig_segment(r, "p-0000/topic/2", 0), F_OK) != 0);
}

Test(many_logs, a_log_that_is_used_during_its_creation_survives_a_kill)
{
    rig_init(&rig);
    rig_close(&rig);
    rig_crash(&rig, create_while_in_use);
    rig_open(&rig);
    open_logs(&rig, LOG_TOPIC, 2);
    cr_assert_eq(rig_check(logs[0], 0, 2), 2);
    cr_assert_eq(log_start(logs[1]), 50);
    cr_assert_eq(rig_check(logs[1], 50, 52), 2);
    close_all(2);
}

Test(many_logs, created_logs_without_records_survive_a_clean_stop)
{
    rig_init(&rig);
    open_logs(&rig, LOG_QUEUE, 2);
    creation_run(rig.s, logs, 1, true);
    creation_run(rig.s, logs + 1, 1, false);
    log_close(logs[0]);
    log_close(logs[1]);
    rig_close(&rig);
    rig_open(&rig);
    open_logs(&rig, LOG_QUEUE, 2);
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_not(log_needs_files(logs[i]));
        rig_append(&rig, logs[i], 1, SMALL);
        cr_assert_eq(rig_check(logs[i], 0, 1), 1);
    }
    close_all(2);
}

/* ---- the backlog ---- */

static unsigned count_durable(void)
{
    unsigned count = 0;

    for (unsigned i = 0; i < MANY; i++)
        count += log_durable(logs[i]) == 1;
    return count;
}

static void dirty_replicas(enum log_kind kind)
{
    rig_init(&rig);
    open_logs(&rig, kind, MANY);
    for (unsigned i = 0; i < MANY; i++) {
        log_set_replicated(logs[i], true, 0);
        log_set_bulk(logs[i], kind == LOG_TOPIC);
        rig_append(&rig, logs[i], 1, SMALL);
    }
}

static unsigned durable_with_commit; /* atomic */

static void note_round(struct log_watch *w, struct log *l)
{
    (void)w;
    if (log_durable(l) == 1)
        ASTORE(&durable_with_commit, count_durable());
}

static void commit_beside_backlog(enum log_kind kind)
{
    struct log_watch watch = {note_round};
    struct log *light;

    dirty_replicas(kind);
    light = rig_log(&rig, LOG_TOPIC, "light", 1);
    log_set_replicated(light, true, 0);
    rig_append(&rig, light, 1, SMALL);
    log_set_watch(light, &watch);
    log_request_sync(light);
    while (count_durable() < MANY || ALOAD(&durable_with_commit) == 0) /* without a further request */
        usleep(1000);
    cr_assert_eq(durable_with_commit, SYNC_BACKLOG_SHARE_MIN);
    log_set_watch(light, NULL);
    log_close(light);
    close_all(MANY);
}

Test(many_logs, a_commit_waits_for_only_a_share_of_many_queues)
{
    commit_beside_backlog(LOG_QUEUE);
}

Test(many_logs, a_commit_waits_for_only_a_share_of_a_wide_topic)
{
    commit_beside_backlog(LOG_TOPIC);
}

Test(many_logs, a_sync_of_the_store_takes_the_whole_backlog)
{
    dirty_replicas(LOG_QUEUE);
    cr_assert_eq(log_store_sync(rig.s), 0);
    cr_assert_eq(count_durable(), MANY);
    cr_assert_eq(ALOAD(&rig.s->round_open), 2);
    close_all(MANY);
}

static bool committed;

static void expect_durable(struct log_commit *c, int err)
{
    (void)c;
    cr_assert_eq(err, 0);
    cr_assert_eq(log_durable(logs[0]), 1);
    committed = true;
}

Test(many_logs, a_commit_outlasts_the_backlog_when_its_log_loses_its_replicas)
{
    struct log_commit commit;
    uint64_t round;

    dirty_replicas(LOG_QUEUE);
    log_commit_init(&commit, fake_worker(), expect_durable);
    log_commit_add_synced(&commit, logs[0], 1); /* the last one in the backlog */
    cr_assert_not(log_commit_arm(&commit));
    round = commit.round;
    while (!log_store_round_over(rig.s, round))
        usleep(100);
    log_set_replicated(logs[0], false, 0);
    while (!committed)
        if (fake_deliver() == 0)
            usleep(100);
    close_all(MANY);
}

Test(many_logs, a_broadcast_takes_small_steps_beside_other_writers_on_a_fast_disk)
{
    struct sync_backlog backlog = {.round_us = 500};
    struct log queue = {.kind = LOG_QUEUE}, keys = {.kind = LOG_MAIN};

    sync_backlog_note_synced(&backlog, &queue, 1);
    cr_assert_eq(sync_backlog_step(&backlog, 2), BULK_STEP_MAX);
    sync_backlog_note_synced(&backlog, &keys, 2);
    cr_assert_eq(sync_backlog_step(&backlog, 3), BULK_STEP_MIN);
    cr_assert_eq(sync_backlog_step(&backlog, 60000000), BULK_STEP_MAX);
    backlog.round_us = 8000;
    cr_assert_eq(sync_backlog_step(&backlog, 3), 64);
}
