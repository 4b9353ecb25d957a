#include "protocols/amqp/broadcast_pacing.h"

#include "base/clock.h"
#include "base/mem.h"
#include "log/ref.h"
#include "log/sync_backlog.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/remote_private.h"

enum {
    SLICE_QUEUES_MAX = 64,
    POLL_MS = 1,
    PAUSE_US_MAX = 25000,
};

struct amqp_pacing {
    struct amqp_session *session;
    struct io_timer timer;
    uint64_t until_us;
    unsigned stretches;      /* of this slice */
    size_t forwarded_before; /* the worker's unanswered bytes when the slice began */
    struct log *log;         /* counted: the slice's last one on this node; may be NULL */
    int64_t end;             /* of that log */
    bool needs_fsync;        /* its confirm does */
};

static size_t forwarded_bytes(const struct amqp_pacing *p)
{
    const struct amqp_remotes *remotes = p->session->aw->remotes;

    return remotes == NULL ? 0 : remotes->bytes;
}

static void forget_log(struct amqp_pacing *p)
{
    if (p->log != NULL)
        log_unref(p->log);
    p->log = NULL;
}

static void begin_slice(struct amqp_pacing *p)
{
    forget_log(p);
    p->stretches = 0;
    p->forwarded_before = forwarded_bytes(p);
}

static bool slice_is_done(const struct amqp_pacing *p)
{
    if (forwarded_bytes(p) > p->forwarded_before)
        return false;
    return p->log == NULL || (log_hw(p->log) >= p->end && (!p->needs_fsync || log_durable(p->log) >= p->end));
}

static void poll_slice(struct worker *w, struct io_timer *t)
{
    struct amqp_pacing *p = CONTAINER_OF(t, struct amqp_pacing, timer);

    if (!slice_is_done(p) && clock_mono_us() < p->until_us) {
        io_timer_start(w, t, POLL_MS, 0);
        return;
    }
    begin_slice(p);
    amqp_session_continue(p->session);
}

void amqp_pacing_start(struct amqp_session *s)
{
    struct amqp_pacing *p;

    if (s->batch->pacing != NULL || s->conn == NULL)
        return;
    p = s->batch->pacing = mem_zalloc(sizeof(*p));
    p->session = s;
    io_timer_init(&p->timer, poll_slice);
    begin_slice(p);
}

void amqp_pacing_note_appends(struct amqp_session *s, const struct amqp_batch_part *part,
                              const struct queue_table *t)
{
    const struct amqp_batch *b = s->batch;
    struct amqp_pacing *p = b->pacing;
    const struct queue *q = queue_find(t, b->ops[part->first].queue_id);
    struct queue_info info = {0};

    if (q != NULL)
        queue_info(q, &info);
    if (!info.durable)
        return;
    forget_log(p);
    p->log = queue_log(q);
    log_ref(p->log);
    p->end = log_end(p->log);
    p->needs_fsync = part->commit && log_acks_synced(p->log);
}

bool amqp_pacing_pause(struct amqp_session *s)
{
    struct amqp_pacing *p = s->batch->pacing;

    if (++p->stretches * STRETCH_QUEUES <
        MIN_OF(log_store_bulk_step(s->front->o.store), (unsigned)SLICE_QUEUES_MAX))
        return false;
    if (slice_is_done(p)) {
        begin_slice(p);
        return false;
    }
    if (p->log != NULL && p->needs_fsync) /* the commit requests its round only at the end of the batch */
        log_request_sync(p->log);
    p->until_us = clock_mono_us() + PAUSE_US_MAX;
    io_timer_start(s->aw->worker, &p->timer, POLL_MS, 0);
    amqp_session_park(s);
    return true;
}

bool amqp_pacing_is_paused(const struct amqp_pacing *p)
{
    return io_timer_active(&p->timer);
}

void amqp_pacing_free(struct amqp_pacing *p)
{
    if (p == NULL)
        return;
    io_timer_stop(p->session->aw->worker, &p->timer);
    forget_log(p);
    mem_free(p);
}
