/* What a topic's log remembers of outboxes whose batches its start has passed. */
#include <criterion/criterion.h>

#include "log/delete_replica.h"
#include "log/trimmed_outbox_dedup.h"
#include "rig.h"

#define DIR "p-0000/topic/t-0"

static struct rig rig;
static struct log *l;

static void begin(void)
{
    rig_init(&rig);
    l = rig_log(&rig, LOG_TOPIC, DIR, 1);
    rig_append(&rig, l, 10, 10);
    cr_assert_eq(log_store_sync(rig.s), 0);
}

static void end(void)
{
    log_close(l);
    rig_fini(&rig);
}

TestSuite(senders, .init = begin, .fini = end);

static void note(struct log *in, int64_t position, int64_t behind)
{
    log_senders_set(in, &(struct log_sender){.id = 3, .position = position, .end = behind});
}

/* -1: the sender is not known. */
static int64_t position_in(struct log *in)
{
    struct log_sender sender = {.position = -1};
    struct buf all = {0};
    struct reader r;

    log_senders_put(in, INT64_MAX, &all);
    r = reader_of(buf_slice(&all));
    (void)log_sender_next(&r, &sender);
    buf_fini(&all);
    return sender.position;
}

static void trim_twice(struct rig *r)
{
    struct log *log = rig_log(r, LOG_TOPIC, DIR, 1);

    for (int64_t start = 1; start <= 2; start++) {
        note(log, 10 * start, start);
        log_senders_save(log, start);
        (void)log_advance_start(log, start);
        (void)log_store_sync(r->s);
    }
}

static void open_again(void)
{
    rig_open(&rig);
    l = rig_log(&rig, LOG_TOPIC, DIR, 1);
}

static void shut(void)
{
    log_close(l);
    rig_close(&rig);
}

Test(senders, the_last_batch_below_the_start_is_known_after_a_kill_and_after_stops)
{
    shut();
    rig_crash(&rig, trim_twice);
    open_again();
    for (int stops = 0; stops < 2; stops++) {
        cr_assert_eq(position_in(l), 20);
        shut();
        open_again();
    }
    cr_assert_eq(position_in(l), 20);
}

Test(senders, a_batch_that_was_cut_off_has_not_arrived)
{
    note(l, 10, 5);
    cr_assert_eq(log_truncate(l, 5), 0);
    cr_assert_eq(position_in(l), 10);
    cr_assert_eq(log_truncate(l, 4), 0);
    cr_assert_eq(position_in(l), -1);
}

Test(senders, what_another_copy_has_told_is_kept)
{
    struct log *leader = rig_log(&rig, LOG_TOPIC, "p-0000/topic/t-1", 2);
    struct buf told = {0};

    note(leader, 10, 5);
    log_senders_put(leader, 5, &told);
    log_close(leader);
    log_senders_import(l, buf_slice(&told));
    buf_fini(&told);
    shut();
    open_again();
    cr_assert_eq(position_in(l), 10);
}

Test(senders, a_discarded_log_knows_none)
{
    note(l, 10, 5);
    log_senders_save(l, 5);
    cr_assert_eq(log_discard(l), 0);
    cr_assert_eq(position_in(l), -1);
}

static void trim_and_discard(struct rig *r)
{
    trim_twice(r);
    (void)log_discard(rig_log(r, LOG_TOPIC, DIR, 1));
}

Test(senders, a_discarded_log_knows_none_after_a_kill)
{
    shut();
    rig_crash(&rig, trim_and_discard);
    open_again();
    cr_assert_eq(position_in(l), -1);
}
