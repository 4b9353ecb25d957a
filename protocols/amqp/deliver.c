/* Deliveries: a consumer's news links it to its worker's ready list; at the turn's end each partition with
 * ready consumers is entered once and what they may have is encoded straight into their connections' output
 * (P4, P25). */
#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/deliver.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/streams/stream.h"
#include "protocols/amqp/exchanges/trace.h"
#include "queue/auto_delete_grace_period.h"

#define ENTER_CONSUMERS_MAX 32 /* served in one acquisition of a partition */
#define ROUNDS_MAX 64          /* acquisitions a turn; the rest waits for the next */

static void leave_channel(struct amqp_consumer *c)
{
    struct amqp_channel *ch = c->channel;

    if (c->committing)
        log_commit_cancel(&c->commit);
    c->committing = false;
    if (c->stream != NULL)
        amqp_stream_consumer_free(c->stream);
    c->stream = NULL;
    amqp_consumer_unlist(c);
    ch->sources[c->source].consumer = NULL;
    amqp_source_release(ch, c->source);
    c->channel = NULL;
}

void amqp_consumer_detach(struct amqp_consumer *c, int64_t now_ms)
{
    if (GM_UNLIKELY(c->remote != NULL)) {
        amqp_remote_consumer_end(c);
        return;
    }
    /* Another node may lead it, and its client have gone there. */
    if (!partitions_lease_ok(c->aw->front->o.partitions))
        queue_start_grace(c->qc.queue, (int64_t)(clock_mono_us() / 1000));
    (void)queue_consumer_remove(
        &c->qc, now_ms); /* news under way is a mail or a place in a list: both are ours to see */
    leave_channel(c);
    amqp_consumer_release(c);
}

void amqp_consumer_abandon(struct amqp_consumer *c)
{
    leave_channel(c);
    c->pins++; /* for ever */
}

static bool deliver_one(void *arg, const struct queue_delivery *d)
{
    struct amqp_consumer *c = arg;

    if (conn_output_full(c->channel->session->conn)) {
        c->full = true;
        return false;
    }
    if (GM_UNLIKELY(d->returns != 0))
        return amqp_deliver_with_counts(d, deliver_one, arg);
    amqp_consumer_put(c, d);
    return true;
}

static bool deliver_and_trace(void *arg, const struct queue_delivery *d)
{
    struct amqp_consumer *c = arg;

    if (!deliver_one(c, d))
        return false;
    amqp_trace_delivery(c->channel, c->qc.queue_id, d);
    return true;
}

/* ---- what one acquisition leaves to be done after it --------------------------------------------------- */

static void drop_copy(struct amqp_consumer *c)
{
    queue_copy_unref(c->copy);
    c->copy = NULL;
}

static void warm_done(void *arg, struct queue_copy *copy)
{
    struct amqp_consumer *c = arg;

    drop_copy(c);
    c->copy = copy;
    c->warming = false;
    if (c->channel != NULL) {
        c->read_cold = true;
        amqp_consumer_ready(c);
    }
    amqp_consumer_unpin(c);
}

static void reservation_done(struct log_commit *commit, int err)
{
    struct amqp_consumer *c = CONTAINER_OF(commit, struct amqp_consumer, commit);

    c->committing = false;
    if (err == 0 && c->channel != NULL)
        amqp_consumer_ready(c);
}

/* The queue was deleted, or it failed: the consumer is no more. The client is told if it said it understands
 * that. */
static void cancelled(struct amqp_consumer *c, int64_t now_ms)
{
    struct amqp_channel *ch = c->channel;
    struct amqp_session *s = ch->session;

    if (amqp_session_deletes(s, c->qc.queue_id))
        return;
    if (s->capabilities & AMQP_CAP_CANCEL_NOTIFY && ch->state == AMQP_CHANNEL_OPEN)
        amqp_put_basic_cancel(conn_out(s->conn), ch->number, &(struct amqp_basic_cancel){c->tag, true});
    amqp_consumer_detach(c, now_ms);
}

/* ---- serving ------------------------------------------------------------------------------------------- */

/* Serves one consumer, under its partition's lock. True: *ret_arm's commit is to be armed after the lock was
 * left. */
static bool serve(struct amqp_consumer *c, int64_t now_ms)
{
    struct amqp_channel *ch = c->channel;
    struct amqp_session *s = ch->session;
    struct queue_take take = {.deliver = amqp_may_trace(s) ? deliver_and_trace : deliver_one,
                              .arg = c,
                              .commit = c->committing ? NULL : &c->commit,
                              .read_cold = c->read_cold,
                              .long_apart = true,
                              .copy = c->copy};
    size_t out;
    int err;

    if (GM_UNLIKELY(c->qc.lost || c->remote != NULL)) {
        amqp_remote_adopt(ch, c->source);
        return false;
    }
    if (c->qc.cancelled || c->revoked) {
        cancelled(c, now_ms);
        return false;
    }
    if (s->conn == NULL || s->state != AMQP_RUNNING || ch->state != AMQP_CHANNEL_OPEN ||
        conn_closing(s->conn))
        return false; /* it is about to be detached */
    c->qc.shared_prefetch = c->qc.no_ack ? 0 : ch->prefetch_global;
    if (c->warming)
        return false;
    if (c->full) {
        if (conn_output_full(s->conn))
            return false;
        c->full = false;
        queue_consumer_resume(&c->qc);
    }
    take.max = amqp_consumer_share(c);
    if (take.max == 0) {
        c->shared_out = true;
        queue_consumer_pause(&c->qc);
        (void)queue_take(&c->qc, &take, now_ms); /* takes nothing, answers its news */
        return false;
    }
    if (c->shared_out) {
        c->shared_out = false;
        queue_consumer_resume(&c->qc);
    }
    c->read_cold = false;
    out = conn_output_pending(s->conn);
    err = queue_take(&c->qc, &take, now_ms);
    if (GM_UNLIKELY(c->copy != NULL) && !take.copy_left)
        drop_copy(c);
    amqp_count(&s->aw->count.delivered, take.count);
    if (take.count != 0)
        amqp_consumer_served(c);
    if (conn_output_pending(s->conn) > out)
        amqp_stats_delivered(conn_output_pending(s->conn) - out);
    if (err == ERR_AGAIN) {
        c->warming = true;
        c->pins++;
        amqp_warm(c->aw->front, c->aw->worker, &take.cold, warm_done, c);
    } else if (err < 0) {
        DIAG_EVERY(DIAG_ERROR, "amqp: a queue cannot be read", "queue=%llu error=\"%s\"",
                   (unsigned long long)c->qc.queue_id, err_text(err));
        cancelled(c, now_ms);
        return false;
    }
    return take.commit_added;
}

static void park_retry(struct worker *w, struct partition_park *park)
{
    struct amqp_parked *p = CONTAINER_OF(park, struct amqp_parked, park);
    struct amqp_worker *aw = CONTAINER_OF(p->parks, struct amqp_worker, parks);

    list_splice(&aw->ready, &p->consumers);
    amqp_parked_free(p);
    worker_hook_once(w, &aw->hook);
}

/* Enters a partition, or leaves the consumer to wait for it. */
static int enter(struct amqp_worker *aw, struct amqp_consumer *c, struct partition_guard *g, bool upkeep)
{
    struct amqp_parked *p;
    int err = amqp_parks_enter(&aw->parks, c->partition, upkeep, g, &p);

    if (err == ERR_PARKED)
        list_push_back(&p->consumers, &c->ready);
    return err;
}

/* This node does not lead its queue (any more), has no lease, or its copy has failed: if the engine has let go of it, it goes to whoever leads; else it is tried again, and nothing is delivered meanwhile (rule 8). Its
 * news was answered by nobody, so no other will come. */
static void served_by_another(struct amqp_worker *aw, struct amqp_consumer *c)
{
    struct partition_guard g;
    int err = enter(aw, c, &g, true);

    if (err == ERR_PARKED)
        return;
    if (err < 0 && err != ERR_AGAIN) { /* failed: the lock is free; while keys are rebuilt it is not */
        partition_enter_background(partitions_get(aw->front->o.partitions, c->partition), PARTITION_NO_KEYS, &g);
        err = 0;
    }
    if (err == 0 && c->qc.lost)
        amqp_remote_adopt(c->channel, c->source);
    else if (err == 0 && (c->qc.cancelled || c->revoked))
        cancelled(c, worker_wall_ms(aw->worker));
    else
        list_push_back(&aw->later, &c->ready);
    if (err == 0)
        (void)partition_leave(&g);
    if (!list_empty(&aw->later) && !io_timer_active(&aw->later_timer))
        io_timer_start(aw->worker, &aw->later_timer, 50, 0);
}

static void try_later(struct worker *w, struct io_timer *t)
{
    struct amqp_worker *aw = CONTAINER_OF(t, struct amqp_worker, later_timer);

    list_splice(&aw->ready, &aw->later);
    worker_hook_once(w, &aw->hook);
}

static void serve_partition(struct amqp_worker *aw, struct amqp_consumer *first)
{
    struct amqp_consumer *arm[ENTER_CONSUMERS_MAX];
    uint32_t partition = first->partition;
    struct partition_guard g;
    unsigned n = 0, served = 0;
    bool home = first->home; /* serving may free it */
    int64_t now_ms = worker_wall_ms(aw->worker);
    int err = enter(aw, first, &g, home);

    if (err == ERR_PARKED)
        return;
    if (err < 0) {
        served_by_another(aw, first);
        return;
    }
    if (serve(first, now_ms))
        arm[n++] = first;
    LIST_FOREACH_SAFE (p, &aw->ready) {
        struct amqp_consumer *c = LIST_ENTRY(p, struct amqp_consumer, ready);

        if (c->partition != partition || c->home != home || c->remote != NULL || c->stream != NULL)
            continue;
        if (++served == ENTER_CONSUMERS_MAX)
            break;
        list_remove(&c->ready);
        if (serve(c, now_ms))
            arm[n++] = c;
    }
    /* Deliveries are in the output already. If their bookkeeping cannot be logged they may come again after a
     * restart, which is what redelivery means. */
    (void)partition_leave(&g);
    for (unsigned i = 0; i < n; i++) {
        struct amqp_consumer *c = arm[i];

        if (amqp_burst_arm_along(aw, &c->commit))
            amqp_consumer_ready(c);
        else
            c->committing = true;
    }
}

void amqp_consumer_init(struct amqp_consumer *c)
{
    c->qc.news = amqp_consumer_news;
    log_commit_init(&c->commit, c->aw->worker, reservation_done);
}

void amqp_deliver_turn(struct amqp_worker *aw)
{
    unsigned rounds = 0;
    struct list *n;

    aw->delivering = true;
    while (rounds++ < ROUNDS_MAX && (n = list_pop_front(&aw->ready)) != NULL) {
        struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, ready);

        if (GM_UNLIKELY(c->remote != NULL))
            amqp_remote_consumer_serve(c);
        else if (GM_UNLIKELY(c->stream != NULL) && (c->qc.cancelled || c->revoked))
            cancelled(c, worker_wall_ms(aw->worker));
        else if (GM_UNLIKELY(c->stream != NULL))
            amqp_stream_serve(c);
        else
            serve_partition(aw, c);
    }
    aw->delivering = false;
    if (!list_empty(&aw->ready))
        worker_hook_once(aw->worker, &aw->hook);
}

void amqp_deliver_init(struct amqp_worker *aw)
{
    list_init(&aw->ready);
    list_init(&aw->parks.all);
    aw->parks.worker = aw->worker;
    aw->parks.partitions = aw->front->o.partitions;
    aw->parks.retry = park_retry;
    list_init(&aw->later);
    io_timer_init(&aw->later_timer, try_later);
}
