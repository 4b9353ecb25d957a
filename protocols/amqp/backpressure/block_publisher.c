#include "protocols/amqp/backpressure/block_publisher.h"

#include "base/memory_budget.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/channel_close.h"

enum { SILENT_RETRIES = 10, DELAY_MS_MAX = 256, CATCH_UP_US = 5000000 };
enum { UNROUTED_RETRIES = 20, ROUTED_RETRIES = 160 }; /* about 3 s and 30 s */

bool amqp_lacks_disk(struct amqp_worker *aw, bool stream)
{
    return (stream && aw->stalled_streams != 0) ||
           amqp_alarm_is_on(aw, stream ? AMQP_ALARM_STREAM_DISK : AMQP_ALARM_DISK, worker_now_us(aw->worker));
}

bool amqp_block_is_possible(struct amqp_worker *aw)
{
    return aw->stalled_queues != 0 || amqp_lacks_disk(aw, false) || amqp_lacks_disk(aw, true) ||
           !partitions_view_is_current(aw->front->o.partitions);
}

/* ---- notifications ---- */

static bool concerns(const struct amqp_session *s, enum amqp_alarm alarm)
{
    return (s->alarms >> alarm & 1) && amqp_alarm_is_on(s->aw, alarm, worker_now_us(s->aw->worker));
}

/* The reason for blocking, in RabbitMQ's wording where it has one; empty if not blocked. A short wait for the
 * pager is flow control and is not reported to clients. */
struct slice amqp_block_reason(const struct amqp_session *s)
{
    if (s->published && s->front->o.bus != NULL && !partitions_lease_ok(s->front->o.partitions))
        return SLICE_LIT("cut off from the cluster");
    if (s->block.err == ERR_NOSPACE || concerns(s, AMQP_ALARM_DISK) || concerns(s, AMQP_ALARM_STREAM_DISK))
        return SLICE_LIT("low on disk");
    if ((s->block.err != ERR_NO_LEASE && s->block.backoff.failures >= SILENT_RETRIES) ||
        concerns(s, AMQP_ALARM_MEMORY))
        return SLICE_LIT("low on memory");
    return SLICE_NONE;
}

void amqp_block_notify(struct amqp_session *s)
{
    struct slice why = amqp_block_reason(s);
    bool blocked = why.len != 0;

    if (s->state != AMQP_RUNNING || !(s->capabilities & AMQP_CAP_BLOCKED) || blocked == s->blocked)
        return;
    s->blocked = blocked;
    if (blocked)
        amqp_put_connection_blocked(conn_out(s->conn), 0, &(struct amqp_connection_blocked){why});
    else
        amqp_put_connection_unblocked(conn_out(s->conn), 0, &(struct amqp_connection_unblocked){});
}

/* ---- waiting ---- */

/* The batch before the blocked message may be waiting for something else, which will resume the session. */
static void retry(struct worker *w, struct io_timer *t)
{
    struct amqp_session *s = CONTAINER_OF(t, struct amqp_session, block.retry);

    s->block.last_us = worker_now_us(w);
    if (!partition_is_parked(&s->park) && !s->resting && (s->batch == NULL || s->batch->aside == NULL))
        amqp_session_continue(s);
}

void amqp_block_init(struct amqp_session *s)
{
    io_timer_init(&s->block.retry, retry);
}

int amqp_block(struct amqp_session *s, int err)
{
    struct amqp_block *b = &s->block;

    b->err = err;
    b->last_us = worker_now_us(s->aw->worker);
    io_timer_stop(s->aw->worker, &b->retry);
    io_timer_start(s->aw->worker, &b->retry, backoff_next_ms(&b->backoff, 1, DELAY_MS_MAX), 0);
    amqp_session_park(s);
    amqp_block_notify(s);
    return AMQP_AGAIN;
}

int amqp_block_for_view(struct amqp_session *s, bool has_route)
{
    bool waits = !s->visit && s->block.backoff.failures < (has_route ? ROUTED_RETRIES : UNROUTED_RETRIES);

    if (!waits && !amqp_view_is_current(s))
        return 0;
    s->published = true; /* for amqp_block_reason */
    return amqp_block(s, ERR_NO_LEASE);
}

/* Incomplete messages and transactions that fill the memory themselves would deadlock. A single message of
 * normal size always waits. */
static bool holds_too_much(const struct amqp_session *s, uint64_t body_size)
{
    uint64_t others = __atomic_load_n(&s->front->blocked_bytes, __ATOMIC_RELAXED);
    uint64_t most = MAX_OF(budget_limit() / 3, (uint64_t)AMQP_LONG_BODY);

    if (s->content_bytes <= MIN_OF(body_size, (uint64_t)AMQP_LONG_BODY) + BUDGET_LARGE)
        return body_size > most;
    return budget_is_short() && others + MAX_OF(body_size, s->content_bytes) > most;
}

bool amqp_block_with_content(struct amqp_session *s, uint64_t body_size)
{
    if (!amqp_may_block(s, ERR_NOMEM) || holds_too_much(s, body_size))
        return false;
    s->block.held += s->content_bytes;
    __atomic_add_fetch(&s->front->blocked_bytes, s->content_bytes, __ATOMIC_RELAXED);
    (void)amqp_block(s, ERR_NOMEM);
    return true;
}

void amqp_block_cancel_retry(struct amqp_session *s)
{
    io_timer_stop(s->aw->worker, &s->block.retry);
    if (s->block.held != 0)
        __atomic_sub_fetch(&s->front->blocked_bytes, s->block.held, __ATOMIC_RELAXED);
    s->block.held = 0;
}

void amqp_unblock(struct amqp_session *s)
{
    if (io_timer_active(&s->block.retry))
        return;
    s->block.err = 0;
    backoff_reset(&s->block.backoff);
    amqp_block_notify(s);
}

bool amqp_was_blocked(const struct amqp_session *s, uint64_t now_us)
{
    return s->block.last_us != 0 && now_us < s->block.last_us + CATCH_UP_US;
}
