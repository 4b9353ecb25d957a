#include "queue/deletion.h"

#include "queue/feature_state_checkpoint.h"

void queue_wake_waiters(struct queue_table *t)
{
    if (t->options.opened != NULL)
        t->options.opened(t->options.arg);
}

static void start_timer(struct queue *q)
{
    q->ending = true;
    q->ended_s = (uint32_t)(q->table->now_ms / 1000);
    queue_mark_timed(q, q->table->now_ms + QUEUE_END_AGAIN_S * INT64_C(1000));
}

static uint32_t hold_epoch_of(const struct queue *q)
{
    return q->extra != NULL ? q->extra->hold_epoch : 0;
}

static void close_for_proposal(struct queue *q, uint32_t hold_epoch)
{
    if (!queue_has_ended(q))
        start_timer(q);
    else if (hold_epoch != 0)
        hold_epoch = hold_epoch_of(q) == 0 ? 0 : MAX_OF(hold_epoch_of(q), hold_epoch);
    if (hold_epoch != hold_epoch_of(q))
        queue_extra(q)->hold_epoch = hold_epoch;
    q->deletion = queue_has_ended(q) ? QUEUE_DELETION_REPEATED : QUEUE_DELETION_PROPOSED;
}

static void propose(struct queue *q, enum queue_end reason)
{
    const struct queue_table_options *o = &q->table->options;

    close_for_proposal(q, 0);
    if (o->ended != NULL)
        o->ended(o->arg, q->spec.id, reason);
}

bool queue_has_ended(const struct queue *q)
{
    return q->deletion != QUEUE_DELETION_NONE;
}

bool queue_awaits_deletion(const struct queue *q)
{
    return queue_has_ended(q) && !q->deletion_overdue;
}

void queue_end(struct queue *q, enum queue_end reason)
{
    if (!queue_relay_delays_deletion(q)) {
        propose(q, reason);
        return;
    }
    start_timer(q);
    q->extra->delete_deferred = true;
}

void queue_end_if_unused(struct queue *q)
{
    if (!q->spec.auto_delete || !q->had_consumer || q->consumer_count != 0 || q->ending || q->unclaimed)
        return;
    if (q->spared_until_s == 0)
        queue_end(q, QUEUE_END_AUTO_DELETE);
}

void queue_end_reconsider(struct queue *q)
{
    if (queue_has_ended(q))
        return;
    q->ending = false;
    queue_end_if_unused(q);
    queue_mark_timed(q, q->table->now_ms); /* x-expires */
}

int queue_close_if(struct queue *q, unsigned conditions, uint32_t hold_epoch, int64_t now_ms,
                   struct queue_usage *ret)
{
    bool if_empty = (conditions & QUEUE_IF_EMPTY) != 0;

    CHECK(!q->unclaimed);
    queue_see_time(q->table, now_ms);
    *ret = (struct queue_usage){q->ready + (if_empty ? queue_waiting_count(q) : 0), q->consumer_count};
    if (!queue_usage_allows(ret, conditions))
        return 0;
    if (if_empty && queue_relay_can_progress(q)) { /* their target may turn out to be full */
        q->deletion_polls = true;
        queue_mark_timed(q, q->table->now_ms + 1);
        return ERR_AGAIN;
    }
    if (if_empty && queue_has_dead_letters(q))
        ret->messages = queue_relay_pending(q);
    else
        close_for_proposal(q, hold_epoch);
    return 0;
}

bool queue_join_deletion(struct queue *q)
{
    if (!queue_has_ended(q) || hold_epoch_of(q) != 0)
        return false;
    close_for_proposal(q, 0);
    return true;
}

static void reopen(struct queue *q)
{
    q->deletion = QUEUE_DELETION_NONE;
    q->deletion_overdue = false;
    queue_end_reconsider(q);
    queue_wake_waiters(q->table);
}

void queue_deletion_failed(struct queue *q, uint32_t hold_epoch)
{
    if (q->deletion != QUEUE_DELETION_PROPOSED)
        return;
    if (hold_epoch_of(q) == hold_epoch) /* otherwise it has reopened, and was closed again */
        reopen(q);
}

void queue_deletion_tick(struct queue *q, int64_t now_ms)
{
    if (q->deletion_polls)
        queue_wake_waiters(q->table);
    q->deletion_polls = false;
    if (!q->ending || (uint32_t)(now_ms / 1000) - q->ended_s < QUEUE_END_AGAIN_S)
        return;
    if (!queue_has_ended(q)) {
        queue_end_reconsider(q);
        return;
    }
    /* The proposal was lost or refused, or its client has gone. */
    if (!q->deletion_overdue)
        queue_wake_waiters(q->table);
    q->deletion_overdue = true;
    if (hold_epoch_of(q) == 0) {
        start_timer(q);
        propose(q, QUEUE_END_REPEATED);
    } else if (q->table->options.end_hold_epoch(q->table->options.arg, q->spec.id, hold_epoch_of(q))) {
        reopen(q);
    } else {
        q->ended_s = (uint32_t)(now_ms / 1000) - QUEUE_END_AGAIN_S + 1; /* looks again in a second */
    }
}
