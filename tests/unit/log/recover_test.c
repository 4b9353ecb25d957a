/* Rule 4: what a log holds after a kill, a power cut, a flipped bit, a torn write. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "rig.h"

static const uint8_t other_boot[16] = {1, 2, 3};

/* The child dies with 20 synced batches and 15 more; all of one size. */
static void synced_20_then_15(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    rig_append(r, l, 20, 500);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 15, 500);
}

static uint64_t batch_size(struct rig *r)
{
    return rig_size(rig_segment(r, "p-0001/main", 0)) / 35;
}

static struct log *reopen(struct rig *r, int *ret_err)
{
    struct log *l;

    rig_open(r);
    l = rig_log(r, LOG_MAIN, "p-0001/main", 1);
    *ret_err = log_recover(l);
    return l;
}

static void start(struct rig *r, void (*work)(struct rig *r))
{
    rig_init(r);
    rig_close(r);
    rig_crash(r, work);
}

static void finish(struct rig *r, struct log *l)
{
    log_close(l);
    rig_fini(r);
}

Test(recover, a_killed_process_loses_nothing_it_appended)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 35);
    cr_assert_eq(log_durable(l), 20);
    cr_assert_eq(rig_check(l, 0, 35), 35);
    rig_append(&r, l, 5, 500);
    cr_assert_eq(log_store_sync(r.s), 0);
    cr_assert_eq(log_durable(l), 40);
    log_close(l);
    rig_close(&r);
    l = reopen(&r, &err);
    cr_assert_eq(rig_check(l, 0, 40), 40);
    finish(&r, l);
}

static struct buf platter; /* what the disk has of one file; empty: nobody looks */
static const char *platter_of = "00.log";

/* Stands in for libc's in this program. */
ssize_t pwrite(int fd, const void *data, size_t n, off_t at)
{
    char link[64], path[256] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (platter.len >= (size_t)at + n && readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, platter_of) != NULL)
        memcpy(platter.data + at, data, n);
    return syscall(SYS_pwrite64, fd, data, n, at);
}

/* Linux keeps the pages that it could not write, and takes them for clean. */
Test(recover, what_a_failed_sync_left_in_the_page_cache_reaches_the_disk)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    cr_assert_eq(file_read(rig_segment(&r, "p-0001/main", 0), 1 << 20, &platter), 0);
    memset(platter.data + 20 * batch_size(&r), 0, 15 * batch_size(&r));
    l = reopen(&r, &err);
    cr_assert_eq(log_store_sync(r.s), 0);
    cr_assert_eq(log_durable(l), 35);
    log_close(l);
    rig_close(&r);
    cr_assert_eq(file_replace(rig_segment(&r, "p-0001/main", 0), platter.data, platter.len), 0);
    buf_fini(&platter);
    l = reopen(&r, &err);
    cr_assert_eq(rig_check(l, 0, 35), 35);
    finish(&r, l);
}

static void unsynced_15(struct rig *r)
{
    rig_append(r, rig_log(r, LOG_MAIN, "p-0001/main", 1), 15, 500);
}

Test(recover, so_does_the_identity_of_a_log_that_was_never_synced)
{
    struct buf cached = {0};
    char path[128];
    struct rig r;
    struct log *l;
    int err;

    start(&r, unsynced_15);
    snprintf(path, sizeof(path), "%s/p-0001/main/identity", r.dir);
    cr_assert_eq(file_read(path, 4096, &cached), 0);
    platter_of = "/identity";
    memset(buf_reserve(&platter, cached.len), 0, cached.len);
    buf_advance(&platter, cached.len);
    l = reopen(&r, &err);
    cr_assert_eq(log_store_sync(r.s), 0);
    cr_assert_eq(log_durable(l), 15);
    cr_assert_arr_eq(platter.data, cached.data, cached.len);
    finish(&r, l);
    buf_fini(&platter);
    buf_fini(&cached);
}

Test(recover, a_torn_tail_is_cut_at_the_last_whole_batch)
{
    struct rig r;
    struct log *l;
    uint64_t size;
    int err;

    for (uint64_t torn = 1; torn < 500; torn += 97) {
        start(&r, synced_20_then_15);
        size = batch_size(&r);
        cr_assert_eq(truncate(rig_segment(&r, "p-0001/main", 0), (off_t)(35 * size - torn)), 0);
        l = reopen(&r, &err);
        cr_assert_eq(err, 0);
        cr_assert_eq(log_end(l), 34);
        cr_assert_eq(rig_size(rig_segment(&r, "p-0001/main", 0)), 34 * size);
        rig_append(&r, l, 3, 500);
        cr_assert_eq(rig_check(l, 0, 37), 37);
        finish(&r, l);
    }
}

/* In its header, its length and its records: a kill leaves none of these in front of others. */
Test(recover, a_flip_above_the_mark_is_damage_where_sound_batches_follow)
{
    static const unsigned at[] = {3, 10, 16, 18, 100};
    struct rig r;
    struct log *l;
    int err;

    for (size_t i = 0; i < ARRAY_LEN(at); i++) {
        start(&r, synced_20_then_15);
        rig_flip(rig_segment(&r, "p-0001/main", 0), 27 * batch_size(&r) + at[i]);
        l = reopen(&r, &err);
        cr_assert_eq(err, ERR_CORRUPT, "byte %u", at[i]);
        cr_assert_eq(rig_size(rig_segment(&r, "p-0001/main", 0)), 35 * batch_size(&r), "the evidence stays");
        finish(&r, l);
    }
}

Test(recover, a_flip_in_the_last_batch_above_the_mark_cuts_there)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    rig_flip(rig_segment(&r, "p-0001/main", 0), 34 * batch_size(&r) + 100);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 34);
    cr_assert_eq(rig_check(l, 0, 34), 34);
    finish(&r, l);
}

Test(recover, a_flip_below_the_mark_is_corruption_and_stops_that_log_alone)
{
    struct rig r;
    struct log *l, *other;
    uint64_t size;
    int err;

    start(&r, synced_20_then_15);
    size = rig_size(rig_segment(&r, "p-0001/main", 0));
    rig_flip(rig_segment(&r, "p-0001/main", 0), 13 * batch_size(&r) + 100);
    l = reopen(&r, &err);
    cr_assert_eq(err, ERR_CORRUPT);
    cr_assert_eq(log_failed(l), ERR_CORRUPT);
    cr_assert_eq(rig_size(rig_segment(&r, "p-0001/main", 0)), size, "the evidence stays");
    other = rig_log(&r, LOG_MAIN, "p-0002/main", 1);
    rig_append(&r, other, 3, 10);
    cr_assert_eq(rig_check(other, 0, 3), 3);
    log_close(other);
    log_close(l);
    rig_close(&r);
    l = reopen(&r, &err); /* also after a clean stop */
    cr_assert_eq(err, ERR_CORRUPT);
    finish(&r, l);
}

static unsigned put_aside(const struct rig *r)
{
    char path[128];
    glob_t g = {0};
    unsigned n;

    snprintf(path, sizeof(path), "%s/damaged/*/*.log", r->dir);
    n = glob(path, 0, NULL, &g) == 0 ? (unsigned)g.gl_pathc : 0;
    globfree(&g);
    return n;
}

/* The last batch of a segment reaches behind it, says its header: a reader would take it for one that is not whole yet, and wait. */
Test(recover, a_batch_that_reaches_behind_its_segment_is_damage)
{
    for (unsigned sealed = 0; sealed < 2; sealed++) {
        struct rig r;
        struct log_span span;
        const char *path;
        struct log *l;

        rig_init(&r);
        l = rig_log(&r, LOG_TOPIC, "p-0001/topic", 7);
        rig_append(&r, l, 10, 100);
        if (sealed)
            cr_assert_eq(log_seal(l), 0);
        rig_append(&r, l, sealed, 100);
        log_close(l);
        rig_close(&r);
        path = rig_segment(&r, "p-0001/topic", 0);
        rig_flip(path, rig_size(path) / 10 * 9 + 26); /* its last offset delta */
        rig_open(&r);
        l = rig_log(&r, LOG_TOPIC, "p-0001/topic", 7);
        cr_assert_eq(log_read(l, 9, log_end(l), 1000, false, &span), ERR_CORRUPT);
        cr_assert_eq(log_failed(l), ERR_CORRUPT);
        log_close(l);
        rig_fini(&r);
    }
}

/* D6: what was damaged is kept aside, and nothing of it is in the log that begins anew, whatever happens next. */
Test(recover, a_damaged_log_begins_anew_and_its_files_are_put_aside)
{
    for (int how = 0; how < 3; how++) {
        struct rig r;
        struct log *l;
        uint64_t size;
        int err;

        start(&r, synced_20_then_15);
        rig_flip(rig_segment(&r, "p-0001/main", 0), 13 * batch_size(&r) + 100);
        l = reopen(&r, &err);
        cr_assert_eq(err, ERR_CORRUPT);
        cr_assert_eq(log_begin_anew(l, false), 0);
        cr_assert_eq(log_failed(l), 0);
        cr_assert(log_start(l) == 0 && log_end(l) == 0 && log_durable(l) == 0 && log_last_epoch(l) == -1);
        cr_assert_eq(put_aside(&r), 1);
        cr_assert_eq(log_begin_anew(l, false), 0, "nothing happens to a whole log");
        cr_assert_eq(put_aside(&r), 1);
        size = 0;
        if (how > 0) {
            rig_append(&r, l, 7, 500);
            size = 7;
        }
        if (how > 1)
            cr_assert_eq(log_store_sync(r.s), 0);
        cr_assert_eq(rig_check(l, 0, (int64_t)size), (int64_t)size);
        log_close(l);
        rig_close(&r);
        l = reopen(&r, &err);
        cr_assert_eq(err, 0);
        cr_assert_eq(log_end(l), (int64_t)size);
        cr_assert_eq(rig_check(l, 0, (int64_t)size), (int64_t)size);
        finish(&r, l);
    }
}

static void begin_anew_and_write(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    (void)log_recover(l);
    if (log_begin_anew(l, false) == 0)
        rig_append(r, l, 9, 500);
}

Test(recover, a_log_that_began_anew_is_found_so_after_a_kill)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    rig_flip(rig_segment(&r, "p-0001/main", 0), 13 * batch_size(&r) + 100);
    rig_crash(&r, begin_anew_and_write);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 9);
    cr_assert_eq(rig_check(l, 0, 9), 9);
    finish(&r, l);
}

Test(recover, only_the_newest_of_what_is_damaged_is_kept)
{
    glob_t found = {0};
    struct rig r;
    char path[128], dir[32];

    rig_init(&r);
    for (int i = 0; i < 12; i++) {
        FILE *f;

        snprintf(dir, sizeof(dir), "p-%04d/kv", i);
        snprintf(path, sizeof(path), "%s/%s", r.dir, dir);
        cr_assert_eq(file_make_dirs(path), 0);
        snprintf(path, sizeof(path), "%s/%s/x.log", r.dir, dir);
        f = fopen(path, "w");
        cr_assert(f != NULL && fclose(f) == 0);
        log_store_put_aside(r.s, dir);
    }
    cr_assert_eq(put_aside(&r), 8);
    snprintf(path, sizeof(path), "%s/damaged/*-p-0011_kv/x.log", r.dir);
    cr_assert_eq(glob(path, 0, NULL, &found), 0, "the last one is there");
    globfree(&found);
    rig_close(&r);
    rig_fini(&r);
}

Test(recover, a_log_shorter_than_its_mark_is_corruption)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    cr_assert_eq(truncate(rig_segment(&r, "p-0001/main", 0), (off_t)(12 * batch_size(&r))), 0);
    l = reopen(&r, &err);
    cr_assert_eq(err, ERR_CORRUPT);
    finish(&r, l);
}

Test(recover, a_missing_segment_below_the_mark_is_corruption)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    cr_assert_eq(unlink(rig_segment(&r, "p-0001/main", 0)), 0);
    l = reopen(&r, &err);
    cr_assert_eq(err, ERR_CORRUPT);
    finish(&r, l);
}

Test(recover, a_foreign_batch_of_equal_size_behind_the_tail_is_not_taken)
{
    struct rig r;
    struct log *l;
    uint64_t size;
    uint8_t *batch;
    int err, fd;

    start(&r, synced_20_then_15);
    size = batch_size(&r);
    batch = malloc(size);
    fd = open(rig_segment(&r, "p-0001/main", 0), O_RDWR);
    /* a sound batch with a sound CRC, from elsewhere in the log */
    cr_assert_eq(file_pread_all(fd, batch, size, 30 * size), 0);
    cr_assert_eq(file_pwrite_all(fd, batch, size, 35 * size), 0);
    close(fd);
    free(batch);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 35);
    cr_assert_eq(rig_size(rig_segment(&r, "p-0001/main", 0)), 35 * size);
    finish(&r, l);
}

Test(recover, an_epoch_that_goes_back_ends_the_log)
{
    struct rig r;
    struct log *l;
    uint8_t epoch[4] = {0, 0, 0, 9};
    int err, fd;

    start(&r, synced_20_then_15);
    fd = open(rig_segment(&r, "p-0001/main", 0), O_RDWR);
    cr_assert_eq(file_pwrite_all(fd, epoch, 4, 33 * batch_size(&r) + 12), 0);
    close(fd);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 34, "the next batch has a lower one");
    finish(&r, l);
}

static void two_synced_logs(struct rig *r)
{
    rig_append(r, rig_log(r, LOG_TOPIC, "p-0001/topic", 5), 6, 50);
    rig_append(r, rig_log(r, LOG_MAIN, "p-0001/main", 6), 6, 50);
    cr_assert_eq(log_store_sync(r->s), 0);
}

/* The main log was cut: before its first append the ledger is told, and hears of the new topic, too. */
static void topic_made_again(struct rig *r)
{
    log_delete(rig_log(r, LOG_TOPIC, "p-0001/topic", 5));
    rig_append(r, rig_log(r, LOG_TOPIC, "p-0001/topic", 7), 2, 50);
    rig_append(r, rig_log(r, LOG_MAIN, "p-0001/main", 6), 1, 50);
}

Test(recover, after_a_power_cut_a_new_log_has_nothing_of_its_predecessor)
{
    static const uint8_t third_boot[16] = {3};
    char command[300];
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, two_synced_logs);
    snprintf(command, sizeof(command), "cp -r %s/p-0001/topic %s.before", r.dir, r.dir);
    cr_assert_eq(system(command), 0);
    r.opt.boot_id = other_boot;
    rig_crash(&r, topic_made_again);
    /* The directories' names were not synced: the power cut puts the old one back. */
    snprintf(command, sizeof(command), "rm -r %s/p-0001/topic && mv %s.before %s/p-0001/topic", r.dir, r.dir, r.dir);
    cr_assert_eq(system(command), 0);
    r.opt.boot_id = third_boot;
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic", 7);
    cr_assert_eq(log_end(l), 0);
    rig_append(&r, l, 3, 50);
    log_close(l);
    rig_close(&r);
    snprintf(command, sizeof(command), "%s/ledger", r.dir);
    cr_assert_eq(unlink(command), 0);
    rig_open(&r); /* without a ledger the identity file says whose it is */
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic", 7);
    cr_assert_eq(rig_check(l, 0, 3), 3);
    log_close(l);
    rig_fini(&r);
}

static void begins_at_100(struct rig *r)
{
    cr_assert_eq(log_restart_at(rig_log(r, LOG_TOPIC, "p-0001/topic", 1), 100), 0);
}

/* A follower's copy of a log of which everything was deleted: were it found at 0, the next leader would give offsets out twice. */
Test(recover, a_new_log_that_begins_elsewhere_does_so_after_a_kill)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, begins_at_100);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0001/topic", 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 100);
    cr_assert_eq(log_end(l), 100);
    log_close(l);
    rig_fini(&r);
}

/* The ledger hears of it at once, since another log is cut. */
static void last_sealed_segment_dropped(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/1", 1), *other = rig_log(r, LOG_MAIN, "p-0001/main", 2);

    rig_append(r, other, 3, 50);
    rig_append(r, l, 3, 50);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 3, 50);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_seal(l), 0);
    cr_assert_eq(log_drop_segment(l, 3), 0);
    cr_assert_eq(log_truncate(other, 1), 0);
}

Test(recover, a_power_cut_behind_a_dropped_segment_is_no_damage)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, last_sealed_segment_dropped);
    cr_assert_eq(unlink(rig_segment(&r, "p-0001/queue/1", 6)), 0); /* its name was not synced */
    r.opt.boot_id = other_boot;
    for (unsigned start = 0; start < 2; start++) {
        rig_open(&r);
        l = rig_log(&r, LOG_QUEUE, "p-0001/queue/1", 1);
        cr_assert_eq(log_recover(l), 0);
        cr_assert_eq(log_end(l), 6 + (int64_t)start);
        rig_append(&r, l, 1, 50);
        cr_assert_eq(rig_check(l, 0, 7 + (int64_t)start), 4 + (int64_t)start);
        log_close(l);
        rig_close(&r);
    }
    rig_fini(&r);
}

Test(recover, after_another_boot_every_log_is_cut_exactly_at_its_mark)
{
    struct rig r;
    struct log *l;
    uint64_t size;
    int err;

    start(&r, synced_20_then_15);
    size = batch_size(&r);
    r.opt.boot_id = other_boot;
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 20);
    cr_assert_eq(rig_size(rig_segment(&r, "p-0001/main", 0)), 20 * size);
    cr_assert_eq(rig_check(l, 0, 20), 20);
    rig_append(&r, l, 2, 500);
    cr_assert_eq(rig_check(l, 0, 22), 22);
    finish(&r, l);
}

Test(recover, a_log_not_looked_at_after_a_power_cut_is_cut_when_it_is)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    r.opt.boot_id = other_boot;
    rig_open(&r);
    rig_close(&r); /* a clean stop, but nobody opened the log */
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 20);
    finish(&r, l);
}

static void touch_nothing(struct rig *r)
{
    (void)r;
}

Test(recover, kills_in_a_row_lose_nothing)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, synced_20_then_15);
    rig_crash(&r, touch_nothing);
    rig_crash(&r, touch_nothing);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(rig_check(l, 0, 35), 35);
    finish(&r, l);
}

static void never_synced(struct rig *r)
{
    rig_append(r, rig_log(r, LOG_MAIN, "p-0001/main", 1), 35, 500);
}

Test(recover, a_log_without_a_mark_is_scanned_or_empty)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, never_synced);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 35, "same boot: the page cache kept it");
    finish(&r, l);

    start(&r, never_synced);
    r.opt.boot_id = other_boot;
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 0, "another boot: nothing was promised");
    rig_append(&r, l, 3, 500);
    cr_assert_eq(rig_check(l, 0, 3), 3);
    finish(&r, l);
}

static void hot_and_killed(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    rig_append(r, l, 100, 100);
    usleep(20000);
    rig_append(r, l, 500, 100);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 11000, 100); /* rolls */
    usleep(20000);
    rig_append(r, l, 77, 100);
}

Test(recover, a_mapped_tail_survives_a_kill)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, hot_and_killed);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 11677);
    cr_assert_eq(rig_check(l, 0, 11677), 11677);
    rig_append(&r, l, 100, 100);
    cr_assert_eq(rig_check(l, 11600, 11777), 177);
    finish(&r, l);

    start(&r, hot_and_killed);
    r.opt.boot_id = other_boot;
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 600);
    cr_assert_eq(rig_check(l, 0, 600), 600);
    finish(&r, l);
}

static void with_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);
    struct log_segment_info segs[16];
    size_t n;

    rig_append(r, l, 5000, 1000);
    n = log_segments(l, segs, 16);
    cr_assert_eq(n, 6);
    cr_assert_eq(log_drop_segment(l, segs[1].base), 0);
    cr_assert_eq(log_drop_segment(l, segs[2].base), 0);
    cr_assert_eq(log_drop_segment(l, segs[4].base), 0);
    cr_assert_eq(log_drop_segment(l, segs[5].base), ERR_INVALID);
    cr_assert_eq(log_drop_segment(l, 1), ERR_NOT_FOUND);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 10, 1000);
    usleep(100000); /* the janitor unlinks */
}

Test(recover, holes_are_explained_by_the_ledger)
{
    struct rig r;
    struct log *l;
    struct log_segment_info segs[16];

    start(&r, with_hole);
    for (int round = 0; round < 3; round++) { /* killed, then twice cleanly stopped */
        rig_open(&r);
        l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
        cr_assert_eq(log_recover(l), 0);
        cr_assert_eq(log_end(l), 5010);
        cr_assert_eq(log_start(l), 0);
        cr_assert_eq(log_segments(l, segs, 16), 3);
        cr_assert_eq(rig_check(l, 0, 5010), segs[0].next + segs[1].next - segs[1].base + 5010 - segs[2].base);
        log_close(l);
        rig_close(&r);
    }
    rig_fini(&r);
}

Test(recover, a_hole_that_nothing_explains_is_corruption)
{
    struct rig r;
    struct log *l;
    char path[256];

    start(&r, with_hole);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
    cr_assert_eq(log_recover(l), 0);
    struct log_segment_info segs[16];
    log_segments(l, segs, 16);
    strcpy(path, rig_segment(&r, "p-0001/queue/q", segs[1].base));
    log_close(l);
    rig_close(&r);
    rig_crash(&r, touch_nothing);
    unlink(path);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
    cr_assert_eq(log_recover(l), ERR_CORRUPT);
    finish(&r, l);
}

static void truncated(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    rig_append(r, l, 3000, 1000);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_truncate(l, 700), 0);
    rig_append(r, l, 5, 1000);
}

Test(recover, a_truncation_lowers_the_mark)
{
    struct rig r;
    struct log *l;
    int err;

    start(&r, truncated);
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 705);
    cr_assert_eq(rig_check(l, 0, 705), 705);
    finish(&r, l);
}

static void grown_past_what_was_cut(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);
    char cmd[600], path[256];
    struct log_segment_info segs[4];

    rig_append(r, l, 1500, 1000);
    cr_assert_eq(log_segments(l, segs, 4), 2);
    strcpy(path, rig_segment(r, "p-0001/main", segs[1].base));
    snprintf(cmd, sizeof(cmd), "cp %s %s.kept", path, path);
    cr_assert_eq(system(cmd), 0);
    cr_assert_eq(log_truncate(l, 100), 0);
    rig_append(r, l, 1500, 10); /* in the first segment, past where the second began */
    cr_assert_eq(log_store_sync(r->s), 0);
    snprintf(cmd, sizeof(cmd), "mv %s.kept %s", path, path);
    cr_assert_eq(system(cmd), 0); /* as a power cut may bring back what was removed and not synced */
}

Test(recover, a_segment_that_was_cut_off_and_came_back_is_not_taken)
{
    struct rig r;
    struct log *l;
    int err;

    rig_init(&r);
    rig_close(&r);
    r.opt.fsync = LOG_FSYNC_ALWAYS; /* no log is hot, and files end where their logs do */
    rig_crash(&r, grown_past_what_was_cut);
    for (unsigned life = 0; life < 2; life++) {
        l = reopen(&r, &err);
        cr_assert_eq(err, 0);
        cr_assert_eq(log_end(l), 1600 + 10 * life);
        cr_assert_eq(rig_check(l, 0, log_end(l)), log_end(l));
        rig_append(&r, l, 10, 10);
        log_close(l);
        rig_close(&r);
    }
    rig_fini(&r);
}

/* What the janitor is still to remove has the name of what is written now. */
static void written_where_one_was_dropped(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);

    rig_append(r, l, 1500, 1000);
    cr_assert_eq(log_drop_segment(l, 0), 0);
    cr_assert_eq(log_begin_anew(l, true), 0);
    rig_append(r, l, 2000, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
    usleep(200000); /* the janitor unlinks */
}

static void begun_by_a_snapshot(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);

    cr_assert_eq(log_restart_at(l, 1500), 0);
    rig_append(r, l, 500, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
}

static void cut_below_its_start(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);

    rig_append(r, l, 1000, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 1000, 10);
    cr_assert_eq(log_advance_start(l, 1900), 0);
    cr_assert_eq(log_truncate(l, 1000), 0);
    rig_append(r, l, 1000, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
}

/* The hole in front of the active segment was told with the segment when that was sealed once. */
static void cut_behind_a_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);
    struct log_segment_info segs[4];

    rig_append(r, l, 1900, 1000);
    cr_assert_eq(log_seal(l), 0);
    rig_append(r, l, 100, 1000);
    cr_assert_eq(log_segments(l, segs, 4), 3);
    cr_assert_eq(log_drop_segment(l, segs[1].base), 0);
    cr_assert_eq(log_seal(l), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
    usleep(100000);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_truncate(l, 1950), 0);
    rig_append(r, l, 50, 1000);
}

Test(recover, a_log_that_was_cut_dropped_from_and_begun_anew_is_as_it_was)
{
    static const struct {
        void (*work)(struct rig *r);
        int64_t start, there;
    } cases[] = {{written_where_one_was_dropped, 0, 2000}, {begun_by_a_snapshot, 1500, 500}, {cut_below_its_start, 1000, 1000}, {cut_behind_a_hole, 0, -1}};

    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rig r;
        struct log *l;

        start(&r, cases[i].work);
        rig_open(&r);
        l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
        cr_assert_eq(log_recover(l), 0, "case %u", i);
        cr_assert_eq(log_start(l), cases[i].start, "case %u begins at %lld", i, (long long)log_start(l));
        cr_assert_eq(log_end(l), 2000, "case %u ends at %lld", i, (long long)log_end(l));
        if (cases[i].there >= 0)
            cr_assert_eq(rig_check(l, log_start(l), 2000), cases[i].there, "case %u", i);
        else
            cr_assert_eq(rig_check(l, 1900, 2000), 100, "case %u", i);
        finish(&r, l);
    }
}

enum { SEALED = 4, EACH = 10 };
static unsigned dropped; /* a bit a sealed segment */
static int64_t new_start;

static const char *kept(const struct rig *r, unsigned i)
{
    static char path[128];

    snprintf(path, sizeof(path), "%s/kept-%u", r->dir, i);
    return path;
}

static void drop_and_advance(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);

    for (unsigned i = 0; i < SEALED; i++) {
        rig_append(r, l, EACH, 10);
        cr_assert_eq(log_seal(l), 0);
        cr_assert_eq(link(rig_segment(r, "p-0001/queue/q", i * EACH), kept(r, i)), 0);
    }
    rig_append(r, l, EACH / 2, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
    for (unsigned i = 0; i < SEALED; i++) {
        if (dropped >> i & 1)
            cr_assert_eq(log_drop_segment(l, i * EACH), 0);
    }
    cr_assert_eq(log_advance_start(l, new_start), 0);
    log_close(l);
    rig_close(r);
    rig_open(r); /* a ledger that is written anew knows nothing of what lay below the start */
    l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);
    rig_append(r, l, EACH / 2, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
}

static void recover_with_leftovers(unsigned gone, unsigned left, bool power_cut)
{
    int64_t end = (SEALED + 1) * EACH, there = 0;
    struct rig r;
    struct log *l;

    start(&r, drop_and_advance);
    for (unsigned i = 0; i < SEALED; i++) {
        if (gone >> i & 1)
            (void)unlink(rig_segment(&r, "p-0001/queue/q", i * EACH));
        if (left >> i & 1)
            cr_assert_eq(link(kept(&r, i), rig_segment(&r, "p-0001/queue/q", i * EACH)), 0);
    }
    for (int64_t at = new_start; at < end; at++)
        there += !(dropped >> at / EACH & 1);
    r.opt.boot_id = power_cut ? other_boot : r.opt.boot_id;
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
    cr_assert_eq(log_recover(l), 0, "dropped %x, start %lld, left %x", dropped, (long long)new_start, left);
    cr_assert_eq(log_end(l), end);
    cr_assert_eq(rig_check(l, log_start(l), end), there, "dropped %x, start %lld, left %x", dropped, (long long)new_start, left);
    finish(&r, l);
}

/* tier: slow */
Test(recover, any_two_files_that_were_to_go_may_be_left_where_the_start_lies_in_a_hole, .timeout = 120)
{
    unsigned n = 0;

    for (dropped = 0; dropped < 1u << SEALED; dropped++) {
        for (new_start = EACH / 2; new_start < (SEALED + 1) * EACH; new_start += EACH) {
            unsigned gone = dropped | ((1u << new_start / EACH) - 1);

            for (unsigned left = gone; left != 0 && (dropped >> new_start / EACH & 1); left = (left - 1) & gone) {
                if (__builtin_popcount(left) == 2)
                    recover_with_leftovers(gone, left, n++ % 2);
            }
        }
    }
}

/* ---- failpoints and rule 5 -------------------------------------------------------------------------------------------- */

static void append_participants(struct rig *r, struct log *l)
{
    struct buf v = {0};
    uint8_t key[2] = {1, 0};
    int64_t base;

    buf_put_uvarint(&v, 2);
    buf_put_uvarint(&v, 1);
    buf_put_uvarint(&v, (uint64_t)log_end(l));
    buf_put_uvarint(&v, 3);
    buf_put_uvarint(&v, 77);
    batch_begin(&r->b, 1);
    batch_add(&r->b, 1, slice_of(key, 2), buf_slice(&v));
    batch_add(&r->b, 1, slice_str("k"), slice_str("v"));
    buf_fini(&v);
    cr_assert_eq(log_append_prepare(l, r->b.bytes.len), 0);
    cr_assert_eq(log_append(l, &r->b, &base), 0);
}

static void spans_twice(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    rig_append(r, l, 5, 10);
    append_participants(r, l);
    rig_append(r, l, 5, 10);
    append_participants(r, l); /* killed here */
    rig_append(r, l, 5, 10);
}

static int last_participants(struct log *l, struct log_participant *ret, size_t max, int64_t *ret_base)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    int n;

    log_cursor_init(&c, l, log_end(l) - 1, 1000);
    cr_assert_eq(log_cursor_next(&c, &h, &batch), 1);
    n = log_batch_participants(&h, batch, ret, max);
    *ret_base = h.base_offset;
    log_cursor_fini(&c);
    return n;
}

Test(recover, the_last_batch_names_its_participants_and_can_be_dropped)
{
    struct rig r;
    struct log *l;
    struct log_participant p[4];
    int64_t base = -1;
    int err;

    rig_init(&r);
    rig_close(&r);
    r.opt.failpoint = "mappend:2:kill";
    rig_crash(&r, spans_twice);
    r.opt.failpoint = NULL;
    l = reopen(&r, &err);
    cr_assert_eq(err, 0);
    cr_assert_eq(log_end(l), 14);
    cr_assert_eq(last_participants(l, p, 4, &base), 2);
    cr_assert_eq(base, 12);
    cr_assert_eq(p[0].partition, 1);
    cr_assert_eq(p[0].offset, 12);
    cr_assert_eq(p[1].partition, 3);
    cr_assert_eq(p[1].offset, 77);
    cr_assert_eq(log_truncate(l, base), 0);
    cr_assert_eq(log_end(l), 12);
    cr_assert_eq(last_participants(l, p, 4, &base), 0);
    finish(&r, l);
}

static void plain_appends(struct rig *r)
{
    rig_append(r, rig_log(r, LOG_MAIN, "p-0001/main", 1), 100, 10);
}

Test(recover, a_failpoint_kills_right_after_the_nth_append)
{
    struct rig r;
    struct log *l;
    int err;

    rig_init(&r);
    rig_close(&r);
    r.opt.failpoint = "append:17:kill";
    rig_crash(&r, plain_appends);
    r.opt.failpoint = NULL;
    l = reopen(&r, &err);
    cr_assert_eq(log_end(l), 17);
    finish(&r, l);
}
