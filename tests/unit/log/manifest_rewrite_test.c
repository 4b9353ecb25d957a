/* The ledger is written again, whole, while entries wait for the next round and logs are being cut: what
 * follows says again what the new file has already. */
#include <criterion/criterion.h>
#include <unistd.h>

#include "base/err.h"
#include "rig.h"

static void roll(struct rig *r, struct log *l)
{
    rig_append(r, l, 3, 50);
    cr_assert_eq(log_seal(l), 0);
}

/* Two neighbours are dropped, the second while the ledger is written again. */
static void dropped_twice(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/1", 1);

    for (unsigned i = 0; i < 3; i++)
        roll(r, l);
    rig_append(r, l, 3, 50);
    for (unsigned i = 0; i < 3; i++) { /* the janitor lists what was sealed */
        cr_assert_eq(log_store_sync(r->s), 0);
        usleep(50000);
    }
    cr_assert_eq(log_drop_segment(l, 3), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_drop_segment(l, 6), 0);
    cr_assert_eq(rig_rewrite_ledger(r), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(rewrite, neighbours_that_were_dropped_stay_one_hole)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, dropped_twice);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/1", 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 12);
    cr_assert_eq(rig_check(l, 0, 12), 6);
    log_close(l);
    rig_fini(&r);
}

/* A log with a hole is cut in front of it while so much waits for the ledger that this has to be written
 * again; then it grows into where the hole was. */
static void cut_with_much_to_tell(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/1", 1),
               *other = rig_log(r, LOG_TOPIC, "p-0001/topic", 2);

    for (unsigned i = 0; i < 3; i++)
        roll(r, l);
    rig_append(r, other, 1000, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_drop_segment(l, 6), 0);
    for (int64_t start = 1; start <= 1000; start++)
        cr_assert_eq(log_advance_start(other, start), 0);
    cr_assert_eq(log_truncate(l, 3), 0);
    roll(r, l);
    rig_append(r, l, 1, 50);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(rewrite, a_hole_that_was_cut_off_does_not_come_back)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    r.opt.ledger_ahead = 512;
    rig_crash(&r, cut_with_much_to_tell);
    rig_open(&r);
    l = rig_log(&r, LOG_QUEUE, "p-0001/queue/1", 1);
    cr_assert_eq(log_recover(l), 0);
    cr_assert_eq(log_end(l), 7);
    cr_assert_eq(rig_check(l, 0, 7), 7);
    log_close(l);
    rig_fini(&r);
}

/* The name of a new log waits for the next round, but a ledger that is rewritten before has it already. */
static void create_during_a_rewrite(struct rig *r)
{
    rig_append(r, rig_log(r, LOG_TOPIC, "p-0000/topic/b-0", 2), 3, 100);
    cr_assert_eq(rig_rewrite_ledger(r), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(rewrite, a_log_created_meanwhile_is_listed_once)
{
    struct log *l;
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, create_during_a_rewrite);
    rig_open(&r);
    l = rig_log(&r, LOG_TOPIC, "p-0000/topic/b-0", 2);
    cr_assert_eq(rig_check(l, 0, log_end(l)), 3);
    log_close(l);
    rig_fini(&r);
}
