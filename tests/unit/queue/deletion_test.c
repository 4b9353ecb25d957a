/* A queue is closed while a proposal of its deletion may be applied. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "fixture.h"
#include "queue/deletion.h"

static struct fixture f;

static void setup(void)
{
    fixture_init(&f);
    fixture_open(&f);
}

static void teardown(void)
{
    fixture_fini(&f);
}

TestSuite(deletion, .init = setup, .fini = teardown);

static int try_publish(struct queue *q)
{
    struct queue_message m = {.properties = SLICE_LIT("\0\0"), .expiration_ms = -1};
    int err = queue_publish(q, &m, f.now_ms, NULL);

    cr_assert_eq(queue_table_flush(f.table, NULL), 0);
    return err;
}

static bool closes(struct queue *q, unsigned conditions)
{
    struct queue_usage usage;

    cr_assert_eq(
        queue_close_if(q, conditions, conditions & QUEUE_IF_EMPTY ? f.hold_epoch : 0, f.now_ms, &usage), 0);
    cr_assert_eq(queue_usage_allows(&usage, conditions), queue_has_ended(q));
    return queue_has_ended(q);
}

static void advance(int64_t ms)
{
    f.now_ms += ms;
    queue_table_tick(f.table, f.now_ms);
}

Test(deletion, a_failed_deletion_reopens_the_queue)
{
    struct queue *q = fixture_queue(&f, 1, true);

    cr_assert(closes(q, QUEUE_IF_EMPTY));
    cr_assert_eq(try_publish(q), ERR_LIMIT);
    queue_deletion_failed(q, 0);
    cr_assert_eq(try_publish(q), 0);
    cr_assert(!closes(q, QUEUE_IF_EMPTY));
    advance(60000);
    cr_assert_eq(f.ended_count, 0);
}

Test(deletion, it_stays_closed_while_another_proposal_may_be_applied)
{
    struct queue *q = fixture_queue(&f, 1, true);

    cr_assert(closes(q, QUEUE_IF_EMPTY) && closes(q, QUEUE_IF_UNUSED));
    queue_deletion_failed(q, 0);
    cr_assert_eq(try_publish(q), ERR_LIMIT);
}

Test(deletion, an_abandoned_deletion_is_completed_and_publishers_stop_waiting)
{
    struct queue *q = fixture_queue(&f, 1, true);

    cr_assert(closes(q, QUEUE_IF_EMPTY) && queue_awaits_deletion(q));
    advance(11000);
    cr_assert_eq(f.ended_count, 1);
    queue_deletion_failed(q, 0);
    cr_assert(queue_has_ended(q) && !queue_awaits_deletion(q));
}

Test(deletion, an_abandoned_if_empty_reopens_the_queue_once_its_hold_epoch_has_ended)
{
    struct queue *q = fixture_queue(&f, 1, true);

    f.hold_epoch = 7;
    cr_assert(closes(q, QUEUE_IF_EMPTY) && !queue_join_deletion(q));
    advance(11000);
    cr_assert(f.hold_epoch == 8 && queue_has_ended(q));
    advance(1000);
    cr_assert(!queue_has_ended(q));
    cr_assert(closes(q, QUEUE_IF_EMPTY) && queue_awaits_deletion(q));
    queue_deletion_failed(q, 7);
    cr_assert(queue_has_ended(q), "the second deletion may still be applied");
    queue_deletion_failed(q, 8);
    cr_assert_eq(try_publish(q), 0);
    cr_assert_eq(f.ended_count, 0);
}

Test(deletion, a_proposal_without_a_hold_epoch_keeps_the_queue_closed)
{
    struct queue *q = fixture_queue(&f, 1, true);

    f.hold_epoch = 7;
    cr_assert(closes(q, QUEUE_IF_EMPTY) && closes(q, QUEUE_IF_UNUSED) && closes(q, QUEUE_IF_EMPTY));
    advance(11000);
    advance(1000);
    cr_assert(queue_has_ended(q) && f.ended_count == 1 && f.hold_epoch == 7);
}

Test(deletion, a_new_policy_does_not_reopen_an_expired_queue)
{
    struct queue_spec spec;
    struct queue *q;

    queue_spec_init(&spec, 1);
    spec.expires_ms = 100;
    cr_assert_eq(queue_open(f.table, &spec, f.now_ms, &q), 0);
    advance(100);
    cr_assert_eq(f.ended_count, 1);
    spec.expires_ms = -1;
    queue_respec(q, &spec, f.now_ms);
    cr_assert_eq(try_publish(q), ERR_LIMIT);
}
