/* Replies that wait for the log, on a connection that only notes what becomes of it. */
#include <criterion/criterion.h>

#include "base/err.h"
#include "base/mem.h"
#include "fake_workers.h"
#include "log/hold_replies_until_commit.h"
#include "rig.h"

static unsigned open_holds; /* a bit each */
static uint64_t next_hold;
static int aborted; /* the reason */

uint64_t conn_hold(struct conn *c)
{
    (void)c;
    open_holds |= 1u << next_hold;
    return next_hold++;
}

void conn_hold_release(struct conn *c, uint64_t hold)
{
    (void)c;
    cr_assert_neq(open_holds & 1u << hold, 0);
    open_holds &= ~(1u << hold);
}

void conn_abort(struct conn *c, int reason)
{
    (void)c;
    aborted = reason;
}

static struct rig rig;
static struct log *l;
static const struct conn_ops ops = {.protocol = CONN_RESP};
static struct conn conn = {.ops = &ops};
static struct list waiting;

static void begin(void)
{
    rig_init(&rig);
    l = rig_log(&rig, LOG_MAIN, "p-0001/main", 1);
    log_set_replicated(l, true, 0);
    conn.worker = fake_worker();
    list_init(&waiting);
}

static void end(void)
{
    cr_assert(list_empty(&waiting));
    log_close(l);
    rig_fini(&rig);
}

/* Waits for the next record of the log. */
static struct log_hold *next_record(void)
{
    struct log_hold *h = log_hold_new(&conn, &waiting);

    rig_append(&rig, l, 1, 10);
    log_commit_add(&h->commit, l, log_end(l));
    return h;
}

Test(hold, a_reply_leaves_when_what_it_tells_of_is_committed, .init = begin, .fini = end)
{
    struct log_hold *h;

    cr_assert(log_hold_arm(next_record()));
    h = next_record();
    log_hold_begin(h);
    cr_assert(log_hold_arm(h));
    cr_assert_eq(next_hold, 2, "what was begun is held once");
    log_set_hw(l, 1);
    fake_deliver();
    cr_assert_eq(open_holds, 2);
    log_set_hw(l, 2);
    fake_deliver();
    cr_assert_eq(open_holds, 0);
    cr_assert_eq(aborted, 0);
}

Test(hold, what_is_committed_holds_nothing_back, .init = begin, .fini = end)
{
    struct log_hold *h = next_record();

    log_set_hw(l, 1);
    cr_assert_not(log_hold_arm(h));
    cr_assert_eq(next_hold, 0);
    h = next_record();
    log_hold_begin(h);
    log_set_hw(l, 2);
    cr_assert_not(log_hold_arm(h));
    cr_assert_eq(next_hold, 1);
    cr_assert_eq(open_holds, 0);
}

static int settled;

static void settle(struct log_hold *h, int err)
{
    cr_assert_eq(open_holds, 1u << h->barrier, "it can still be corrected");
    settled = err;
}

Test(hold, a_failed_commit_ends_the_connection_unless_the_reply_is_corrected, .init = begin, .fini = end)
{
    struct log_hold *h = next_record();

    h->patch = settle;
    cr_assert(log_hold_arm(h));
    log_fail_commits(l, ERR_NOT_LEADER);
    fake_deliver();
    cr_assert_eq(settled, ERR_NOT_LEADER);
    cr_assert_eq(open_holds, 0);
    cr_assert_eq(aborted, 0);
    h = next_record();
    cr_assert(log_hold_arm(h));
    log_hold_end(h, ERR_TIMEOUT);
    cr_assert_eq(aborted, ERR_TIMEOUT);
    cr_assert_neq(open_holds, 0, "nothing leaves that was not committed");
    log_set_hw(l, 2);
    cr_assert_eq(fake_deliver(), 0, "nobody waits any more");
}

static int freed;

static void release(struct log_hold *h)
{
    freed++;
    mem_free(h);
}

Test(hold, a_closed_connection_waits_for_nothing, .init = begin, .fini = end)
{
    for (int i = 0; i < 3; i++) {
        struct log_hold *h = next_record();

        h->release = release;
        cr_assert(log_hold_arm(h));
    }
    log_set_hw(l, 1); /* its mail is under way */
    log_holds_drop(&waiting);
    cr_assert_eq(freed, 3);
    log_set_hw(l, 3);
    fake_deliver();
    cr_assert_eq(open_holds, 7);
    cr_assert_eq(aborted, 0);
}
