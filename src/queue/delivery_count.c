/* How often a message came back: for x-delivery-count, x-delivery-limit and delayed retries. Each return is a
 * record, so the counts and the time of the next try survive restarts and failovers. A delivery that is out
 * when its leader dies, and that nobody claims, is not counted: the log does not tell which those are. */
#include "queue/optional_state.h"

#define FREE UINT64_MAX
#define HANDLE_COUNT_MAX 127u
#define DUE_AT_ONCE 4096

/* Its slot, or the free one that it would get. */
static struct queue_returns *slot_of(const struct queue_extra *x, int64_t offset)
{
    uint32_t i = (uint32_t)((uint64_t)offset * 0x9e3779b97f4a7c15ull >> 32);

    for (;; i++) {
        struct queue_returns *c = &x->returns[i & (x->returns_cap - 1)];

        if (c->handle.offset_flags == FREE || queue_handle_offset(&c->handle) == offset)
            return c;
    }
}

static struct queue_returns *find(const struct queue *q, int64_t offset)
{
    struct queue_returns *c;

    if (q->extra == NULL || q->extra->returns_cap == 0)
        return NULL;
    c = slot_of(q->extra, offset);
    return c->handle.offset_flags == FREE ? NULL : c;
}

static bool is_kept(const struct queue *q, const struct queue_returns *c)
{
    return c->handle.offset_flags != FREE && ackmap_is_live(&q->acks, queue_handle_offset(&c->handle));
}

void queue_returns_sweep(struct queue *q)
{
    struct queue_extra *x = q->extra;
    struct queue_returns *was = x->returns;
    uint32_t was_cap = x->returns_cap;

    x->returns_used = 0;
    for (uint32_t i = 0; i < was_cap; i++)
        x->returns_used += is_kept(q, &was[i]);
    for (x->returns_cap = 4; x->returns_cap <= 2 * x->returns_used;)
        x->returns_cap *= 2;
    x->returns = mem_alloc(x->returns_cap * sizeof(*was));
    memset(x->returns, 0xff, x->returns_cap * sizeof(*was));
    for (uint32_t i = 0; i < was_cap; i++) {
        if (is_kept(q, &was[i]))
            *slot_of(x, queue_handle_offset(&was[i].handle)) = was[i];
    }
    queue_memory_resized(sizeof(*was), was_cap, x->returns_cap);
    mem_free(was);
}

static void put(struct queue *q, const struct queue_returns *c)
{
    struct queue_extra *x = queue_extra(q);
    struct queue_returns *slot;

    if (x->returns_used >= x->returns_cap / 4 * 3)
        queue_returns_sweep(q);
    slot = slot_of(x, queue_handle_offset(&c->handle));
    x->returns_used += slot->handle.offset_flags == FREE;
    *slot = *c;
}

void queue_returns_encode(const struct queue_returns *c, struct buf *out)
{
    buf_put_uvarint(out, c->handle.offset_flags);
    buf_put_uvarint(out, c->handle.size);
    buf_put_uvarint(out, c->returns);
    buf_put_uvarint(out, c->failures);
    buf_put_uvarint(out, (uint64_t)c->ready_ms);
}

int queue_returns_apply(struct queue *q, struct slice value)
{
    struct reader r = reader_of(value);
    struct queue_returns c = {.handle.offset_flags = reader_uvarint(&r)};

    c.handle.size = (uint32_t)reader_uvarint(&r);
    c.returns = (uint32_t)reader_uvarint(&r);
    c.failures = (uint32_t)reader_uvarint(&r);
    c.ready_ms = (int64_t)reader_uvarint(&r);
    if (r.bad || c.handle.offset_flags > INT64_MAX || c.ready_ms < 0)
        return ERR_CORRUPT;
    put(q, &c);
    return 0;
}

/* The handle carries the count, so that a return that a gateway repeats to the next leader counts once. */
void queue_tell_returns(const struct queue *q, struct queue_delivery *d)
{
    const struct queue_returns *c = find(q, queue_handle_offset(&d->handle));

    d->returns = c == NULL ? 0 : c->returns;
    d->failures = c == NULL ? 0 : c->failures;
    d->handle.offset_flags &= ~(uint64_t)QUEUE_HANDLE_COUNT;
    d->handle.offset_flags |= MIN_OF(d->returns, HANDLE_COUNT_MAX) << 8;
}

static int64_t delay_of(const struct queue_spec *s, bool failed, uint32_t failures)
{
    int64_t times = MAX_OF(failures, 1u);

    if ((s->retry & (failed ? QUEUE_RETRY_FAILED : QUEUE_RETRY_RETURNED)) == 0)
        return 0;
    return times > s->retry_max_ms / s->retry_min_ms ? s->retry_max_ms : times * s->retry_min_ms;
}

static void wait_until(struct queue *q, int64_t offset, int64_t ready_ms)
{
    queue_timers_push(&q->extra->retries, (struct queue_timer){ready_ms, (uint64_t)offset});
    queue_mark_timed(q, ready_ms);
}

/* RabbitMQ up to 4.2 counts every return towards the limit, and clients rely on it to be rid of a message
 * that they nack. 4.3 tells a nack from a failure; so does a queue with its delayed retries. */
enum queue_fate queue_count_return(struct queue *q, const struct queue_handle *h, enum queue_settle how)
{
    int64_t offset = queue_handle_offset(h), delay;
    const struct queue_returns *known = find(q, offset);
    struct queue_returns c = known != NULL ? *known : (struct queue_returns){0};
    uint32_t at_delivery = (uint32_t)(h->offset_flags & QUEUE_HANDLE_COUNT) >> 8;
    bool failed = how != QUEUE_RETURN || q->spec.retry == 0;

    if (how == QUEUE_UNSEEN || !queue_may_extend(q) ||
        (at_delivery < HANDLE_COUNT_MAX && c.returns > at_delivery))
        return QUEUE_FATE_READY;
    c.handle = *h;
    c.returns += c.returns < UINT32_MAX;
    c.failures += failed && c.failures < UINT32_MAX;
    if (q->spec.delivery_limit >= 0 && c.failures > q->spec.delivery_limit)
        return QUEUE_FATE_DEAD;
    delay = delay_of(&q->spec, failed, c.failures);
    c.ready_ms = delay == 0 ? 0 : q->table->now_ms + delay;
    put(q, &c);
    if (q->on_disk) {
        buf_clear(&q->table->scratch);
        queue_returns_encode(&c, &q->table->scratch);
        queue_log_note(q, EFFECT_QUEUE_RETURNED, buf_slice(&q->table->scratch));
    }
    if (delay == 0)
        return QUEUE_FATE_READY;
    wait_until(q, offset, c.ready_ms);
    return QUEUE_FATE_WAITS;
}

/* All that is live is ready. In the order of the log, so that the cursor passes each offset once. */
void queue_retries_restore(struct queue *q)
{
    struct queue_extra *x = q->extra;
    struct queue_timers by_offset = {0};

    for (uint32_t i = 0; i < x->returns_cap; i++) {
        const struct queue_returns *c = &x->returns[i];

        if (is_kept(q, c) && c->ready_ms > q->table->now_ms)
            queue_timers_push(&by_offset, (struct queue_timer){queue_handle_offset(&c->handle), i});
    }
    while (by_offset.count > 0) {
        const struct queue_returns *c = &x->returns[queue_timers_pop(&by_offset).what];

        if (queue_claim(q, NULL, &c->handle))
            wait_until(q, queue_handle_offset(&c->handle), c->ready_ms);
    }
    queue_timers_fini(&by_offset);
}

void queue_retries_come_due(struct queue *q, int64_t now_ms)
{
    struct queue_timers *retries = &q->extra->retries;
    unsigned n = 0;

    for (; n < DUE_AT_ONCE && queue_timers_next(retries) <= now_ms; n++) {
        const struct queue_returns *c = find(q, (int64_t)queue_timers_pop(retries).what);

        if (c == NULL || !is_kept(q, c)) /* a client of a former leader has settled it */
            continue;
        q->unacked--;
        queue_requeue(q, &c->handle);
    }
    if (n == 0)
        return;
    queue_bound_length(q);
    queue_mark_dirty(q);
}

uint64_t queue_retries_purge(struct queue *q)
{
    uint64_t n = 0;

    while (q->extra != NULL && q->extra->retries.count > 0)
        n += queue_settle_one(q, (int64_t)queue_timers_pop(&q->extra->retries).what);
    q->unacked -= n;
    return n;
}
