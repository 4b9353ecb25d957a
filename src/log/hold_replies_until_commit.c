#include "log/hold_replies_until_commit.h"

#include "base/clock.h"
#include "base/mem.h"
#include "log/fsync_waits.h"

static void hold_free(struct log_hold *h)
{
    if (h->release != NULL)
        h->release(h);
    else
        mem_free(h);
}

static void committed(struct log_commit *commit, int err)
{
    struct log_hold *h = CONTAINER_OF(commit, struct log_hold, commit);

    list_remove(&h->node);
    if (h->fsync_round != 0 && err == 0)
        fsync_waits_add(log_store_redis_waits(commit->store), h->fsync_round, h->armed_us, clock_mono_us());
    if (h->patch != NULL)
        h->patch(h, err);
    log_hold_release(h, h->patch != NULL ? 0 : err);
    hold_free(h);
}

void log_hold_init(struct log_hold *h, struct conn *c, struct list *waiting)
{
    h->conn = c;
    h->waiting = waiting;
    log_commit_init(&h->commit, c->worker, committed);
}

struct log_hold *log_hold_new(struct conn *c, struct list *waiting)
{
    struct log_hold *h = mem_zalloc(sizeof(*h));

    log_hold_init(h, c, waiting);
    return h;
}

void log_hold_begin(struct log_hold *h)
{
    h->barrier = conn_hold(h->conn);
    h->held = true;
}

void log_hold_release(const struct log_hold *h, int err)
{
    if (err != 0)
        conn_abort(h->conn, err);
    else if (h->held)
        conn_hold_release(h->conn, h->barrier);
}

bool log_hold_arm(struct log_hold *h)
{
    h->fsync_round = h->conn->ops->protocol == CONN_RESP ? h->commit.round : 0;
    if (h->fsync_round != 0)
        h->armed_us = clock_mono_us();
    if (log_commit_arm(&h->commit)) {
        log_hold_release(h, 0);
        hold_free(h);
        return false;
    }
    if (!h->held)
        log_hold_begin(h);
    list_push_back(h->waiting, &h->node);
    return true;
}

void log_hold_end(struct log_hold *h, int err)
{
    log_commit_cancel(&h->commit);
    committed(&h->commit, err);
}

void log_holds_drop(struct list *waiting)
{
    struct list *n;

    while ((n = list_pop_front(waiting)) != NULL) {
        struct log_hold *h = LIST_ENTRY(n, struct log_hold, node);

        log_commit_cancel(&h->commit);
        hold_free(h);
    }
}
