/* What a crash at an unlucky moment must not take: each of these was found by the storage simulator
 * (tests/sim/storage). */
#include <criterion/criterion.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "log/private.h"
#include "rig.h"

static const char *const topic = "p-0001/topic/t-0", *const queue = "p-0001/queue/q";

static void appended(struct rig *r, struct log *l, unsigned n)
{
    rig_append(r, l, n, 1000);
}

static void synced(struct rig *r)
{
    cr_assert_eq(log_store_sync(r->s), 0);
}

/* ---- files that are made again --------------------------------------------------------------- */

Test(crash, a_log_made_again_in_its_directory_keeps_its_first_segment)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    appended(&r, l, 10);
    cr_assert_eq(log_seal(l), 0);
    appended(&r, l, 10);
    cr_assert_eq(log_advance_start(l, 15), 0); /* the first segment is to be unlinked behind the next round */
    log_delete(l);
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    appended(&r, l, 10);
    synced(&r);
    log_close(l);
    rig_close(&r);
    cr_assert_eq(access(rig_segment(&r, topic, 0), F_OK), 0);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    cr_assert_eq(rig_check(l, 0, 10), 10);
    log_close(l);
    rig_fini(&r);
}

Test(crash, a_segment_that_begins_where_a_dropped_one_did_stays)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    appended(&r, l, 10);
    cr_assert_eq(log_seal(l), 0);
    appended(&r, l, 10);
    cr_assert_eq(log_seal(l), 0);
    appended(&r, l, 10);
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_truncate(l, 5), 0);
    appended(&r, l, 5);
    cr_assert_eq(log_seal(l), 0);
    appended(&r, l, 10);
    synced(&r);
    log_close(l);
    rig_close(&r);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(rig_check(l, 0, 20), 20);
    log_close(l);
    rig_fini(&r);
}

/* ---- what no round told the ledger before the process died ----------------------------------- */

static void made_again(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    appended(r, l, 10);
    synced(r);
    log_delete(l);
    appended(r, rig_log(r, LOG_TOPIC, topic, 2), 20);
}

Test(crash, a_log_made_again_before_a_kill_has_what_was_appended)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, made_again);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    cr_assert_eq(log_end(l), 20);
    cr_assert_eq(rig_check(l, 0, 20), 20);
    log_close(l);
    rig_fini(&r);
}

static void begun_late(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    cr_assert_eq(log_restart_at(l, 100), 0);
    appended(r, l, 10);
    synced(r);
}

Test(crash, a_log_that_began_at_a_later_offset_does_so_after_a_kill)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, begun_late);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_start(l), 100);
    cr_assert_eq(rig_check(l, 100, 110), 10);
    log_close(l);
    rig_fini(&r);
}

static void begun_late_and_killed(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    cr_assert_eq(log_restart_at(l, 100), 0);
    appended(r, l, 10);
}

static void found_and_synced(struct rig *r)
{
    cr_assert_eq(log_end(rig_log(r, LOG_TOPIC, topic, 1)), 110);
    synced(r);
}

Test(crash, a_log_found_without_the_ledger_keeps_its_start)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, begun_late_and_killed);
    rig_crash(&r, found_and_synced);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 100, 110), 10);
    log_close(l);
    rig_fini(&r);
}

/* ---- a kill behind a power cut --------------------------------------------------------------- */

static const uint8_t boots[3][16] = {{1}, {2}, {3}};

static void synced_once(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    appended(r, l, 10);
    synced(r);
    appended(r, l, 5);
    appended(r, rig_log(r, LOG_QUEUE, queue, 2), 5);
}

static void appended_again(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    cr_assert_eq(log_end(l), 10, "cut at its mark");
    appended(r, l, 20);
    l = rig_log(r, LOG_QUEUE, queue, 2);
    cr_assert_eq(log_end(l), 0);
    appended(r, l, 7);
}

Test(crash, what_was_appended_after_a_power_cut_survives_a_kill)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, synced_once);
    r.opt.boot_id = boots[1];
    rig_crash(&r, appended_again);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_end(l), 30);
    cr_assert_eq(rig_check(l, 0, 30), 30);
    log_close(l);
    l = rig_log(&r, LOG_QUEUE, queue, 2);
    cr_assert_eq(log_end(l), 7);
    log_close(l);
    rig_fini(&r);
}

/* Its followers fit their checkpoints to what is left, however late they look. */
Test(crash, a_log_that_a_power_cut_shortened_is_known_as_such_behind_later_rounds)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, synced_once);
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert(log_was_cut(l));
    cr_assert_eq(log_recover(l), 0);
    appended(&r, l, 1);
    synced(&r);
    cr_assert(log_was_cut(l));
    log_close(l);
    rig_close(&r);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_not(log_was_cut(l));
    log_close(l);
    rig_fini(&r);
}

static void never_synced(struct rig *r)
{
    appended(r, rig_log(r, LOG_TOPIC, topic, 1), 10);
}

static void not_looked_at(struct rig *r)
{
    (void)r;
}

Test(crash, what_no_round_covered_before_a_power_cut_does_not_come_back_with_a_later_start)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, never_synced);
    r.opt.boot_id = boots[1];
    rig_crash(&r, not_looked_at);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_end(l), 0);
    log_close(l);
    rig_fini(&r);
}

static void start_moved_into_the_tail(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1), *other = rig_log(r, LOG_QUEUE, queue, 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    appended(r, l, 10);
    cr_assert_eq(log_advance_start(l, 15), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void grown_from_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    cr_assert_eq(log_end(l), 10, "cut at its mark");
    appended(r, l, 10);
    synced(r);
}

Test(crash, a_start_that_lay_in_what_a_power_cut_took_hides_nothing_new)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, start_moved_into_the_tail);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_from_the_mark);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_start(l), 10);
    cr_assert_eq(rig_check(l, 10, 20), 10);
    log_close(l);
    rig_fini(&r);
}

/* [10, 20) is listed above the mark: with the frame of another log's truncation. */
static void listed_above_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(log_seal(l), 0);
        appended(r, l, 10);
    }
    cr_assert_eq(log_drop_segment(l, 20), 0);
    cr_assert_eq(log_truncate(other, 5), 0);
}

static void grown_in_its_place(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_end(l), 10, "cut at its mark");
    rig_append(r, l, 15, 10);
    synced(r);
}

Test(crash, a_segment_that_a_power_cut_took_is_not_vouched_for_by_later_marks)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, listed_above_the_mark);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_in_its_place);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 0, 25), 25);
    log_close(l);
    rig_fini(&r);
}

static void begun_late_once(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1), *other = rig_log(r, LOG_QUEUE, queue, 2);

    appended(r, other, 10);
    cr_assert_eq(log_restart_at(l, 100), 0);
    appended(r, l, 10);
    cr_assert_eq(log_restart_at(other, 50), 0); /* writes what waits for the ledger, too */
}

static void begun_later_again(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    cr_assert_eq(log_restart_at(l, 400), 0);
    appended(r, l, 10);
}

static void begun_later_behind_a_round(struct rig *r)
{
    cr_assert_eq(log_recover(rig_log(r, LOG_TOPIC, topic, 1)), 0);
    synced(r);
    begun_later_again(r);
}

Test(crash, a_log_that_begins_again_behind_a_power_cut_survives_a_kill)
{
    for (int round = 0; round < 2; round++) {
        struct rig r;
        struct log *l;

        rig_init(&r);
        rig_close(&r);
        r.opt.boot_id = boots[0];
        rig_crash(&r, begun_late_once);
        r.opt.boot_id = boots[1];
        rig_crash(&r, round ? begun_later_behind_a_round : begun_later_again);
        rig_open(&r);
        l = rig_log(&r, LOG_TOPIC, topic, 1);
        cr_assert_eq(log_recover(l), 0);
        cr_assert_eq(log_end(l), 410);
        cr_assert_eq(rig_check(l, 400, 410), 10);
        log_close(l);
        rig_fini(&r);
    }
}

static void deleted_and_made(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    appended(r, l, 10);
    synced(r);
    log_delete(l);
    appended(r, rig_log(r, LOG_TOPIC, topic, 2), 20);
}

Test(crash, what_a_power_cut_took_does_not_come_back_behind_a_start_that_did_not_open_it)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, deleted_and_made);
    r.opt.boot_id = boots[1];
    rig_open(&r);
    rig_close(&r);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    cr_assert_eq(log_end(l), 0);
    appended(&r, l, 10);
    cr_assert_eq(rig_check(l, 0, 10), 10);
    log_close(l);
    rig_fini(&r);
}

/* The files of the second are as long as those that the ledger speaks of. */
Test(crash, remains_without_an_identity_are_no_damage_when_a_kill_followed_the_power_cut)
{
    char path[160];
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, deleted_and_made);
    snprintf(path, sizeof(path), "%s/%s/identity", r.dir, topic);
    cr_assert_eq(truncate(path, 0), 0);
    r.opt.boot_id = boots[1];
    rig_crash(&r, not_looked_at);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 2);
    cr_assert_eq(log_end(l), 0);
    appended(&r, l, 10);
    cr_assert_eq(rig_check(l, 0, 10), 10);
    log_close(l);
    rig_fini(&r);
}

/* No kill does that: the file was written before the first batch. */
Test(crash, a_log_whose_identity_was_damaged_keeps_its_files)
{
    char path[160];
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, never_synced);
    snprintf(path, sizeof(path), "%s/%s/identity", r.dir, topic);
    rig_flip(path, 51);
    rig_open(&r);
    cr_assert_eq(log_open(r.s, &(struct log_options){.kind = LOG_TOPIC, .dir = topic, .log_id = 1}, &l),
                 ERR_CORRUPT);
    cr_assert_gt(rig_size(rig_segment(&r, topic, 0)), 0);
    log_close(l);
    rig_fini(&r);
}

/* A copy that is called damaged may be thrown away. A directory in the file's place fails each read. */
Test(crash, an_identity_that_cannot_be_read_is_no_damage)
{
    char path[160], aside[170];
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, never_synced);
    snprintf(path, sizeof(path), "%s/%s/identity", r.dir, topic);
    snprintf(aside, sizeof(aside), "%s.aside", path);
    cr_assert(rename(path, aside) == 0 && mkdir(path, 0750) == 0);
    rig_open(&r);
    cr_assert_eq(log_open(r.s, &(struct log_options){.kind = LOG_TOPIC, .dir = topic, .log_id = 1}, &l),
                 ERR_IO);
    log_close(l);
    rig_close(&r);
    cr_assert(rmdir(path) == 0 && rename(aside, path) == 0);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(rig_check(l, 0, 10), 10);
    log_close(l);
    rig_fini(&r);
}

Test(crash, no_log_is_made_on_top_of_what_another_one_left)
{
    struct log_options next = {.kind = LOG_TOPIC, .dir = topic, .log_id = 2};
    char trash[160];
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, never_synced);
    rig_open(&r);
    snprintf(trash, sizeof(trash), "%s/trash", r.dir);
    (void)rmdir(trash);
    cr_assert_eq(symlink("/dev/null", trash), 0);
    cr_assert_eq(log_open(r.s, &next, &l), ERR_IO);
    log_close(l);
    cr_assert_eq(unlink(trash), 0);
    cr_assert_eq(log_open(r.s, &next, &l), 0);
    cr_assert_eq(log_end(l), 0);
    log_close(l);
    rig_fini(&r);
}

/* ---- holes ----------------------------------------------------------------------------------- */

/* As a leader sends it: one batch at `base`. */
static void sent(struct log *l, int64_t base)
{
    struct batch_builder b = {0};
    struct slice bytes;
    int64_t end;

    batch_begin(&b, 1000 + base);
    batch_add(&b, 1000 + base, slice_str("k"), slice_str("v"));
    bytes = batch_finish(&b);
    batch_assign((uint8_t *)bytes.data, base, 1);
    cr_assert_eq(log_append_replica(l, bytes.data, bytes.len, &end), 0);
    cr_assert_eq(end, base + 1);
    batch_builder_fini(&b);
}

static unsigned batches(struct log *l, int64_t from)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    unsigned n = 0;

    log_cursor_init(&c, l, from, 100000);
    while (log_cursor_next(&c, &h, &batch) == 1)
        n++;
    log_cursor_fini(&c);
    return n;
}

static struct log *after_kill(struct rig *r, void (*work)(struct rig *r))
{
    struct log *l;

    rig_init(r);
    rig_close(r);
    rig_crash(r, work);
    rig_open(r);
    l = rig_log(r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    return l;
}

static void dropped_behind_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    for (unsigned i = 0; i < 2; i++) {
        cr_assert_eq(log_seal(l), 0);
        appended(r, l, 10);
    }
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void grown_in_the_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_end(l), 10, "cut at its mark");
    cr_assert_eq(log_seal(l), 0);
    appended(r, l, 5);
    synced(r);
}

Test(crash, a_hole_that_a_power_cut_took_does_not_swallow_what_grows_in_its_place)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, dropped_behind_the_mark);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_in_the_hole);
    r.opt.boot_id = boots[2];
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 0, 15), 15);
    log_close(l);
    rig_fini(&r);
}

static void sealed_above_the_mark_before_a_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    for (unsigned i = 0; i < 2; i++) {
        appended(r, l, 5);
        cr_assert_eq(log_seal(l), 0);
    }
    appended(r, l, 5);
    cr_assert_eq(log_drop_segment(l, 15), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void grown_beyond_its_seal(struct rig *r)
{
    appended(r, rig_log(r, LOG_QUEUE, queue, 1), 20);
    synced(r);
}

Test(crash, a_segment_that_a_power_cut_shortened_is_not_sealed_any_more)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, sealed_above_the_mark_before_a_hole);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_beyond_its_seal);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 0, 30), 30);
    log_close(l);
    rig_fini(&r);
}

static void begun_anew_and_start_moved(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    cr_assert_eq(log_restart_at(l, 100), 0);
    appended(r, l, 5);
    cr_assert_eq(log_advance_start(l, 3 + log_start(l)), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void grown_again(struct rig *r)
{
    appended(r, rig_log(r, LOG_QUEUE, queue, 1), 5);
}

Test(crash, a_start_that_outlived_a_power_cut_does_not_hide_the_next_records_from_a_kill)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, begun_anew_and_start_moved);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_again);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l) - log_start(l), 5);
    cr_assert_eq(rig_check(l, 100, 105), 5);
    log_close(l);
    rig_fini(&r);
}

static void begun_anew_and_first_dropped(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    synced(r);
    cr_assert_eq(log_restart_at(l, 100), 0);
    appended(r, l, 5);
    cr_assert_eq(log_seal(l), 0);
    appended(r, l, 5);
    cr_assert_eq(log_drop_segment(l, 100), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void second_dropped_and_third_listed(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    for (unsigned i = 0; i < 3; i++) {
        cr_assert_eq(log_seal(l), 0);
        appended(r, l, 5);
        if (i == 0)
            cr_assert_eq(log_drop_segment(l, 105), 0);
    }
    cr_assert_eq(log_drop_segment(l, 115), 0); /* lists the one before it, which is the first now */
    cr_assert_eq(log_truncate(other, 0), 0);
}

Test(crash, a_log_that_began_anew_is_found_at_its_start_when_its_first_segment_is_gone)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, begun_anew_and_first_dropped);
    rig_crash(&r, second_dropped_and_third_listed);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 125);
    cr_assert_eq(rig_check(l, 110, 115), 5);
    log_close(l);
    rig_fini(&r);
}

static void dropped_around_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, l, 10);
    appended(r, other, 10);
    cr_assert_eq(log_seal(l), 0);
    appended(r, l, 10);
    synced(r);
    appended(r, l, 5);
    cr_assert_eq(log_seal(l), 0);
    appended(r, l, 5);
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

static void grown_behind_the_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 20, "cut at its mark");
    appended(r, l, 5);
    cr_assert_eq(log_seal(l), 0);
    appended(r, l, 5);
    synced(r);
}

Test(crash, a_power_cut_behind_a_hole_that_holds_the_mark_leaves_the_log_sound)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, dropped_around_the_mark);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_behind_the_hole);
    r.opt.boot_id = boots[2];
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 30);
    cr_assert_eq(batches(l, 0), 20);
    log_close(l);
    rig_fini(&r);
}

static void start_in_a_hole_up_to_the_mark(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1), *other = rig_log(r, LOG_QUEUE, "p-0001/queue/other", 2);

    appended(r, other, 10);
    for (unsigned i = 0; i < 3; i++) {
        appended(r, l, 10);
        if (i == 1)
            synced(r);
        cr_assert_eq(log_seal(l), 0);
    }
    cr_assert_eq(log_drop_segment(l, 10), 0);
    cr_assert_eq(log_advance_start(l, 15), 0);
    cr_assert_eq(log_truncate(other, 5), 0); /* writes what waits for the ledger, too */
}

Test(crash, a_start_in_a_hole_needs_no_file_that_a_power_cut_took)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, start_in_a_hole_up_to_the_mark);
    cr_assert_eq(unlink(rig_segment(&r, queue, 20)), 0);
    r.opt.boot_id = boots[1];
    rig_crash(&r, grown_behind_the_hole);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(rig_check(l, 20, 30), 10);
    log_close(l);
    rig_fini(&r);
}

static void taken_behind_holes(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    sent(l, 0);
    synced(r);
    sent(l, 10);
    sent(l, 11);
    sent(l, 20);
}

Test(crash, what_a_replica_took_behind_a_hole_survives_a_kill)
{
    struct rig r;
    struct log *l = after_kill(&r, taken_behind_holes);

    cr_assert_eq(log_end(l), 21);
    cr_assert_eq(batches(l, 0), 4);
    synced(&r);
    log_close(l);
    rig_close(&r);
    rig_crash(&r, synced);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0, "the ledger knows of the holes by now");
    cr_assert_eq(batches(l, 0), 4);
    log_close(l);
    rig_fini(&r);
}

static void gone_on_behind_an_empty_segment(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    appended(r, l, 10);
    cr_assert_eq(log_seal(l), 0);
    sent(l, 20);
}

static void cut_in_front_of_it(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_end(l), 21);
    synced(r);
    cr_assert_eq(log_truncate(l, 5), 0);
    appended(r, l, 1);
}

/* The empty segment in front of the hole has done its duty when the ledger has heard of that. */
Test(crash, a_torn_tail_is_no_damage_where_a_hole_was_cut_off)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, gone_on_behind_an_empty_segment);
    rig_crash(&r, cut_in_front_of_it);
    cr_assert_eq(truncate(rig_segment(&r, queue, 0), (off_t)rig_size(rig_segment(&r, queue, 0)) - 1), 0);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 5);
    log_close(l);
    rig_fini(&r);
}

static void begun_behind_a_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    synced(r);
    cr_assert_eq(log_restart_at(l, 100), 0);
    sent(l, 150);
}

static void found_behind_a_hole(struct rig *r)
{
    cr_assert_eq(log_end(rig_log(r, LOG_QUEUE, queue, 1)), 151);
}

Test(crash, a_log_that_began_again_and_went_on_behind_a_hole_survives_kills)
{
    struct rig r;
    struct log *l = after_kill(&r, begun_behind_a_hole);

    log_close(l);
    rig_close(&r);
    rig_crash(&r, begun_behind_a_hole);
    for (unsigned kills = 0; kills < 2; kills++)
        rig_crash(&r, found_behind_a_hole);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_end(l), 151);
    cr_assert_eq(batches(l, log_start(l)), 1);
    log_close(l);
    rig_fini(&r);
}

static void started_in_the_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    cr_assert_eq(log_advance_start(l, 15), 0);
    synced(r);
}

static void empty_file_before_the_start(const uint8_t *next_boot)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, gone_on_behind_an_empty_segment);
    rig_crash(&r, started_in_the_hole);
    fclose(fopen(rig_segment(&r, queue, 10), "a")); /* its unlink was still due */
    r.opt.boot_id = next_boot;
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, queue, 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 21);
    cr_assert_eq(batches(l, log_start(l)), 1);
    log_close(l);
    rig_fini(&r);
}

Test(crash, an_empty_file_in_front_of_a_hole_is_no_damage_when_the_start_has_moved_into_that)
{
    empty_file_before_the_start(boots[0]);
    empty_file_before_the_start(boots[1]);
}

static void dropped_in_front_of_a_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    sent(l, 0);
    sent(l, 10);
    synced(r);
    cr_assert_eq(log_advance_start(l, 5), 0);
    synced(r);
}

Test(crash, two_holes_in_a_row_are_one)
{
    struct rig r;
    struct log *l = after_kill(&r, dropped_in_front_of_a_hole);

    cr_assert_eq(log_start(l), 10);
    cr_assert_eq(batches(l, 10), 1);
    log_close(l);
    rig_fini(&r);
}

static void cut_down_to_a_hole(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, queue, 1);

    sent(l, 0);
    sent(l, 10);
    sent(l, 11);
    cr_assert_eq(log_seal(l), 0);
    synced(r);
    cr_assert_eq(log_advance_start(l, 5), 0);
    synced(r);
    cr_assert_eq(log_truncate(l, 10), 0);
}

Test(crash, a_cut_leaves_the_hole_in_front_of_it)
{
    struct rig r;
    struct log *l = after_kill(&r, cut_down_to_a_hole);

    cr_assert_eq(log_end(l), 10);
    sent(l, 10);
    cr_assert_eq(batches(l, 10), 1);
    log_close(l);
    rig_fini(&r);
}

static void cut_below_its_start(struct rig *r)
{
    struct log *l = rig_log(r, LOG_TOPIC, topic, 1);

    appended(r, l, 10);
    synced(r);
    appended(r, l, 10);
    cr_assert_eq(log_advance_start(l, 15), 0);
    cr_assert_eq(log_truncate(l, 12), 0);
    appended(r, l, 10);
    synced(r);
}

Test(crash, a_log_cut_below_its_start_begins_there)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, cut_below_its_start);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_start(l), 12);
    cr_assert_eq(rig_check(l, 12, 22), 10);
    log_close(l);
    rig_fini(&r);
}

static void appended_and_synced(struct rig *r)
{
    appended(r, rig_log(r, LOG_TOPIC, topic, 1), 10);
    synced(r);
}

Test(crash, a_segment_behind_the_end_that_cannot_be_removed_stops_the_log)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    r.opt.boot_id = boots[0];
    rig_crash(&r, appended_and_synced);
    cr_assert_eq(mkdir(rig_segment(&r, topic, 20), 0700), 0); /* neither unlinked nor emptied */
    r.opt.boot_id = boots[1];
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, topic, 1);
    cr_assert_eq(log_recover(l), ERR_IO);
    log_close(l);
    rig_fini(&r);
}

/* ---- damage that no CRC covers --------------------------------------------------------------- */

Test(crash, a_batch_whose_offset_changed_on_disk_is_damage_and_not_another_one)
{
    /* the first, which then looks like the 17th; one in the midst; the last; and one that no other follows */
    static const struct {
        unsigned at, of;
    } rows[] = {{0, 40}, {5, 40}, {39, 40}, {0, 1}};

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct rig r;
        struct log *l;
        struct log_cursor c;
        struct log_span span;
        struct batch_header h;
        struct slice batch;
        int rc;

        rig_init(&r);
        l = rig_log(&r, LOG_TOPIC, topic, 1);
        appended(&r, l, (int)rows[i].of);
        log_close(l);
        rig_close(&r);
        rig_flip(rig_segment(&r, topic, 0),
                 rows[i].at * (rig_size(rig_segment(&r, topic, 0)) / rows[i].of) + 7);
        rig_open(&r);
        l = rig_log(&r, LOG_TOPIC, topic, 1);
        log_cursor_init(&c, l, 0, 100000);
        for (int64_t next = 0; (rc = log_cursor_next(&c, &h, &batch)) == 1; next++)
            cr_assert_eq(h.base_offset, next);
        cr_assert_eq(rc, ERR_CORRUPT);
        log_cursor_fini(&c);
        log_close(l);
        rig_close(&r);
        rig_open(&r);
        l = rig_log(&r, LOG_TOPIC, topic, 1);
        cr_assert_eq(log_read(l, rows[i].at, rows[i].of, 100000, false, &span), ERR_CORRUPT);
        log_close(l);
        rig_fini(&r);
    }
}

/* ---- runs of batches ------------------------------------------------------------------------- */

/* The process dies in the midst of copying: the second batch runs into a page that is not there. */
Test(crash, a_run_that_is_torn_has_no_hole_in_front_of_sound_batches)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    uint8_t *map = mmap(NULL, 4 * page, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    uint8_t *to, *from;
    struct batch_builder b = {0};
    struct buf run = {0};
    size_t first = 0;
    int status;
    pid_t child;

    cr_assert_neq(map, MAP_FAILED);
    for (int i = 0; i < 2; i++) {
        static const uint8_t value[600] = {1};

        batch_begin(&b, 1000);
        batch_add(&b, 1000, slice_str("k"), slice_of(value, sizeof(value)));
        buf_put_slice(&run, batch_finish(&b));
        first = i == 0 ? run.len : first;
    }
    to = map + page - first - 100;
    from = to + 2 * page; /* at the same place in its page: then some memcpy begin at the end */
    memcpy(from, run.data, run.len);
    child = fork();
    if (child == 0) {
        signal(SIGSEGV, SIG_DFL);
        if (mprotect(map + page, page, PROT_NONE) == 0)
            log_copy_run(to, from, run.len);
        _exit(0);
    }
    cr_assert_eq(waitpid(child, &status, 0), child);
    cr_assert_neq(status, 0, "it was to die");
    cr_assert_arr_eq(to, run.data, first);
    munmap(map, 4 * page);
    buf_fini(&run);
    batch_builder_fini(&b);
}
