/* Delivering: consumers' takes and basic.get. */
#include "queue/feature_state_checkpoint.h"

#define READ_MIN (8u << 10)
#define READ_MAX (256u << 10)

/* The reservation that covers what comes next must be committed: have the caller wait for it. */
static void want_commit(struct queue *q, struct queue_take *take)
{
    if (take->commit == NULL || q->reserve_end == 0)
        return;
    log_commit_begin(take->commit); /* made with the consumer */
    log_commit_add(take->commit, q->log, q->reserve_end);
    take->commit_added = true;
}

/* basic.get finds what was published before it: it waits until that is committed. */
static void want_visible(struct queue *q, struct queue_take *take)
{
    take->stalled = true;
    if (take->commit == NULL)
        return;
    log_commit_begin(take->commit);
    log_commit_add(take->commit, q->log, log_end(q->log));
    take->commit_added = true;
}

static void deliver_to(struct queue *q, struct queue_consumer *c, bool no_ack, int64_t offset, uint32_t size)
{
    q->taken[c == NULL][no_ack]++;
    q->ready_bytes -= MIN_OF(q->ready_bytes, size);
    if (no_ack) {
        q->acked++;
        queue_settle_one(q, offset);
    } else {
        q->unacked++;
        if (c != NULL)
            c->unsettled++;
    }
}

static bool has_body(const struct queue *q, struct body_ref ref)
{
    struct shared_body *body = shared_body_get(q->table->options.store, ref);
    bool has = body != NULL && shared_body_has_file(body);

    shared_body_release(body);
    return has;
}

/* A reader that can wait for a background thread loads a cold body itself only after that thread has failed. */
static int load_body(struct queue_reader *r, struct queue *q, struct queue_take *take, struct queue_message_view *m)
{
    bool may_wait = take->long_apart ? queue_copy_is_body(take->copy, m->shared) : take->read_cold && take->count == 0;

    if (take->wants_references && has_body(q, m->shared))
        return 0;
    return queue_reader_load_body(r, q, m, may_wait, &take->cold);
}

/* The copy that a delivery's body can be sent from without copying it again, or NULL. */
static struct queue_copy *copy_with_body(const struct queue_reader *r, const struct queue_message_view *m)
{
    if (GM_UNLIKELY(m->shared.size != 0))
        return m->body.data != NULL && m->body.len >= QUEUE_SHARED_BY_REFERENCE ? r->body : NULL;
    return r->copied && m->body.len >= QUEUE_LONG ? r->copy : NULL;
}

static int take_some(struct queue *q, struct queue_consumer *c, bool no_ack, uint32_t max,
                     struct queue_take *take, int64_t now_ms)
{
    struct queue_reader r;
    size_t want = (size_t)max * (q->average_size + 32) + 4096;
    bool read_cold = take->read_cold, refused = false;
    int err = q->failed;

    if (err != 0)
        return err;
    if (q->pending != NULL && q->pending->messages != 0)
        queue_flush(q); /* its error is the publisher's, who gets it from queue_table_flush */
    want = MIN_OF(MAX_OF(want, READ_MIN), READ_MAX);
    queue_reader_init(&r);
    r.long_apart = take->long_apart;
    r.copy = take->copy;
    while (take->count < max && q->ready > 0) {
        struct queue_next n = queue_next_ready(q, queue_visible_end(q));
        int64_t offset = queue_entry_offset(&n.entry);
        struct record record;
        struct queue_message_view m;
        struct queue_delivery d;
        uint32_t before = (uint32_t)(n.entry.offset_flags & QUEUE_HANDLE_COUNT) >> 8;

        if (n.source == QUEUE_FROM_NOWHERE) { /* all that is left lies above the high watermark */
            if (c == NULL && take->count == 0)
                want_visible(q, take);
            break;
        }
        if (offset >= q->reserve_committed && queue_reserve_stalls(q)) {
            if (q->reserve_end != 0 && q->reserve_ahead < QUEUE_RESERVE_AHEAD_MAX && take->count > 0)
                q->reserve_ahead *= 2;
            queue_reserve(q);
            err = queue_flush(q);
            if (err == 0 && !queue_reserve_stalls(q)) /* writing it was enough */
                continue;
            take->stalled = true;
            want_commit(q, take);
            if (c != NULL) {
                q->waiter = c;
                q->wait_cold = false;
                if (queue_may_pass(err)) { /* the tick tries again */
                    err = 0;
                    queue_mark_timed(q, now_ms + 1000);
                }
            }
            break;
        }
        err = queue_reader_find(&r, q, offset, want, read_cold, &record, &take->cold);
        read_cold = false; /* what was warmed was the first span */
        if (err == 0)
            err = queue_message_read(&record, &m);
        if (err == 0 && (m.expire_at_ms >= 0 || q->spec.message_ttl_ms >= 0) && queue_expiry_of(q, &n.entry, &record, &m) <= now_ms) {
            queue_next_take(q, &n);
            q->ready_bytes -= MIN_OF(q->ready_bytes, m.body.len);
            queue_expired(q, offset);
            continue;
        }
        if (err == 0 && GM_UNLIKELY(m.shared.size != 0))
            err = load_body(&r, q, take, &m);
        if (err == ERR_AGAIN) {
            if (c != NULL) {
                q->waiter = c;
                q->wait_cold = true;
            }
            break;
        }
        if (err == ERR_NOFILE) {
            take->stalled = true;
            if (c != NULL) {
                q->waiter = c;
                q->wait_cold = false;
                err = 0;
                queue_mark_timed(q, now_ms + 1000);
            }
            break;
        }
        if (err != 0) {
            q->failed = err;
            break;
        }
        d.redelivered = (n.entry.offset_flags & QUEUE_HANDLE_REDELIVERED) != 0 || offset < q->redeliver_below;
        if (d.redelivered && before == 0)
            before = 1;
        d.handle = (struct queue_handle){
            .offset_flags = (uint64_t)offset << 16 | (d.redelivered ? QUEUE_HANDLE_REDELIVERED : 0) |
                            before << 8 | queue_priority(q, m.priority, m.properties), /* it may come back to rings */
            .size = (uint32_t)m.body.len,
        };
        d.exchange = m.exchange;
        d.routing_key = m.routing_key;
        d.properties = m.properties;
        d.body = m.body;
        d.copy = copy_with_body(&r, &m);
        d.shared = m.body.data == NULL ? m.shared : (struct body_ref){0};
        d.delivery_count = before;
        d.returns = d.failures = 0;
        if (GM_UNLIKELY(d.redelivered) && q->spec.counts_returns)
            queue_set_delivery_count(q, &d);
        if (GM_UNLIKELY(m.failures != 0) && d.returns == 0 && q->spec.carries_failures) {
            d.returns = d.failures = m.failures; /* until its first requeue here, as in RabbitMQ */
            d.redelivered = true;
        }
        if (!take->deliver(take->arg, &d)) {
            refused = true;
            if (c != NULL)
                c->paused = true;
            break;
        }
        queue_next_take(q, &n);
        take->count++;
        q->redelivered += d.redelivered;
        deliver_to(q, c, no_ack, offset, (uint32_t)m.body.len);
    }
    take->copy_left = (r.copied && (refused || r.records.left != 0 || r.at < r.len)) || (refused && r.body != NULL);
    queue_reader_save(&r, q);
    queue_reader_close(&r);
    if (q->table->window.cap > (1u << 20))
        buf_fini(&q->table->window);
    if (err == 0 && q->on_disk && !take->stalled && take->count > 0) {
        bool outstanding = q->reserve_end != 0;

        queue_reserve(q);
        if (!outstanding && q->reserve_end != 0 && queue_flush(q) == 0)
            want_commit(q, take); /* early, so that nobody has to wait */
    }
    take->ready = q->ready;
    queue_mark_dirty(q);
    return err;
}

static void clear_results(struct queue_take *take)
{
    CHECK(take->max <= QUEUE_TAKE_MAX);
    take->count = 0;
    take->ready = 0;
    take->commit_added = take->stalled = take->copy_left = false;
}

/* The next message's bytes are being read for another consumer, who gets it. */
static bool reads_for_another(const struct queue *q, const struct queue_consumer *c)
{
    return q->waiter != NULL && q->waiter != c && q->wait_cold;
}

/* Among several, who has bytes read apart keeps one message set aside and comes by itself when they are there: dealt anew, the message could go to another, who would have them read again. */
static void end_grants(struct queue_consumer *c)
{
    struct queue *q = c->queue;
    uint32_t left = q->waiter == c && q->wait_cold && q->consumer_count > 1;

    q->granted = q->granted - c->granted + left;
    c->granted = left;
    queue_turn_update(c);
}

int queue_take(struct queue_consumer *c, struct queue_take *take, int64_t now_ms)
{
    struct queue *q = c->queue;
    int err;

    clear_results(take);
    c->told = false;
    if (q == NULL || c->paused || q->unclaimed)
        return 0;
    queue_see_time(q->table, now_ms);
    if (reads_for_another(q, c)) {
        if (c->granted != 0)
            queue_grants_return(c);
        return 0;
    }
    if (q->waiter == c)
        q->waiter = NULL;
    if (c->granted == 0) { /* it comes by itself, to try again */
        c->told = true;    /* no news of what it is about to hear */
        if (queue_reserve_stalls(q)) {
            queue_reserve(q);
            queue_flush(q);
        }
        queue_grant(q);
        c->told = false;
        if (q->waiter == c) { /* nothing granted, but it may find out what to wait for */
            err = take_some(q, c, c->no_ack, MIN_OF(take->max, 1u), take, now_ms);
            end_grants(c);
            return err;
        }
    }
    err = take_some(q, c, c->no_ack, MIN_OF(take->max, c->granted), take, now_ms);
    end_grants(c);
    return err;
}

int queue_get(struct queue *q, bool no_ack, struct queue_take *take, int64_t now_ms)
{
    int err = 0;

    clear_results(take);
    queue_see_time(q->table, now_ms);
    queue_touch(q, now_ms);
    if (q->spec.single_active && q->spec.yields) /* RabbitMQ refuses it for quorum queues alone */
        return ERR_LOCKED;
    if (q->granted == 0 || q->granted < q->ready) /* else a consumer with room was there first */
        err = take_some(q, NULL, no_ack, 1, take, now_ms);
    if (no_ack && take->count != 0 && q->on_disk)
        q->got_end = log_end(q->log) + 1; /* at the earliest: its settlement is not appended yet */
    /* Who took all without acknowledgements and was told "empty" finds none of it at the next leader. */
    if (err == 0 && take->count == 0 && !take->stalled &&
        queue_visible_end(q) < MIN_OF(q->got_end, log_end(q->log)))
        want_visible(q, take);
    return err;
}
