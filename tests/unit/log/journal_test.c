/* The commit journal. A power cut is imitated by restoring the files as they were at the last checkpoint. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/thread.h"
#include "log/detect_deleted.h"
#include "log/private.h"
#include "rig.h"

enum { LOGS = 20, ROUNDS = 3 };

static unsigned flushes, file_system_syncs; /* atomic */
static bool stalls, has_stalled;            /* atomic: the fsync of the log "stalled" never returns */
static bool disk_is_full;                   /* atomic */

static __thread bool traces, next_write_finds_no_space;
static __thread unsigned fsyncs_until_failure;
static __thread char trace[512];               /* the names of the files that this thread has flushed */
static void (*before_flush)(const char *name); /* on any thread; may be NULL */

int __real_fsync(int fd);
int __wrap_fsync(int fd);
int __real_fdatasync(int fd);
int __wrap_fdatasync(int fd);
int __real_syncfs(int fd);
int __wrap_syncfs(int fd);

static void path_of(int fd, char path[256])
{
    char link[64];

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    memset(path, 0, 256);
    CHECK(readlink(link, path, 255) > 0);
}

static void note_flush(int fd, bool is_directory)
{
    void (*hook)(const char *name) = __atomic_load_n(&before_flush, __ATOMIC_SEQ_CST);
    const char *name;
    char path[256];

    if (!traces && hook == NULL)
        return;
    path_of(fd, path);
    name = is_directory ? "directory" : strstr(path, ".log") != NULL ? "segment" : strrchr(path, '/') + 1;
    if (hook != NULL)
        hook(name);
    if (traces)
        snprintf(trace + strlen(trace), sizeof(trace) - strlen(trace), "%s%s", trace[0] == '\0' ? "" : " ",
                 name);
}

__typeof__(file_pwrite_all) __real_file_pwrite_all, __wrap_file_pwrite_all;

int __wrap_file_pwrite_all(int fd, const void *data, size_t n, uint64_t pos)
{
    bool fails = next_write_finds_no_space;

    next_write_finds_no_space = false;
    return fails ? ERR_NOSPACE : __real_file_pwrite_all(fd, data, n, pos);
}

int __wrap_fsync(int fd)
{
    note_flush(fd, true);
    if (fsyncs_until_failure != 0 && --fsyncs_until_failure == 0) {
        errno = EIO;
        return -1;
    }
    return __real_fsync(fd);
}

static void stall_if_selected(int fd)
{
    char path[256];

    path_of(fd, path);
    if (strstr(path, "/stalled/") == NULL)
        return;
    __atomic_store_n(&has_stalled, true, __ATOMIC_SEQ_CST);
    for (unsigned seconds = 0; seconds < 30; seconds++)
        sleep(1);
    abort();
}

int __wrap_fdatasync(int fd)
{
    if (__atomic_load_n(&disk_is_full, __ATOMIC_SEQ_CST)) {
        errno = ENOSPC;
        return -1;
    }
    if (__atomic_load_n(&stalls, __ATOMIC_SEQ_CST))
        stall_if_selected(fd);
    note_flush(fd, false);
    __atomic_add_fetch(&flushes, 1, __ATOMIC_SEQ_CST);
    return __real_fdatasync(fd);
}

int __wrap_syncfs(int fd)
{
    __atomic_add_fetch(&file_system_syncs, 1, __ATOMIC_SEQ_CST);
    return __real_syncfs(fd);
}

static const char *path_in(const struct rig *r, const char *name)
{
    static char path[128];

    snprintf(path, sizeof(path), "%s/%s", r->dir, name);
    return path;
}

static void copy_file(const struct rig *r, const char *from, const char *to)
{
    struct buf content = {0};

    cr_assert_eq(file_read(path_in(r, from), 1 << 24, &content), 0);
    cr_assert_eq(file_replace(path_in(r, to), content.data, content.len), 0);
    buf_fini(&content);
}

static void commit(struct rig *r, struct log *l, size_t size)
{
    rig_append(r, l, 1, size);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(journal, a_round_flushes_once_and_only_its_own_files)
{
    struct log *logs[LOGS];
    struct rig r;
    char dir[32];

    rig_init(&r);
    for (unsigned i = 0; i < LOGS; i++) {
        snprintf(dir, sizeof(dir), "p-%04u/main", i);
        logs[i] = rig_log(&r, LOG_MAIN, dir, 1);
    }
    for (unsigned round = 0; round < 3; round++) { /* the first two create the files and the journal */
        __atomic_store_n(&flushes, 0, __ATOMIC_SEQ_CST);
        for (unsigned i = 0; i < LOGS; i++)
            rig_append(&r, logs[i], 1, 100);
        cr_assert_eq(log_store_sync(r.s), 0);
    }
    cr_expect_eq(flushes, 1);
    cr_expect_eq(file_system_syncs, 0);
    for (unsigned i = 0; i < LOGS; i++)
        log_close(logs[i]);
    rig_close(&r);
    cr_expect_neq(access(path_in(&r, JOURNAL_FILE), F_OK), 0);
    rig_open(&r);
    rig_fini(&r);
}

/* One batch in the files, and ROUNDS records of one sector each in the journal. */
static struct log *write_records(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "main", 1);

    commit(r, l, 100);
    copy_file(r, "ledger", "ledger.synced");
    copy_file(r, "main/00000000000000000000.log", "segment.synced");
    for (unsigned i = 0; i < ROUNDS; i++)
        commit(r, l, 100);
    return l;
}

Test(journal, only_a_small_record_extends_the_file_with_zeros)
{
    enum { LARGE = 200000 };
    struct log *l;
    struct rig r;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, "topic", 1);
    commit(&r, l, 100);
    commit(&r, l, LARGE);
    cr_expect_lt(rig_size(path_in(&r, JOURNAL_FILE)), LARGE + 4 * JOURNAL_SECTOR);
    commit(&r, l, 100);
    cr_expect_gt(rig_size(path_in(&r, JOURNAL_FILE)), LARGE + r.s->opt.ledger_ahead);
    log_close(l);
    rig_fini(&r);
}

static unsigned sleeps; /* atomic */

__typeof__(thread_sleep_us) __real_thread_sleep_us, __wrap_thread_sleep_us;

void __wrap_thread_sleep_us(uint64_t us)
{
    __atomic_add_fetch(&sleeps, 1, __ATOMIC_SEQ_CST);
    __real_thread_sleep_us(us);
}

Test(journal, rounds_wait_for_more_commits_only_after_small_writes_to_topics, .timeout = 120)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, "topic", 1);
    for (unsigned i = 0; i < 5; i++) {
        rig_append(&r, l, 10, 16000);
        cr_assert_eq(log_store_sync(r.s), 0);
    }
    cr_expect_eq(ALOAD(&sleeps), 0);
    while (ALOAD(&sleeps) == 0) {
        rig_append(&r, l, 10, 100);
        cr_assert_eq(log_store_sync(r.s), 0);
    }
    log_close(l);
    rig_fini(&r);
}

static void only_write(struct rig *r)
{
    write_records(r);
}

static void crash_after(struct rig *r, void (*work)(struct rig *r))
{
    rig_init(r);
    rig_close(r);
    rig_crash(r, work);
}

static void lose_page_cache(struct rig *r)
{
    crash_after(r, only_write);
    copy_file(r, "ledger.synced", "ledger");
    copy_file(r, "segment.synced", "main/00000000000000000000.log");
}

static void expect_end(struct rig *r, uint64_t log_id, int64_t end)
{
    struct log *l;

    rig_open(r);
    l = rig_log(r, LOG_MAIN, "main", log_id);
    cr_expect_eq(log_end(l), end);
    cr_expect_eq(rig_check(l, 0, end), end);
    log_close(l);
    rig_fini(r);
}

Test(journal, replay_restores_commits_with_or_without_a_reboot)
{
    static const uint8_t other_boot[16] = {1};
    struct rig r;

    lose_page_cache(&r);
    expect_end(&r, 1, 1 + ROUNDS);
    lose_page_cache(&r);
    r.opt.boot_id = other_boot;
    rig_flip(path_in(&r, JOURNAL_FILE), 10); /* one copy of the header */
    expect_end(&r, 1, 1 + ROUNDS);
}

Test(journal, a_torn_last_record_is_ignored_and_an_earlier_one_is_corruption)
{
    struct rig r;

    lose_page_cache(&r);
    rig_flip(path_in(&r, JOURNAL_FILE), ROUNDS * JOURNAL_SECTOR + 100);
    expect_end(&r, 1, ROUNDS);
    crash_after(&r, only_write);
    rig_flip(path_in(&r, JOURNAL_FILE), JOURNAL_SECTOR + 100);
    cr_assert_eq(log_store_open(&r.opt, NULL, &r.s), ERR_CORRUPT);
    cr_assert_eq(unlink(path_in(&r, JOURNAL_FILE)), 0);
    expect_end(&r, 1, 1 + ROUNDS);
}

static void truncate_and_write(struct rig *r)
{
    struct log *l = write_records(r);

    cr_assert_eq(log_truncate(l, 1), 0);
    rig_append(r, l, 1, 5000);
}

static void recreate_and_write(struct rig *r)
{
    log_delete(write_records(r));
    commit(r, rig_log(r, LOG_MAIN, "main", 2), 5000);
}

Test(journal, replay_does_not_overwrite_newer_data)
{
    struct rig r;

    crash_after(&r, truncate_and_write);
    expect_end(&r, 1, 2);
    crash_after(&r, recreate_and_write);
    expect_end(&r, 2, 1);
}

Test(journal, a_replica_keeps_the_commits_before_a_corrupt_record)
{
    struct rig r;

    lose_page_cache(&r);
    rig_flip(path_in(&r, JOURNAL_FILE), 2 * JOURNAL_SECTOR + 100);
    r.opt.is_replicated = true;
    expect_end(&r, 1, 2);
}

Test(journal, a_truncated_file_is_corrupt_if_it_has_recorded_its_size)
{
    struct rig r;

    lose_page_cache(&r);
    cr_assert_eq(truncate(path_in(&r, JOURNAL_FILE), 2 * JOURNAL_SECTOR), 0);
    cr_assert_eq(log_store_open(&r.opt, NULL, &r.s), ERR_CORRUPT);
    rig_flip(path_in(&r, JOURNAL_FILE), JOURNAL_SIZE_POS);
    expect_end(&r, 1, 2);
}

static void recreate_and_write_more(struct rig *r)
{
    struct log *l;

    log_delete(write_records(r));
    l = rig_log(r, LOG_MAIN, "main", 2);
    for (unsigned i = 0; i < ROUNDS; i++)
        commit(r, l, 150);
}

/* Each of the first records in turn, among them the revocation of the deleted log's segment. */
Test(journal, a_corrupt_record_makes_a_replica_incomplete_and_restores_no_deleted_data)
{
    for (unsigned sector = 1; sector <= ROUNDS + 2; sector++) {
        struct rig r;

        crash_after(&r, recreate_and_write_more);
        rig_flip(path_in(&r, JOURNAL_FILE), sector * JOURNAL_SECTOR + JOURNAL_RECORD_HEADER_BYTES);
        r.opt.is_replicated = true;
        for (unsigned start = 0; start < 2; start++) {
            rig_open(&r);
            cr_expect(log_store_incomplete(r.s), "sector %u", sector);
            rig_close(&r);
        }
        expect_end(&r, 2, ROUNDS);
    }
}

static void write_after_a_failed_frame(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "main", 1);
    struct buf entries = {0};

    commit(r, l, 100);
    for (unsigned i = 0; i < 100; i++)
        ledger_put_mark(&entries, l, l->mark_off, l->mark_seg, l->mark_pos);
    __atomic_store_n(&disk_is_full, true, __ATOMIC_SEQ_CST);
    cr_assert_eq(ledger_append(r->s, &entries), ERR_NOSPACE);
    __atomic_store_n(&disk_is_full, false, __ATOMIC_SEQ_CST);
    buf_fini(&entries);
    for (unsigned i = 0; i < ROUNDS; i++)
        commit(r, l, 100);
}

Test(journal, replay_keeps_the_commits_that_follow_a_failed_manifest_write)
{
    static const uint8_t other_boot[16] = {1};
    struct rig r;

    crash_after(&r, write_after_a_failed_frame);
    r.opt.boot_id = other_boot;
    expect_end(&r, 1, 1 + ROUNDS);
}

enum { SMALL_STEP = 512, COMMITS = 100 }; /* they fill one journal file, and the manifest is rewritten */

static void write_during_a_checkpoint(struct rig *r)
{
    struct log *stalled = rig_log(r, LOG_MAIN, "stalled", 9), *l = rig_log(r, LOG_MAIN, "main", 1);

    commit(r, stalled, 100);
    commit(r, stalled, 100);
    __atomic_store_n(&stalls, true, __ATOMIC_SEQ_CST);
    for (unsigned i = 0; i < COMMITS; i++)
        commit(r, l, 100);
    while (!__atomic_load_n(&has_stalled, __ATOMIC_SEQ_CST))
        usleep(1000);
    log_delete(l);
    l = rig_log(r, LOG_MAIN, "main", 2);
    commit(r, l, 5000);
    copy_file(r, "main/00000000000000000000.log", "segment.synced");
    for (unsigned i = 0; i < COMMITS; i++)
        commit(r, l, 100);
}

Test(journal, commits_and_recreated_logs_do_not_wait_for_a_checkpoint, .timeout = 120)
{
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    r.opt.ledger_ahead = SMALL_STEP;
    r.opt.segment_bytes = 1 << 20;
    rig_crash(&r, write_during_a_checkpoint);
    copy_file(&r, "segment.synced", "main/00000000000000000000.log");
    expect_end(&r, 2, 1 + COMMITS);
}

Test(journal, syncfs_is_avoided_if_other_programs_may_have_unwritten_data)
{
    cr_expect(sync_set_prefers_syncfs(2000, "Zswap: 0 kB\nDirty:   9000 kB\nWriteback:  0 kB\n"));
    cr_expect_not(sync_set_prefers_syncfs(2000, "Zswap: 0 kB\nDirty: 900000 kB\nWriteback:  0 kB\n"));
    cr_expect_not(sync_set_prefers_syncfs(2000, "Zswap: 0 kB\nDirty: 0 kB\nWriteback: 900000 kB\n"));
    cr_expect_not(sync_set_prefers_syncfs(2000, ""));
}

/* ---- the order of flushes: no record is invalidated before the files that it covers are durable ---- */

static struct rig traced;
static struct log *traced_log;

static struct log_store *begin_trace(void)
{
    rig_init(&traced);
    traced_log = write_records(&traced);
    traces = true;
    return traced.s;
}

static void expect_flushes(const char *expected)
{
    cr_assert_str_eq(trace, expected, "flushed: %s", trace);
    traces = false;
    log_close(traced_log);
    rig_fini(&traced);
}

/* As journal_retire, but without the janitor. */
static void retire(struct journal *j)
{
    struct journal_file empty = j->retired;

    journal_lock(j);
    mutex_lock(&traced.s->mutex);
    j->retired = j->active;
    j->active = empty;
    j->retired_is_flushed = false;
    mutex_unlock(&traced.s->mutex);
    journal_unlock(j);
}

static void checkpoint(struct log_store *s)
{
    journal_lock(&s->journal);
    cr_assert_eq(journal_checkpoint(s), 0);
    journal_unlock(&s->journal);
}

Test(journal_order, a_checkpoint_flushes_the_files_and_then_the_new_header)
{
    checkpoint(begin_trace());
    expect_flushes("segment ledger journal");
}

Test(journal_order, a_checkpoint_covers_the_retired_file)
{
    retire(&begin_trace()->journal);
    checkpoint(traced.s);
    expect_flushes("segment ledger journal");
}

Test(journal_order, the_janitors_checkpoint_flushes_the_files_first)
{
    retire(&begin_trace()->journal);
    journal_checkpoint_retired(traced.s);
    expect_flushes("segment ledger journal");
}

Test(journal_order, a_file_is_flushed_before_its_path_is_revoked_twice)
{
    cr_assert_eq(journal_release_path(begin_trace(), "main/00000000000000000000.log"), 0);
    expect_flushes("segment journal journal");
}

Test(journal_order, a_direct_write_to_the_manifest_follows_a_checkpoint_and_is_flushed)
{
    struct log_store *s = begin_trace();
    struct buf entries = {0};

    ledger_put_mark(&entries, traced_log, traced_log->mark_off, traced_log->mark_seg, traced_log->mark_pos);
    cr_assert_eq(ledger_append(s, &entries), 0);
    buf_fini(&entries);
    expect_flushes("segment ledger journal ledger");
}

Test(journal_order, an_empty_direct_write_is_a_checkpoint)
{
    cr_assert_eq(ledger_append(begin_trace(), &(struct buf){0}), 0);
    expect_flushes("segment ledger journal");
}

static void rewrite_manifest(struct log_store *s, bool clean)
{
    mutex_lock(&s->round_mutex);
    cr_assert_eq(ledger_snapshot(s, clean), 0);
    mutex_unlock(&s->round_mutex);
}

Test(journal_order, the_manifest_is_revoked_before_it_is_replaced)
{
    rewrite_manifest(begin_trace(), false);
    expect_flushes("ledger journal journal ledger.tmp directory");
}

Test(journal_order, a_clean_manifest_follows_a_checkpoint)
{
    rewrite_manifest(begin_trace(), true);
    expect_flushes("segment ledger journal ledger.tmp directory");
}

Test(journal_order, a_removal_is_flushed)
{
    struct log_store *s = begin_trace();

    checkpoint(s);
    journal_lock(&s->journal);
    cr_assert_eq(journal_remove(s), 0);
    journal_unlock(&s->journal);
    expect_flushes("segment ledger journal directory directory");
}

Test(journal_order, an_unlinked_journal_is_closed_although_the_directory_fsync_fails)
{
    struct log_store *s = begin_trace();

    checkpoint(s);
    journal_lock(&s->journal);
    cr_assert_geq(s->journal.active.fd, 0);
    fsyncs_until_failure = 2; /* the first one is for the retired file */
    cr_assert_eq(journal_remove(s), ERR_IO);
    cr_assert_lt(s->journal.active.fd, 0);
    journal_unlock(&s->journal);
    expect_flushes("segment ledger journal directory directory");
}

static bool segment_was_flushed; /* atomic */

static void note_segment_flush(const char *name)
{
    if (strcmp(name, "segment") == 0)
        __atomic_store_n(&segment_was_flushed, true, __ATOMIC_SEQ_CST);
}

/* The janitor may be the first to notice. */
Test(journal_order, the_files_are_flushed_if_the_journal_was_deleted)
{
    struct log_store *s = begin_trace();

    traces = false;
    __atomic_store_n(&before_flush, note_segment_flush, __ATOMIC_SEQ_CST);
    cr_assert_eq(unlink(path_in(&traced, JOURNAL_FILE)), 0);
    deleted_files_check(&(struct deleted_files){.due_us = 1}, s);
    cr_assert(__atomic_load_n(&segment_was_flushed, __ATOMIC_SEQ_CST));
    expect_flushes("");
}

Test(journal_order, a_start_flushes_the_journal_and_then_its_replayed_writes)
{
    static const char expected[] = "journal segment ledger ";
    struct rig r;

    lose_page_cache(&r);
    traces = true;
    rig_open(&r);
    cr_assert_eq(strncmp(trace, expected, strlen(expected)), 0, "flushed: %s", trace);
    rig_fini(&r);
}

static struct buf manifest_at_flush;

static void read_manifest_at_journal_flush(const char *name)
{
    if (strcmp(name, JOURNAL_FILE) == 0)
        CHECK(file_read(path_in(&traced, "ledger"), 1 << 24, &manifest_at_flush) == 0);
}

Test(journal_order, a_sync_mark_is_written_after_its_record_is_flushed)
{
    struct buf before = {0};

    (void)begin_trace();
    cr_assert_eq(file_read(path_in(&traced, "ledger"), 1 << 24, &before), 0);
    __atomic_store_n(&before_flush, read_manifest_at_journal_flush, __ATOMIC_SEQ_CST);
    commit(&traced, traced_log, 100);
    __atomic_store_n(&before_flush, NULL, __ATOMIC_SEQ_CST);
    cr_assert(slice_eq(buf_slice(&before), buf_slice(&manifest_at_flush)));
    buf_fini(&before);
    buf_fini(&manifest_at_flush);
    expect_flushes("");
}

/* Later records start at the marks in memory, which the discarded record has moved. */
Test(journal_order, a_round_without_space_for_its_marks_makes_a_checkpoint)
{
    struct log_store *s = begin_trace();
    struct buf entries = {0};

    memset(buf_reserve(&entries, s->ledger_size), 0, s->ledger_size);
    buf_advance(&entries, s->ledger_size);
    next_write_finds_no_space = true;
    cr_assert_eq(ledger_append(s, &entries), ERR_NOSPACE);
    buf_fini(&entries);
    expect_flushes("segment ledger journal");
}

enum { LONG_BYTES = 3000000 };

static void replace_a_segment_with_a_long_batch(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "queue", 1), *leader = rig_log(r, LOG_QUEUE, "leader", 3);
    struct log_arrival *arrival;
    struct buf batch = {0};
    struct log_span span;
    int64_t end;

    rig_append(r, leader, 1, 100);
    rig_append(r, leader, 1, LONG_BYTES);
    cr_assert_eq(log_read(leader, 1, 2, 1, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &batch), 0);
    cr_assert_eq(log_restart_at(l, 1), 0);
    for (unsigned i = 0; i < ROUNDS; i++)
        commit(r, l, 100);
    log_delete(l);
    l = rig_log(r, LOG_QUEUE, "queue", 2);
    cr_assert_eq(log_arrival_begin(l, batch.data, &arrival), 0);
    cr_assert_eq(log_arrival_write(arrival, batch.data + log_arrival_pos(arrival),
                                   batch.len - log_arrival_pos(arrival)),
                 0);
    cr_assert_eq(log_arrival_append(arrival, &end), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(journal, replay_does_not_overwrite_a_batch_that_arrived_in_chunks)
{
    struct log *l;
    struct rig r;

    crash_after(&r, replace_a_segment_with_a_long_batch);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "queue", 2);
    cr_assert_eq(rig_check(l, 1, 2), 1);
    log_close(l);
    rig_fini(&r);
}
