/* When snapshots are due, and how they interact with rollback, truncation and power loss. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "partition/private.h"
#include "rig.h"
#include "steps.h"

static struct partition_guard entered(struct rig *r, uint32_t partition)
{
    struct partition_guard g;

    cr_assert_eq(rig_enter(partitions_get(r->ps, partition), &g), 0);
    return g;
}

struct held_job {
    struct bg_job job;
    bool begun, go, done; /* atomic */
};

static void hold_thread(struct bg_job *job)
{
    struct held_job *h = CONTAINER_OF(job, struct held_job, job);

    __atomic_store_n(&h->begun, true, __ATOMIC_RELEASE);
    while (!__atomic_load_n(&h->go, __ATOMIC_ACQUIRE))
        usleep(100);
    __atomic_store_n(&h->done, true, __ATOMIC_RELEASE);
}

static void wait_flag(const bool *flag)
{
    for (int n = 0; n < 20000 && !__atomic_load_n(flag, __ATOMIC_ACQUIRE); n++)
        usleep(1000);
    cr_assert(__atomic_load_n(flag, __ATOMIC_ACQUIRE));
}

/* The disk is full when a command that removed every key is appended, while a walk is under way: until memory
 * is rebuilt it shows what never happened. The rebuilding waits for a thread, so that the walk could end first. */
Test(snapshot, a_walk_over_memory_that_was_taken_back_begins_again, .timeout = 60)
{
    enum { KEYS = 50000 };
    struct held_job held[2] = {{.job.run = hold_thread}, {.job.run = hold_thread}};
    struct waited w = {0, false};
    struct partition_info info;
    struct partition_guard g;
    struct rig r;
    char k[20];

    rig_init(&r, 1);
    r.so.failpoint = "append:2:enospc";
    rig_open(&r);
    g = entered(&r, 0);
    g.kv.fx = &g.fx;
    for (int i = 0; i < KEYS; i++) {
        snprintf(k, sizeof(k), "k%d", i);
        kv_string_set(&g.kv, slice_str(k), slice_str("v"), 0);
    }
    cr_assert_eq(partition_leave(&g), 0);
    for (int i = 0; i < 2; i++) {
        bg_submit(r.ws, BG_RECOVERY, &held[i].job);
        wait_flag(&held[i].begun);
    }
    partitions_snapshot(r.ps, 0, snapshot_done, &w);
    for (bool walking = false; !walking;) {
        g = entered(&r, 0);
        g.kv.fx = &g.fx;
        walking = g.fx.snapshot_running;
        for (int i = 0; i < KEYS && walking; i++) {
            snprintf(k, sizeof(k), "k%d", i);
            cr_assert(kv_key_del(&g.kv, slice_str(k)));
        }
        cr_assert_eq(partition_leave(&g), walking ? ERR_NOSPACE : 0);
        if (!walking && __atomic_load_n(&w.done, __ATOMIC_ACQUIRE)) { /* it was through before it was seen */
            w = (struct waited){0, false};
            partitions_snapshot(r.ps, 0, snapshot_done, &w);
        }
    }
    usleep(200000); /* a walk that goes on is through by then */
    cr_assert_not(__atomic_load_n(&w.done, __ATOMIC_ACQUIRE));
    for (int i = 0; i < 2; i++) {
        __atomic_store_n(&held[i].go, true, __ATOMIC_RELEASE);
        wait_flag(&held[i].done);
    }
    wait_flag(&w.done);
    cr_assert_eq(w.err, 0);
    rig_close(&r);
    r.so.failpoint = NULL;
    rig_open(&r);
    partition_info(partitions_get(r.ps, 0), &info);
    cr_assert_gt(info.snapshot_start, 0);
    cr_assert_eq(info.keys, KEYS);
    rig_close(&r);
    rig_fini(&r);
}

/* Background work may come in between. What it concludes from memory that shows what never happened must not
 * reach the log. */
Test(partition, nobody_writes_by_memory_that_was_taken_back, .timeout = 60)
{
    struct held_job held[2] = {{.job.run = hold_thread}, {.job.run = hold_thread}}; /* all that there are */
    struct partition_guard g;
    struct rig r;

    rig_init(&r, 1);
    r.so.failpoint = "append:2:enospc";
    rig_open(&r);
    cr_assert_eq(rig_set(&r, "k", "kept"), 0);
    for (int i = 0; i < 2; i++) {
        bg_submit(r.ws, BG_RECOVERY, &held[i].job);
        wait_flag(&held[i].begun);
    }
    cr_assert_eq(rig_set(&r, "k", "never"), ERR_NOSPACE);
    cr_assert_eq(partition_state(partitions_get(r.ps, 0)), PARTITION_RECOVERING);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    g.kv.fx = &g.fx;
    cr_assert(kv_key_del(&g.kv, slice_str("k")));
    (void)partition_leave(&g);
    for (int i = 0; i < 2; i++) {
        __atomic_store_n(&held[i].go, true, __ATOMIC_RELEASE);
        wait_flag(&held[i].done);
    }
    wait_open(&r);
    cr_assert_str_eq(rig_get(&r, "k"), "kept");
    rig_close(&r);
    rig_fini(&r);
}

/* Behind this its walk is over, and it waits for the high watermark of partition 0. */
static void begin_snapshot(struct rig *r, struct waited *w)
{
    char *working = mem_printf("%s/p-0000/kv/snapshot-%020lld.tmp", r->dir,
                               (long long)log_end(partition_main_log(partitions_get(r->ps, 0))));

    partitions_snapshot(r->ps, 0, snapshot_done, w);
    for (int n = 0; n < 20000 && access(working, F_OK) != 0; n++)
        usleep(1000);
    cr_assert_eq(access(working, F_OK), 0);
    mem_free(working);
}

/* A leader that lost touch takes a snapshot of what nobody else has. Its log is cut, and grows past the walk's end
 * again with what the next leader wrote. */
Test(snapshot, a_walk_whose_log_was_cut_since_does_not_count, .timeout = 60)
{
    struct waited w = {0, false};
    struct partition *p;
    struct log *l;
    struct rig r;
    int64_t hw;

    rig_init(&r, 1);
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    l = partition_main_log(p);
    cr_assert_eq(rig_set(&r, "committed", "value"), 0);
    hw = log_end(l);
    log_set_replicated(l, true, hw);
    cr_assert_eq(rig_set(&r, "phantom", "value"), 0);
    cr_assert_eq(rig_set(&r, "committed", "lost"), 0);
    begin_snapshot(&r, &w);

    partition_set_role(p, PARTITION_FOLLOWER, 2);
    cr_assert_eq(log_truncate(l, hw), 0);
    cr_assert_eq(partition_apply_cut(p, hw), 0);
    cr_assert_eq(partition_apply(p, INT64_MAX), 0);
    partition_set_role(p, PARTITION_OPENING, 3);
    partition_set_role(p, PARTITION_LEADER, 3);
    for (int i = 0; i < 10; i++)
        cr_assert_eq(rig_set(&r, "later", "value"), 0);
    log_set_hw(l, log_end(l));
    wait_flag(&w.done);
    cr_assert_eq(w.err, 0);
    rig_close(&r);
    rig_open(&r);
    cr_assert_str_eq(rig_get(&r, "committed"), "value");
    cr_assert_str_eq(rig_get(&r, "phantom"), "");
    cr_assert_str_eq(rig_get(&r, "later"), "value");
    rig_close(&r);
    rig_fini(&r);
}

/* Takes a snapshot beside `after` writes. */
static int64_t snapshot_beside(struct rig *r, const char *value, int before, int after)
{
    struct log *l = partition_main_log(partitions_get(r->ps, 0));
    struct waited w = {0, false};
    struct partition_info info;

    log_set_replicated(l, true, 0);
    for (int i = 0; i < before; i++)
        cr_assert_eq(rig_set(r, "k", value), 0);
    begin_snapshot(r, &w);
    for (int i = 0; i < after; i++)
        cr_assert_eq(rig_set(r, "k", value), 0);
    log_set_replicated(l, false, 0);
    wait_flag(&w.done);
    cr_assert_eq(w.err, 0);
    partition_info(partitions_get(r->ps, 0), &info);
    return info.snapshot_start;
}

/* Where what was committed is given up (an administrator let a copy lead that had less), a log is cut below its own snapshot. */
Test(snapshot, a_cut_below_it_takes_it_along, .timeout = 60)
{
    struct partition *p;
    struct log *l;
    struct rig r;
    int64_t end;

    rig_init(&r, 1);
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    l = partition_main_log(p);
    cr_assert_eq(rig_set(&r, "k", "stays"), 0);
    end = log_end(l);
    cr_assert_eq(rig_set(&r, "k", "goes"), 0);
    cr_assert_eq(rig_set(&r, "phantom", "goes"), 0);
    cr_assert_eq(snapshot(&r, 0), 0);
    partition_set_role(p, PARTITION_FOLLOWER, 2);
    cr_assert_eq(partition_prepare_cut(p, end), 0);
    cr_assert_eq(log_truncate(l, end), 0);
    cr_assert_eq(partition_apply_cut(p, end), 0);
    cr_assert_eq(partition_apply(p, INT64_MAX), 0);
    partition_set_role(p, PARTITION_OPENING, 3);
    partition_set_role(p, PARTITION_LEADER, 3);
    for (int opened = 0; opened < 2; opened++) {
        cr_assert_str_eq(rig_get(&r, "k"), "stays");
        cr_assert_str_eq(rig_get(&r, "phantom"), "");
        rig_close(&r);
        rig_open(&r);
    }
    rig_close(&r);
    rig_fini(&r);
}

static bool rounds_are_slow; /* atomic */

int __real_fsync(int fd);
int __wrap_fsync(int fd);

int __wrap_fsync(int fd)
{
    if (__atomic_load_n(&rounds_are_slow, __ATOMIC_SEQ_CST))
        sleep(1);
    return __real_fsync(fd);
}

static void snapshot_then_die(struct rig *r, int out)
{
    char byte = 1;

    __atomic_store_n(&rounds_are_slow, true,
                     __ATOMIC_SEQ_CST); /* a snapshot that did not wait would be done first */
    CHECK(rig_set(r, "k", "value") == 0);
    CHECK(snapshot(r, 0) == 0);
    CHECK(write(out, &byte, 1) == 1);
}

/* Power is cut where nothing but the snapshot itself is synced: its log must reach as far. */
/* tier: slow */
Test(snapshot, its_log_survives_a_power_cut_as_it_does, .timeout = 60)
{
    static const uint8_t another_boot[16] = "another boot id";
    struct rig r;
    char byte;

    rig_init(&r, 1);
    r.so.fsync = LOG_FSYNC_NEVER;
    cr_assert_eq(rig_crash(&r, snapshot_then_die, &byte, 1), 1);
    r.so.boot_id = another_boot;
    rig_open(&r);
    cr_assert_eq(partition_state(partitions_get(r.ps, 0)), PARTITION_OPEN);
    cr_assert_str_eq(rig_get(&r, "k"), "value");
    rig_close(&r);
    rig_fini(&r);
}

/* What was written since the last one counts, whatever else the segment holds; and a long segment ends in front of
 * the snapshot, so that it can go. */
/* tier: slow */
Test(snapshot, one_is_due_for_each_so_many_bytes_of_log, .timeout = 60)
{
    char *value = mem_calloc(1, 100001);
    struct partition_info info;
    int64_t first;
    struct rig r;

    memset(value, 'v', 100000);
    rig_init(&r, 1);
    r.so.segment_bytes = 64 << 20;
    r.po.snapshot_log_bytes = 2 << 20;
    r.po.snapshot_keep_bytes = PARTITION_KEEP_NONE;
    rig_open(&r);
    first = snapshot_beside(&r, value, 9, 2);
    for (int i = 0; i < 12; i++)
        cr_assert_eq(rig_set(&r, "k", value), 0);
    for (int opened = 0; opened < 2; opened++) {
        usleep(1500000); /* maintenance looks once a second */
        partition_info(partitions_get(r.ps, 0), &info);
        cr_assert_eq(info.snapshot_start, first);
        cr_assert_gt(info.log_bytes, 2 << 20);
        rig_close(&r);
        rig_open(&r); /* known from the files, too */
    }
    cr_assert_gt(snapshot_beside(&r, value, 0, 2), first);
    partition_info(partitions_get(r.ps, 0), &info);
    cr_assert_lt(info.log_bytes, 300000, "the segment that was written stays: %llu",
                 (unsigned long long)info.log_bytes);
    rig_close(&r);
    rig_fini(&r);
    mem_free(value);
}

/* A full disk gets room again when keys go, though hardly anything is written any more. */
Test(snapshot, one_is_due_when_what_the_disk_holds_is_gone, .timeout = 60)
{
    uint64_t disk_free = 4 << 20;
    char *value = mem_calloc(1, 100001), key[16];
    struct waited w = {0, false};
    struct partition_info info;
    int64_t first;
    struct rig r;

    memset(value, 'v', 100000);
    rig_init(&r, 1);
    r.so.disk_free = &disk_free;
    r.so.disk_reserve_bytes = 1;
    r.po.snapshot_keep_bytes = PARTITION_KEEP_NONE;
    rig_open(&r);
    for (int i = 0; i < 20; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        cr_assert_eq(rig_set(&r, key, value), 0);
    }
    partitions_snapshot(r.ps, 0, snapshot_done, &w);
    wait_flag(&w.done);
    rig_close(&r);
    rig_open(&r); /* it is known after a start, too */
    partition_info(partitions_get(r.ps, 0), &info);
    first = info.snapshot_start;
    cr_assert_gt(first, 0);
    for (int i = 0; i < 20; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        cr_assert_eq(rig_set(&r, key, ""), 0);
    }
    for (int n = 0; n < 10000 && info.snapshot_start == first; n++) {
        usleep(1000);
        partition_info(partitions_get(r.ps, 0), &info);
    }
    cr_assert_gt(info.snapshot_start, first);
    rig_close(&r);
    rig_fini(&r);
    mem_free(value);
}

static void overwrite_megabytes(struct rig *r, int megabytes)
{
    char *value = mem_calloc(1, 100001);

    memset(value, 'v', 100000);
    for (int i = 0; i < 10 * megabytes; i++)
        cr_assert_eq(rig_set(r, "k", value), 0);
    mem_free(value);
}

static void await_trimmed_log(struct partition *p)
{
    for (int n = 0; n < 30000 && log_bytes(p->main) >= 1 << 20; n++)
        usleep(1000);
    cr_assert_lt(log_bytes(p->main), 1 << 20);
}

Test(snapshot, the_disk_budget_of_the_keys_makes_one_due_and_counts_its_file, .timeout = 60)
{
    struct partition *p;
    struct rig r;

    rig_init(&r, 1);
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    overwrite_megabytes(&r, 3);
    engine_budget_set(ENGINE_KEYS, ENGINE_DISK, 8 << 20);
    await_trimmed_log(p);
    cr_assert(ALOAD(&p->snapshot_file_bytes) > 100000 && ALOAD(&p->snapshot_file_bytes) < 101000);
    cr_assert_geq(engine_usage(ENGINE_KEYS, ENGINE_DISK), ALOAD(&p->snapshot_file_bytes));
    rig_close(&r);
    rig_open(&r);
    cr_assert_gt(ALOAD(&partitions_get(r.ps, 0)->snapshot_file_bytes), 100000);
    rig_close(&r);
    rig_fini(&r);
}

Test(snapshot, older_log_stays_only_while_a_replica_lags, .timeout = 60)
{
    struct waited w = {0, false};
    struct partition *p;
    struct rig r;

    rig_init(&r, 1);
    r.po.snapshot_keep_bytes = PARTITION_PROPORTIONAL;
    rig_open(&r);
    p = partitions_get(r.ps, 0);
    partition_set_replica_lagging(p, true);
    overwrite_megabytes(&r, 3);
    partitions_snapshot(r.ps, 0, snapshot_done, &w);
    wait_flag(&w.done);
    cr_assert_gt(ALOAD(&p->snapshot_start), 0);
    cr_assert_eq(log_start(p->main), 0);
    partition_set_replica_lagging(p, false);
    await_trimmed_log(p);
    rig_close(&r);
    rig_fini(&r);
}

/* Without it a follower had to copy all that was ever written, and never had room for what is left of it. */
Test(snapshot, the_log_gets_short_for_a_replica_whose_disk_is_full, .timeout = 60)
{
    char *value = mem_calloc(1, 100001);
    struct partition_info info;
    struct rig r;

    memset(value, 'v', 100000);
    rig_init(&r, 1);
    r.po.snapshot_keep_bytes = 256 << 20;
    rig_open(&r);
    for (int i = 0; i < 20; i++)
        cr_assert_eq(rig_set(&r, "k", value), 0);
    partition_info(partitions_get(r.ps, 0), &info);
    cr_assert_gt(info.log_bytes, 1 << 20);
    partition_set_replica_full(partitions_get(r.ps, 0), true);
    for (int n = 0; n < 10000 && info.log_bytes > 300000; n++) {
        usleep(1000);
        partition_info(partitions_get(r.ps, 0), &info);
    }
    cr_assert_lt(info.log_bytes, 300000);
    rig_close(&r);
    rig_fini(&r);
    mem_free(value);
}

static void note_used(struct rig *r, uint64_t disk, uint64_t *disk_free)
{
    uint64_t used = 0;

    for (uint32_t p = 0; p < r->po.count; p++)
        used += log_bytes(partition_main_log(partitions_get(r->ps, p)));
    __atomic_store_n(disk_free, disk - MIN_OF(used, disk), __ATOMIC_RELAXED);
}

/* A few values, overwritten for long, on a disk that holds much less than all that is written: the log goes without
 * anybody's help, although no partition's has grown by as much as makes a snapshot due elsewhere. */
Test(snapshot, a_small_disk_is_not_filled_by_overwriting, .timeout = 60)
{
    enum { PARTITIONS = 4, DISK = 24 << 20 };
    char *value = mem_calloc(1, 100001);
    uint64_t disk_free = DISK;
    struct rig r;

    memset(value, 'v', 100000);
    rig_init(&r, PARTITIONS);
    r.so.segment_bytes = 64 << 20;
    r.so.disk_free = &disk_free;
    r.so.disk_reserve_bytes = DISK / 4;
    r.po.snapshot_keep_bytes = 256 << 20;
    rig_open(&r);
    for (int i = 0; i < 2000; i++) {
        for (int n = 0; n < 10000 && !log_store_may_grow(r.store); n++) {
            note_used(&r, DISK, &disk_free);
            usleep(1000);
        }
        cr_assert(log_store_may_grow(r.store), "refused for good after %d writes", i);
        cr_assert_eq(rig_set(&r, rig_key_in(&r, (uint32_t)i % PARTITIONS), value), 0);
        note_used(&r, DISK, &disk_free);
    }
    rig_close(&r);
    rig_fini(&r);
    mem_free(value);
}
