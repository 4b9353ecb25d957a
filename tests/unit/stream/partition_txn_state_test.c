/* Transactions in a topic partition: what is stable, what was aborted, and what is left of both
 * after a restart, a cut or retention. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/hash.h"
#include "fake_workers.h"
#include "log/topic_compaction.h"
#include "rig.h"
#include "stream/stream.h"

static struct rig r;
static struct stream_table *t;
static struct stream *s;
static int32_t sequences[10];
static int64_t decided[10];
static unsigned commits;

static struct stream *open_index(uint32_t index)
{
    struct stream_place place = {.topic_id = 7, .topic = slice_str("t"), .index = index};
    struct stream *st;

    cr_assert_eq(stream_open(t, &place, &st), 0);
    return st;
}

static void open_table(void)
{
    t = stream_table_new(&(struct stream_table_options){r.s, fake_workers(), r.dir});
    s = open_index(0);
}

static void close_table(void)
{
    stream_unref(s);
    stream_table_free(t);
}

static void begin(void)
{
    uint8_t zero[16] = {0};

    hash_seed(zero);
    rig_init(&r);
    open_table();
}

static void end(void)
{
    close_table();
    rig_fini(&r);
}

TestSuite(transactions, .init = begin, .fini = end);

static struct batch_header build(int64_t producer, int16_t epoch, int32_t sequence, uint16_t attributes)
{
    struct batch_header h;
    struct slice b;

    batch_begin(&r.b, 1000);
    r.b.attributes = attributes;
    batch_set_producer(&r.b, producer, epoch, sequence);
    batch_add(&r.b, 1000, SLICE_NONE, slice_str("value"));
    b = batch_finish(&r.b);
    cr_assert_eq(batch_header_read(b.data, b.len, &h), 0);
    return h;
}

static int append(struct batch_header h, int64_t voucher)
{
    struct stream_appended a;

    return stream_append_vouched(s, r.b.bytes.data, &h, voucher, 1000, NULL, &a);
}

static void write_in(int64_t producer)
{
    cr_assert_eq(
        append(build(producer, 0, sequences[producer]++, BATCH_ATTR_TRANSACTIONAL), decided[producer]), 0);
}

static int mark(struct stream_marker m)
{
    return stream_end_txn(s, &m, 1000, NULL);
}

static void finish(int64_t producer, bool commit)
{
    cr_assert_eq(mark((struct stream_marker){producer, 0, commit, false, 1, ++decided[producer]}), 0);
}

static void print(const struct stream_txn *txn, void *arg)
{
    char *text = arg;

    snprintf(text + strlen(text), 30, "%d@%d ", (int)txn->producer_id, (int)txn->first);
}

static const char *aborted(struct stream *st, int64_t from, int64_t to)
{
    static char text[300];

    text[0] = '\0';
    stream_each_aborted(st, from, to, print, text);
    return text;
}

/* 0: 1 begins, 1: 2 begins, 2: 2 aborts, 3: 3 begins, 4: 3 commits, 5: 1 aborts, 6: 4 begins. */
static void history(void)
{
    write_in(1);
    write_in(2);
    finish(2, false);
    write_in(3);
    finish(3, true);
    cr_assert_eq(stream_last_stable(s), 0);
    finish(1, false);
    cr_assert_eq(stream_last_stable(s), 6);
    write_in(4);
}

static void check_history(struct stream *st)
{
    cr_assert_eq(stream_last_stable(st), 6);
    cr_assert_str_eq(aborted(st, 0, 6), "2@1 1@0 ");
    cr_assert_str_eq(aborted(st, 0, 1), "1@0 ");
    cr_assert_str_eq(aborted(st, 3, 6), "1@0 ");
    cr_assert_str_eq(aborted(st, 6, 6), "");
}

Test(transactions, come_back_from_the_snapshot_and_from_the_log_alone)
{
    char path[400];

    history();
    check_history(s);
    for (int round = 0; round < 2; round++) {
        close_table();
        snprintf(path, sizeof(path), "%s/p-0000/topic/t-0/producers", r.dir);
        cr_assert_gt(rig_size(path), 0);
        if (round == 1)
            cr_assert_eq(file_remove(path), 0);
        open_table();
        check_history(s);
        cr_assert_eq(append(build(3, 0, 1, BATCH_ATTR_TRANSACTIONAL), 0), ERR_UNKNOWN_PRODUCER);
    }
    stream_tend_producers(s, 1000, 10);
    stream_tend_producers(s, 5000, 10);
    cr_assert_eq(stream_producer_count(s), 1, "an open transaction keeps its producer");
    finish(4, true);
    cr_assert_eq(stream_last_stable(s), 8);
}

Test(transactions, a_snapshot_from_before_compaction_leaves_none_open)
{
    struct log_clean_rules rules = {.max_lag_ms = INT64_MAX, .segment_ms = 1, .segment_bytes = 1u << 20};
    struct log_clean_result done;
    struct buf old = {0};
    char path[400];

    snprintf(path, sizeof(path), "%s/p-0000/topic/t-0/producers", r.dir);
    write_in(1);
    close_table();
    cr_assert_eq(file_read(path, 4096, &old), 0);
    open_table();
    finish(1, false);
    cr_assert_eq(append(build(2, 0, 0, 0), 0), 0);
    for (rules.now_ms = 1000; log_purges(stream_log(s)) == 0; rules.now_ms++) {
        cr_assert_eq(log_clean(stream_log(s), &rules, &done), 0);
        usleep(1000);
    }
    stream_tend_producers(s, 1000, 10);
    cr_assert_str_eq(aborted(s, 0, 2), "");
    close_table();
    cr_assert_eq(file_replace(path, old.data, old.len), 0);
    open_table();
    cr_assert_eq(stream_last_stable(s), 3);
    buf_fini(&old);
}

Test(transactions, one_begins_only_with_a_voucher_that_no_marker_has_overtaken)
{
    struct batch_header h = build(1, 0, 5, BATCH_ATTR_TRANSACTIONAL);

    cr_assert(stream_needs_voucher(s, &h, 1000));
    cr_assert_eq(append(h, STREAM_NO_VOUCHER), ERR_UNKNOWN_PRODUCER);
    cr_assert_eq(append(build(1, 0, 6, BATCH_ATTR_TRANSACTIONAL), 0), ERR_OUT_OF_ORDER);
    cr_assert_eq(append(build(1, 0, 5, BATCH_ATTR_TRANSACTIONAL), 0), 0);
    h = build(1, 0, 6, BATCH_ATTR_TRANSACTIONAL);
    cr_assert_not(stream_needs_voucher(s, &h, 1000));
    cr_assert_eq(append(build(1, 0, 6, 0), 0), ERR_MISMATCH);
    finish(1, false);
    cr_assert_eq(append(build(1, 0, 6, BATCH_ATTR_TRANSACTIONAL), 0), ERR_UNKNOWN_PRODUCER);
    cr_assert_eq(stream_last_stable(s), 2);
}

Test(transactions, a_late_marker_does_not_end_the_next_one_and_old_epochs_are_fenced)
{
    write_in(1);
    finish(1, true);
    write_in(1);
    cr_assert_eq(mark((struct stream_marker){1, 0, true, false, 1, 1}), 0);
    cr_assert_eq(mark((struct stream_marker){1, 0, true, false, 0, 2}), ERR_LOCKED);
    cr_assert_eq(stream_last_stable(s), 2);
    cr_assert_eq(mark((struct stream_marker){1, 1, false, false, 2, 2}), 0);
    cr_assert_eq(mark((struct stream_marker){1, 0, true, false, 2, 3}), ERR_FENCED);
    cr_assert_eq(append(build(1, 0, 2, BATCH_ATTR_TRANSACTIONAL), 2), ERR_FENCED);
    cr_assert_eq(append(build(1, 1, 2, BATCH_ATTR_TRANSACTIONAL), 2), ERR_OUT_OF_ORDER);
    cr_assert_eq(append(build(1, 1, 0, BATCH_ATTR_TRANSACTIONAL), 2), 0);
}

Test(transactions, one_is_stable_when_its_marker_is_below_the_high_watermark)
{
    log_set_replicated(stream_log(s), true, 0);
    write_in(1);
    finish(1, true);
    log_set_hw(stream_log(s), 1);
    cr_assert_eq(stream_last_stable(s), 0);
    log_set_hw(stream_log(s), 2);
    cr_assert_eq(stream_last_stable(s), 2);
}

Test(transactions, the_index_follows_the_start)
{
    int64_t start;

    history();
    cr_assert_eq(stream_delete_records(s, 3, &start), 0);
    stream_tend_producers(s, 1000, 10);
    cr_assert_str_eq(aborted(s, 0, 6), "1@0 ");
    cr_assert_eq(stream_delete_records(s, 7, &start), 0);
    cr_assert_eq(stream_last_stable(s), 7);
}

static void copy(struct stream *to, int64_t end)
{
    struct log *l = stream_log(to);
    struct log_span span;
    struct buf bytes = {0};
    int64_t got;

    cr_assert_eq(log_read(stream_log(s), log_end(l), end, 1 << 20, false, &span), 0);
    cr_assert_eq(log_span_copy(&span, &bytes), 0);
    log_span_release(&span);
    cr_assert_eq(log_append_replica(l, bytes.data, bytes.len, &got), 0);
    cr_assert_eq(got, end);
    buf_fini(&bytes);
}

Test(transactions, a_follower_shows_nothing_that_it_has_not_read_and_forgets_what_is_cut)
{
    struct stream *follower = open_index(1);
    struct log *l = stream_log(follower);

    log_set_replicated(l, true, 0);
    history();
    finish(4, false);
    copy(follower, 8);
    log_set_hw(l, 7);
    cr_assert_eq(stream_last_stable(follower), 0);
    cr_assert(stream_claim_catch_up(follower));
    stream_catch_up(follower);
    cr_assert_not(stream_claim_catch_up(follower));
    check_history(follower);

    cr_assert_eq(log_truncate(l, 7), 0); /* the marker */
    log_set_epoch(l, 1);
    rig_append(&r, l, 3, 10);
    log_set_hw(l, log_end(l));
    cr_assert_eq(stream_last_stable(follower), 6);
    cr_assert(stream_claim_catch_up(follower));
    stream_catch_up(follower);
    check_history(follower);
    stream_unref(follower);
}

Test(transactions, one_whose_marker_went_unread_does_not_hang)
{
    struct log *l;

    write_in(1);
    close_table(); /* the snapshot has it open */
    l = rig_log(&r, LOG_TOPIC, "p-0000/topic/t-0", 7 << 20);
    rig_append(&r, l, 5, 10);
    cr_assert_eq(log_advance_start(l, 3), 0);
    open_table();
    cr_assert_eq(stream_last_stable(s), log_end(l));
    sequences[1] = 4; /* its batches in between went, too */
    write_in(1);
    log_close(l);
}

Test(transactions, a_producer_of_which_only_a_marker_is_left_goes_on_with_its_sequence)
{
    finish(1, true);
    close_table();
    open_table();
    sequences[1] = 57;
    write_in(1);
    cr_assert_eq(append(build(1, 0, 60, BATCH_ATTR_TRANSACTIONAL), 1), ERR_OUT_OF_ORDER);
}

Test(transactions, the_first_batch_and_the_coordinator_are_known_after_a_restart)
{
    char path[400];

    snprintf(path, sizeof(path), "%s/p-0000/topic/t-0/producers", r.dir);
    write_in(1);
    write_in(1);
    finish(1, false);
    for (int round = 0; round < 2; round++) {
        close_table();
        if (round == 1)
            cr_assert_eq(file_remove(path), 0);
        open_table();
        cr_assert_eq(stream_last_stable(s), 3);
        cr_assert_str_eq(aborted(s, 2, 3), "1@0 ", "for who has read its records and not yet its marker");
        cr_assert_eq(mark((struct stream_marker){1, 0, true, false, 0, 2}), ERR_LOCKED);
    }
}

Test(transactions, a_first_batch_that_the_disk_refused_opens_none)
{
    close_table();
    rig_close(&r);
    r.opt.failpoint = "append:1:enospc";
    rig_open(&r);
    open_table();
    cr_assert_eq(append(build(1, 0, 0, BATCH_ATTR_TRANSACTIONAL), 0), ERR_NOSPACE);
    while (!log_store_may_grow(r.s))
        usleep(1000);
    write_in(2);
    finish(2, true);
    cr_assert_eq(stream_last_stable(s), 2);
}

Test(transactions, an_abort_by_hand_lets_no_late_marker_in)
{
    write_in(1);
    finish(1, true);
    write_in(1);
    cr_assert_eq(mark((struct stream_marker){.producer_id = 1, .by_hand = true, .coordinator_epoch = 1}), 0);
    write_in(1);
    cr_assert_eq(mark((struct stream_marker){1, 0, true, false, 1, 1}), 0);
    cr_assert_eq(stream_last_stable(s), 4);
}

Test(transactions, a_later_epoch_needs_a_voucher_of_its_own)
{
    write_in(1);
    cr_assert_eq(append(build(1, 1, 0, BATCH_ATTR_TRANSACTIONAL), STREAM_NO_VOUCHER), ERR_UNKNOWN_PRODUCER);
}

static void count_commit(struct log_commit *c, int err)
{
    (void)c;
    cr_assert_eq(err, 0);
    commits++;
}

Test(transactions, until_a_marker_is_committed_its_writer_waits_and_readers_do)
{
    struct log_commit c;

    log_set_replicated(stream_log(s), true, 0);
    write_in(1);
    log_set_hw(stream_log(s), 1);
    log_commit_init(&c, fake_worker(), count_commit);
    cr_assert_eq(stream_end_txn(s, &(struct stream_marker){1, 0, true, false, 1, 1}, 1000, &c), 0);
    cr_assert_not(log_commit_arm(&c));
    cr_assert_eq(stream_last_stable(s), 0);
    stream_tend_producers(s, 1000, 10);
    cr_assert_eq(stream_last_stable(s), 0);
    log_set_hw(stream_log(s), 2);
    fake_deliver();
    cr_assert_eq(commits, 1);
}
