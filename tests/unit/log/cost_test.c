/* A log costs what it holds; a full disk is a clean error; readers need no lock. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"
#include "rig.h"

#define MANY 1000 /* bench-log does the same with ten thousand, and takes the times */

Test(cost, many_idle_logs_cost_little_memory_and_no_files)
{
    struct rig r;
    static struct log *l[MANY];
    struct log_store_stats st;
    char dir[64];
    size_t before, after;

    rig_init(&r);
    before = mem_allocated();
    for (int i = 0; i < MANY; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/topic/orders-%d", i % 32, i);
        l[i] = rig_log(&r, LOG_TOPIC, dir, (uint64_t)i + 1);
    }
    after = mem_allocated();
#ifdef HAVE_JEMALLOC
    cr_assert_leq((after - before) / MANY, 512);
#else
    (void)before, (void)after;
#endif
    log_store_stats(r.s, &st);
    cr_assert_eq(st.open_files, 0);
    for (int i = 0; i < MANY; i++)
        rig_append(&r, l[i], 1, 50);
    cr_assert_eq(log_store_sync(r.s), 0);
    for (int i = 0; i < MANY / 10; i++)
        rig_append(&r, l[i], 1, 50);
    cr_assert_eq(log_store_sync(r.s), 0);
    for (int i = 0; i < MANY; i++)
        log_close(l[i]);
    rig_close(&r);
    before = mem_allocated();
    rig_open(&r);
    for (int i = 0; i < MANY; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/topic/orders-%d", i % 32, i);
        l[i] = rig_log(&r, LOG_TOPIC, dir, (uint64_t)i + 1);
        cr_assert_eq(log_end(l[i]), i < MANY / 10 ? 2 : 1);
    }
#ifdef HAVE_JEMALLOC
    cr_assert_leq((mem_allocated() - before) / MANY, 512);
#endif
    log_store_stats(r.s, &st);
    cr_assert_eq(st.open_files, 0);
    for (int i = 0; i < MANY; i++)
        log_close(l[i]);
    rig_fini(&r);
}

static void many_then_killed(struct rig *r)
{
    char dir[64];

    for (int i = 0; i < MANY; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/topic/orders-%d", i % 32, i);
        rig_append(r, rig_log(r, LOG_TOPIC, dir, (uint64_t)i + 1), 1, 50);
    }
    log_store_sync(r->s);
}

/* Rule 11: only the log that is touched is scanned. */
Test(cost, killed_with_many_logs_the_first_write_looks_at_its_own_only)
{
    struct rig r;
    static struct log *l[MANY];
    char dir[64];
    struct log_store_stats st;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, many_then_killed);
    rig_open(&r);
    for (int i = 0; i < MANY; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/topic/orders-%d", i % 32, i);
        l[i] = rig_log(&r, LOG_TOPIC, dir, (uint64_t)i + 1);
    }
    rig_append(&r, l[471], 1, 50);
    log_store_stats(r.s, &st);
    cr_assert_leq(st.open_files, 1);
    cr_assert_eq(log_end(l[471]), 2);
    for (int i = 0; i < MANY; i++)
        cr_assert_eq(log_recover(l[i]), 0);
    for (int i = 0; i < MANY; i++)
        log_close(l[i]);
    rig_fini(&r);
}

/* tier: slow */
Test(cost, busy_main_logs_keep_little_mapped_between_sync_rounds, .timeout = 60)
{
    enum { LOGS = 16 };
    struct rig r;
    struct log *l[LOGS];
    uint64_t mapped = 0;
    char dir[64];

    rig_init(&r);
    rig_close(&r);
    r.opt.hot_idle_s = 600;
    r.opt.segment_bytes = 64 << 20;
    rig_open(&r);
    for (int i = 0; i < LOGS; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
        while (l[i]->hot == NULL)
            rig_append(&r, l[i], 1, 100);
    }
    for (int i = 0; i < LOGS; i++) {
        rig_append(&r, l[i], 1200, 1000);
        mapped += ALOAD(&l[i]->hot->zeroed) - ALOAD(&l[i]->hot->dropped);
    }
    cr_assert_lt(mapped, LOGS * (640u << 10));
    for (int i = 0; i < LOGS; i++) {
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

Test(cost, a_hot_log_that_rests_keeps_little_of_its_window_mapped, .timeout = 60)
{
    enum { LOGS = 40 };
    struct rig r;
    struct log *l[LOGS];
    struct log_store_stats st;
    char dir[64];
    size_t before, rest = 0;

#ifdef GM_SANITIZE
    cr_skip("sanitized build: memory use is not representative");
#endif
    rig_init(&r);
    rig_close(&r);
    r.opt.hot_idle_s = 600;
    r.opt.segment_bytes = 64 << 20;
    rig_open(&r);
    before = mem_rss();
    for (int i = 0; i < LOGS; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
        rig_append(&r, l[i], 300, 100);
    }
    log_store_sync(r.s);
    for (int i = 0; i < 300; i++) {
        rest = mem_rss();
        if (rest < before + LOGS * (64u << 10)) /* awake each has 160 KiB and more */
            break;
        usleep(100000);
    }
    cr_assert_lt(rest, before + LOGS * (64u << 10), "RSS was %zu, is %zu", before, rest);
    log_store_stats(r.s, &st);
    cr_assert_eq(st.hot_logs, LOGS, "none has cooled");
    for (int i = 0; i < LOGS; i++) {
        rig_append(&r, l[i], 2000, 100);
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

/* tier: slow */
Test(cost, hot_logs_are_bounded_and_cool_when_idle, .timeout = 60)
{
    struct rig r;
    struct log *l[5];
    struct log_store_stats st;
    char dir[64];
    size_t rss;
    uint64_t most = 0;

    rig_init(&r);
    rig_close(&r);
    r.opt.hot_max = 3;
    r.opt.hot_idle_s = 2;
    r.opt.segment_bytes = 64 << 20;
    rig_open(&r);
    rss = mem_rss();
    for (int i = 0; i < 5; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
        rig_append(&r, l[i], 300, 100);
        log_store_stats(r.s, &st);
        cr_assert_leq(st.hot_logs, 3);
        most = st.hot_logs > most ? st.hot_logs : most;
    }
    cr_assert_gt(most, 0);
    for (int i = 0; i < 30; i++) { /* the last one takes the place of one that rests */
        usleep(100000);
        rig_append(&r, l[4], 100, 100);
    }
    log_store_sync(r.s);
#ifdef GM_SANITIZE
    (void)rss;
    fputs("skip memory of hot logs - sanitized build: memory use is not representative\n", stderr);
#else
    cr_assert_lt(mem_rss(), rss + (3u << 20), "RSS was %zu, is %zu", rss, mem_rss());
#endif
    for (int i = 0; i < 300; i++) {
        log_store_stats(r.s, &st);
        if (st.hot_logs == 0)
            break;
        usleep(100000);
    }
    cr_assert_eq(st.hot_logs, 0);
    cr_assert_lt(rig_size(rig_segment(&r, "p-0001/main", 0)), 300 * 200, "cut to its size");
    for (int i = 0; i < 5; i++) {
        rig_append(&r, l[i], 100, 100);
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

/* So many appends to each of five logs but the last, which gets 200, and a round. Returns how many are hot. */
static uint64_t hot_behind_a_round(struct rig *r, struct log *l[5], unsigned appends)
{
    struct log_store_stats st;

    for (int i = 0; i < 5; i++)
        rig_append(r, l[i], i == 4 ? 200 : appends, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
    log_store_stats(r->s, &st);
    return st.hot_logs;
}

static uint64_t hot_logs(struct rig *r)
{
    struct log_store_stats st;

    log_store_stats(r->s, &st);
    return st.hot_logs;
}

/* 200 appends to each of five logs, and the periodic round that syncs them. */
static void append_for_a_periodic_round(struct rig *r, struct log *l[5])
{
    for (int i = 0; i < 5; i++)
        rig_append(r, l[i], 200, 10);
    while (log_durable(l[4]) < log_end(l[4]))
        usleep(1000);
}

/* tier: slow */
Test(cost, main_logs_with_a_low_write_rate_stay_mapped, .timeout = 120)
{
    struct rig r;
    struct log *l[5];
    char dir[64];

    rig_init(&r);
    rig_close(&r);
    r.opt.sync_interval_ms = 500;
    r.opt.segment_bytes = 64 << 20;
    rig_open(&r);
    for (int i = 0; i < 5; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
    }
    while (hot_logs(&r) < 5)
        append_for_a_periodic_round(&r, l);
    for (int rounds = 0; rounds < HOT_LEAN_ROUNDS; rounds++) {
        append_for_a_periodic_round(&r, l);
        cr_assert_eq(hot_logs(&r), 5);
    }
    for (int i = 0; i < 5; i++) {
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

/* Appends half a window after a pause that makes the log slow, and waits for the prefault thread. */
static void append_slowly(struct rig *r, struct log *l)
{
    usleep(410000);
    rig_append(r, l, PREFAULT_WINDOW / 2 / 1000, 900);
    while (l->hot != NULL && ALOAD(&l->hot->queued))
        usleep(1000);
}

/* Whether the last page of the window is in the page cache. */
static bool window_is_cached(const struct log *l)
{
    unsigned char cached;

    cr_assert_eq(mincore(l->hot->file->map + page_floor(l->store, ALOAD(&l->hot->zeroed) - 1), 1, &cached), 0);
    return cached & 1;
}

/* An fsync writes every page that was prefaulted. */
/* tier: slow */
Test(cost, a_window_is_prefaulted_unless_its_log_is_slow_and_fsynced, .timeout = 120)
{
    struct rig r;
    struct log *l[5];
    char dir[64];

    rig_init(&r);
    rig_close(&r);
    r.opt.without_journal = true;
    r.opt.hot_idle_s = 600;
    r.opt.segment_bytes = 64 << 20;
    rig_open(&r);
    for (int i = 0; i < 5; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
    }
    while (l[0]->hot == NULL)
        rig_append(&r, l[0], 1, 100);
    while (ALOAD(&l[0]->hot->queued))
        usleep(1000);
    for (int rounds = 0; rounds < 6; rounds++) {
        ASTOREX(&l[0]->hot->fsynced_until_us, UINT64_MAX); /* however long this takes */
        append_slowly(&r, l[0]);
        ASTOREX(&l[0]->hot->fsynced_until_us, 0);
        for (int i = 1; i < 5 && rounds % 2 == 0; i++) /* enough for a round that syncs whole files */
            rig_append(&r, l[i], 1, 100);
        cr_assert_eq(log_store_sync(r.s), 0);
        cr_assert_neq(ALOADX(&l[0]->hot->fsynced_until_us), 0);
        cr_assert_not(window_is_cached(l[0]), "round %d", rounds);
    }
    cr_assert_gt(ALOAD(&l[0]->hot->zeroed), 2 * PREFAULT_WINDOW);
    ASTOREX(&l[0]->hot->fsynced_until_us, UINT64_MAX);
    while (!window_is_cached(l[0]) || ALOAD(&l[0]->hot->zeroed) < l[0]->pos + PREFAULT_STEP / 2) {
        cr_assert_lt(l[0]->pos, 60 << 20, "it is never prefaulted");
        rig_append(&r, l[0], 10, 1000);
    }
    while (l[1]->hot == NULL)
        rig_append(&r, l[1], 1, 100);
    ASTOREX(&l[1]->hot->fsynced_until_us, 0);
    for (int i = 0; i < 4; i++)
        append_slowly(&r, l[1]);
    cr_assert(window_is_cached(l[1]), "slow, but not fsynced");
    for (int i = 0; i < 5; i++) {
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

Test(cost, a_new_window_is_prefaulted_while_rounds_use_the_journal)
{
    struct rig r;
    struct log *l[2];

    rig_init(&r);
    rig_close(&r);
    r.opt.sync_interval_ms = 600000; /* an idle interval would empty the journal */
    rig_open(&r);
    l[0] = rig_log(&r, LOG_MAIN, "p-0000/main", 1);
    l[1] = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    while (l[0]->hot == NULL)
        rig_append(&r, l[0], 1, 100);
    cr_assert_neq(ALOADX(&l[0]->hot->fsynced_until_us), 0);
    for (int round = 0; round < 2; round++) { /* the first one fsyncs the new file */
        rig_append(&r, l[0], 1, 100);
        cr_assert_eq(log_store_sync(r.s), 0);
    }
    while (l[1]->hot == NULL)
        rig_append(&r, l[1], 1, 100);
    cr_assert_eq(ALOADX(&l[1]->hot->fsynced_until_us), 0);
    log_close(l[0]);
    log_close(l[1]);
    rig_fini(&r);
}

Test(cost, logs_with_few_appends_between_rounds_by_syncfs_are_cold, .timeout = 120)
{
    struct rig r;
    struct log *l[5];
    char dir[64];

    rig_init(&r);
    rig_close(&r);
    r.opt.without_journal = true; /* journaled rounds leave the windows alone */
    rig_open(&r);
    for (int i = 0; i < 5; i++) {
        snprintf(dir, sizeof(dir), "p-%04d/main", i);
        l[i] = rig_log(&r, LOG_MAIN, dir, 1);
    }
    cr_assert_eq(hot_behind_a_round(&r, l, 200), 5);
    for (int rounds = 0; hot_behind_a_round(&r, l, 1) != 1; rounds++) {
        cr_assert_lt(rounds, 100, "they stay hot");
        usleep(100000);
    }
    for (int rounds = 0; rounds < 4; rounds++)
        cr_assert_eq(hot_behind_a_round(&r, l, 40), 1);
    cr_assert_eq(hot_behind_a_round(&r, l, 200), 5);
    for (int i = 0; i < 5; i++) {
        cr_assert_eq(rig_check(l[i], 0, log_end(l[i])), log_end(l[i]));
        log_close(l[i]);
    }
    rig_fini(&r);
}

/* ---- a full disk --------------------------------------------------------------------------------------------------------- */

/* In a child with a mount namespace of its own: a file system of 16 MiB. */
static bool mount_small_disk(const char *dir)
{
    return unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 && mount("none", dir, "tmpfs", 0, "size=16m") == 0;
}

static int fill_disk(const char *dir)
{
    struct rig r = {0};
    struct log *l, *m;
    int64_t base, end = 0;
    int err = 0, n = 0;
    uint8_t value[1000] = {0};

    strcpy(r.dir, dir);
    r.opt = (struct log_store_options){.data_dir = r.dir, .segment_bytes = 64 << 20, .sync_interval_ms = 3600000};
    if (log_store_open(&r.opt, NULL, &r.s) != 0)
        return 1;
    log_open(r.s, &(struct log_options){.kind = LOG_MAIN, .dir = "p-0001/main", .log_id = 1}, &l);
    log_open(r.s, &(struct log_options){.kind = LOG_MAIN, .dir = "p-0002/main", .log_id = 1}, &m);
    while (err == 0 && n++ < 20000) {
        end = log_end(l);
        batch_begin(&r.b, 1);
        batch_add(&r.b, 1, slice_str("k"), slice_of(value, sizeof(value)));
        err = log_append(l, &r.b, &base);
    }
    if (err != ERR_NOSPACE || log_end(l) != end || end < 10000)
        return 2;
    if (log_store_may_grow(r.s) || log_failed(l) != 0)
        return 3;
    if (log_append_prepare(m, 1000) != ERR_NOSPACE)
        return 4;
    /* reads work; what is cut off makes room again */
    struct log_span span;
    if (log_read(l, end - 1, end, 100, false, &span) != 0 || span.next != end)
        return 5;
    log_span_release(&span);
    if (log_truncate(l, end - 500) != 0)
        return 6;
    batch_begin(&r.b, 1);
    batch_add(&r.b, 1, slice_str("k"), slice_of(value, sizeof(value)));
    if (log_append(l, &r.b, &base) != 0 || base != end - 500)
        return 7;
    end = log_end(l);
    if (log_store_sync(r.s) != 0)
        return 8;
    /* filled to the brim by somebody else: rounds find room in what the ledger wrote ahead, for a while, and then wait */
    int fd, rc = 0;
    char path[128];
    snprintf(path, sizeof(path), "%s/other", dir);
    fd = open(path, O_WRONLY | O_CREAT, 0600);
    while (write(fd, value, sizeof(value)) > 0)
        ;
    while (write(fd, value, 1) > 0)
        ;
    for (n = 0; rc == 0 && log_end(l) > 10; n++) {
        rc = log_truncate(l, log_end(l) - 1);
        while (write(fd, value, sizeof(value)) > 0) /* what was cut is taken too */
            ;
        if (rc == 0)
            rc = log_store_sync(r.s);
    }
    if (rc != ERR_NOSPACE || n < 100 || log_store_health(r.s) != 0 || log_failed(l) != 0)
        return 21;
    end = log_end(l);
    close(fd);
    unlink(path);
    if (log_store_sync(r.s) != 0)
        return 22;
    log_close(l);
    log_close(m);
    log_store_close(r.s);
    if (log_store_open(&r.opt, NULL, &r.s) != 0)
        return 9;
    log_open(r.s, &(struct log_options){.kind = LOG_MAIN, .dir = "p-0001/main", .log_id = 1}, &l);
    if (log_end(l) != end)
        return 10;
    log_close(l);
    log_store_close(r.s);
    return 0;
}

/* Another file takes all space while a slow log has a window whose pages it has not touched. */
static int fill_disk_beside_a_window(const char *dir)
{
    struct rig r = {.opt = {.data_dir = dir, .segment_bytes = 64 << 20, .sync_interval_ms = 3600000}};
    uint8_t value[1000] = {0};
    char path[128];
    struct log *l;
    int64_t base;
    int fd, err = 0;

    if (log_store_open(&r.opt, NULL, &r.s) != 0)
        return 1;
    log_open(r.s, &(struct log_options){.kind = LOG_MAIN, .dir = "p-0001/main", .log_id = 1}, &l);
    snprintf(path, sizeof(path), "%s/other", dir);
    fd = open(path, O_WRONLY | O_CREAT, 0600);
    while (err == 0) {
        while (l->hot != NULL && ALOAD(&l->hot->queued))
            usleep(1000);
        while (l->hot != NULL && write(fd, value, sizeof(value)) > 0)
            ;
        batch_begin(&r.b, 1);
        batch_add(&r.b, 1, slice_str("k"), slice_of(value, sizeof(value)));
        err = log_append(l, &r.b, &base);
    }
    if (err != ERR_NOSPACE || log_failed(l) != 0)
        return 2;
    return log_end(l) > HOT_APPENDS + PREFAULT_WINDOW / 1200 && log_end(l) < 1000 ? 0 : 3;
}

static void run_on_small_disk(int (*steps)(const char *dir))
{
    char dir[64] = "/tmp/gomsg-full-XXXXXX";
    int status;
    pid_t pid;

    cr_assert_not_null(mkdtemp(dir));
    fflush(NULL);
    pid = fork();
    if (pid == 0)
        _exit(mount_small_disk(dir) ? steps(dir) : 77);
    waitpid(pid, &status, 0);
    cr_assert_eq(file_remove_tree(dir), 0);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 77)
        cr_skip("no right to mount a tmpfs");
    cr_assert(WIFEXITED(status) && WEXITSTATUS(status) == 0, "step %d", WEXITSTATUS(status));
}

Test(cost, a_full_disk_is_a_clean_error)
{
    run_on_small_disk(fill_disk);
}

Test(cost, a_full_disk_leaves_the_window_of_a_slow_log_writable)
{
    run_on_small_disk(fill_disk_beside_a_window);
}

Test(cost, an_append_without_space_leaves_nothing)
{
    struct rig r;
    struct log *l;
    int64_t base;

    rig_init(&r);
    rig_close(&r);
    r.opt.failpoint = "append:3:enospc";
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    rig_append(&r, l, 2, 100);
    batch_begin(&r.b, 1);
    batch_add(&r.b, 1, slice_str("k"), slice_str("v"));
    cr_assert_eq(log_append(l, &r.b, &base), ERR_NOSPACE);
    cr_assert_eq(log_end(l), 2);
    rig_append(&r, l, 2, 100);
    cr_assert_eq(rig_check(l, 0, 4), 4);
    log_close(l);
    rig_fini(&r);
}

Test(cost, a_stopped_disk_below_its_reserve_refuses_growth)
{
    struct rig r;

    rig_init(&r);
    cr_assert(log_store_may_grow(r.s));
    rig_close(&r);
    r.opt.disk_reserve_bytes = UINT64_MAX;
    rig_open(&r);
    cr_assert_not(log_store_may_grow(r.s));
    rig_fini(&r);
}

Test(cost, a_follower_leaves_half_of_the_reserve)
{
    uint64_t free_bytes = 99;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    r.opt.disk_reserve_bytes = 100;
    r.opt.disk_free = &free_bytes;
    rig_open(&r);
    cr_assert_not(log_store_may_grow(r.s));
    cr_assert(log_store_may_copy(r.s, 49));
    cr_assert_not(log_store_may_copy(r.s, 50));
    cr_assert(log_store_may_install(r.s, 93));
    cr_assert_not(log_store_may_install(r.s, 94));
    rig_fini(&r);
}

/* ---- readers beside the writer ---------------------------------------------------------------------------------------------- */

struct race {
    struct rig *r;
    struct log *l;
    int stop;
    int64_t checked[3];
};

static void *race_reader(void *arg)
{
    struct race *race = ((void **)arg)[0];
    int64_t *checked = ((void **)arg)[1];
    int64_t at = 0;

    while (!__atomic_load_n(&race->stop, __ATOMIC_ACQUIRE) || at < log_end(race->l)) {
        int64_t end = log_end(race->l);

        if (end > at) {
            *checked += rig_check(race->l, at, end);
            at = end;
        }
    }
    return NULL;
}

static void *race_syncer(void *arg)
{
    struct race *race = arg;

    while (!__atomic_load_n(&race->stop, __ATOMIC_ACQUIRE)) {
        log_store_sync(race->r->s);
        usleep(1000);
    }
    return NULL;
}

Test(cost, readers_see_whole_batches_while_it_is_written_rolled_and_synced, .timeout = 120)
{
    struct rig r;
    struct race race = {.r = &r};
    pthread_t t[3], syncer;
    void *args[3][2];
    struct log_store_stats st;

    rig_init(&r);
    rig_close(&r);
    r.opt.segment_bytes = 256 << 10;
    r.opt.fd_max = 8;
    rig_open(&r);
    race.l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
    for (int i = 0; i < 3; i++) {
        args[i][0] = &race;
        args[i][1] = &race.checked[i];
        pthread_create(&t[i], NULL, race_reader, args[i]);
    }
    pthread_create(&syncer, NULL, race_syncer, &race);
    for (int i = 0; i < 60; i++) {
        rig_append(&r, race.l, 500, 100);
        rig_append(&r, race.l, 1, 20000);
        usleep(500);
    }
    __atomic_store_n(&race.stop, 1, __ATOMIC_RELEASE);
    for (int i = 0; i < 3; i++) {
        pthread_join(t[i], NULL);
        cr_assert_eq(race.checked[i], 60 * 501);
    }
    pthread_join(syncer, NULL);
    log_store_stats(r.s, &st);
    cr_assert_eq(st.hot_logs, 1);
    log_close(race.l);
    rig_fini(&r);
}

Test(cost, prepared_space_is_there)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    for (int i = 0; i < 300; i++) { /* cold, hot, and over a roll */
        cr_assert_eq(log_append_prepare(l, 9000), 0);
        rig_append(&r, l, 1, 8000);
    }
    cr_assert_eq(rig_check(l, 0, 300), 300);
    log_close(l);
    rig_close(&r);
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    cr_assert_eq(rig_check(l, 0, 300), 300);
    log_close(l);
    rig_fini(&r);
}

/* ---- the walker ----------------------------------------------------------------------------------------------------------------- */

static int count_batches(void *arg, const struct log_walk_batch *b)
{
    int *n = arg;

    n[b->defect != NULL]++;
    return 0;
}

Test(cost, the_walker_tells_sound_batches_from_defects)
{
    struct rig r;
    struct log *l;
    int n[2] = {0, 0};
    char path[256];
    uint64_t size;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic/a-0", 1);
    rig_append(&r, l, 30, 300);
    log_close(l);
    rig_close(&r);
    strcpy(path, rig_segment(&r, "p-0001/topic/a-0", 0));
    cr_assert_eq(log_file_walk(path, true, count_batches, n), 0);
    cr_assert_eq(n[0], 30);
    size = rig_size(path) / 30;
    rig_flip(path, 10 * size + 80);
    n[0] = 0;
    cr_assert_eq(log_file_walk(path, true, count_batches, n), ERR_CORRUPT);
    cr_assert_eq(n[0], 29);
    cr_assert_eq(n[1], 1);
    cr_assert_eq(truncate(path, (off_t)(29 * size + 20)), 0);
    n[0] = n[1] = 0;
    cr_assert_eq(log_file_walk(path, false, count_batches, n), ERR_CORRUPT);
    cr_assert_eq(n[0], 29);
    cr_assert_eq(n[1], 1);
    cr_assert_eq(log_file_walk("/nonexistent/file", false, count_batches, n), ERR_NOT_FOUND);
    rig_fini(&r);
}

/* Reads one batch by its offset alone; returns where it lies, and in *ret_end where the next one does. */
static uint64_t place_of(struct log *l, int64_t offset, uint64_t *ret_end)
{
    struct log_span span;
    uint64_t pos;

    cr_assert_eq(log_read(l, offset, offset + 1, 1 << 20, false, &span), 0);
    pos = span.pos;
    *ret_end = span.pos + span.len;
    log_span_release(&span);
    return pos;
}

Test(cost, a_read_that_goes_on_looks_at_no_header_before_its_own)
{
    struct rig r;
    struct log *l;
    uint64_t end, unused;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0000/topic/t-0", 1);
    rig_append(&r, l, 10, 100);
    place_of(l, 4, &end);
    rig_flip(rig_segment(&r, "p-0000/topic/t-0", 0), 7); /* the first batch's offset */
    cr_assert_eq(place_of(l, 5, &unused), end);
    cr_assert_eq(place_of(l, 5, &unused), end, "nor does a second reader");
    log_close(l);
    rig_fini(&r);
}

Test(cost, where_a_read_ended_is_forgotten_when_the_log_is_cut)
{
    uint8_t header[BATCH_HEADER_SIZE];
    struct rig r;
    struct log *l;
    uint64_t end, unused;
    int fd;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0000/topic/t-0", 1);
    rig_append(&r, l, 10, 100);
    place_of(l, 4, &end);
    fd = open(rig_segment(&r, "p-0000/topic/t-0", 0), O_RDWR);
    cr_assert_eq(file_pread_all(fd, header, sizeof(header), end), 0);
    cr_assert_eq(log_truncate(l, 1), 0);
    rig_append(&r, l, 9, 5000);
    cr_assert_eq(file_pwrite_all(fd, header, sizeof(header), end), 0); /* a value may look like a batch */
    close(fd);
    cr_assert_gt(place_of(l, 5, &unused), 4 * 5000);
    log_close(l);
    rig_fini(&r);
}
