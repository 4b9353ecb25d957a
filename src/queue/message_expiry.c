/* Expires messages with a per-message TTL at any position in the queue.
 *
 * A timer per message would cost 16 bytes each, so neighbours share one: a *span* is up to 64 offsets with
 * their earliest expiry time. When it fires, the span is read, due messages expire, and the timer is reset
 * for the rest. An early timer only costs a scan, so followers never postpone one. x-message-ttl needs no
 * spans, because the head always expires first (ready.c). */
#include "queue/feature_state_checkpoint.h"

#define SPAN_OFFSETS 64
#define SPAN_BYTES (64u << 10)
#define SWEEP_FROM 64          /* spans; then each time the count doubles */
#define BUDGET 2048            /* messages checked plus KiB read, per lock acquisition */
#define UNACKED_RECHECK_MS 500 /* recheck interval for an expired but unacked message */
#define DEAD_MAX 65536         /* expiry pauses above this many unrouted dead letters */

static int64_t first_of(const struct queue_timer *span)
{
    return (int64_t)(span->what >> 16);
}

static int64_t end_of(const struct queue *q, const struct queue_timer *span)
{
    return MIN_OF(first_of(span) + (int64_t)MIN_OF(span->what & 0xffff, (uint64_t)SPAN_OFFSETS), q->acks.end);
}

static int64_t next_live(const struct queue *q, int64_t from, int64_t end)
{
    while (from < end && !ackmap_is_live(&q->acks, from))
        from++;
    return from;
}

static bool has_live(const struct queue *q, const struct queue_timer *span)
{
    return next_live(q, first_of(span), end_of(q, span)) < end_of(q, span);
}

/* Drops spans without live messages. Most messages are consumed long before they expire. */
static void sweep(struct queue *q)
{
    struct queue_extra *x = q->extra;
    struct queue_timers was = x->spans;

    x->spans = (struct queue_timers){0};
    for (size_t i = 0; i < was.count; i++) {
        if (has_live(q, &was.all[i]))
            queue_timers_push(&x->spans, was.all[i]);
    }
    queue_timers_fini(&was);
    x->spans_swept = x->spans.count;
}

static void close_span(struct queue *q)
{
    struct queue_extra *x = q->extra;

    if (x->open_span.what == 0)
        return;
    queue_timers_push(&x->spans, x->open_span);
    x->open_span.what = 0;
    x->spans_swept = MIN_OF(x->spans_swept, x->spans.count);
    if (x->spans.count >= MAX_OF((size_t)SWEEP_FROM, 2 * x->spans_swept))
        sweep(q);
}

void queue_note_expiry(struct queue *q, int64_t offset, int64_t at_ms, size_t size)
{
    struct queue_extra *x = q->extra;
    int64_t first = x == NULL || x->open_span.what == 0 ? INT64_MAX : first_of(&x->open_span);

    if (offset < first || offset - first >= SPAN_OFFSETS || x->open_bytes + size > SPAN_BYTES) {
        x = queue_extra(q);
        close_span(q);
        first = offset;
        x->open_span.at_ms = at_ms;
        x->open_bytes = 0;
    }
    x->open_span.at_ms = MIN_OF(x->open_span.at_ms, at_ms);
    x->open_span.what = MAX_OF(x->open_span.what, (uint64_t)first << 16 | (uint64_t)(offset + 1 - first));
    x->open_bytes += size;
}

void queue_review_expiry(struct queue *q)
{
    int64_t length = MIN_OF(SPAN_BYTES / (q->average_size + 1) + 1, SPAN_OFFSETS);
    int64_t o = ackmap_next_live(&q->acks, q->acks.origin);

    for (; o < q->acks.end; o = ackmap_next_live(&q->acks, MIN_OF(o + length, q->acks.end))) {
        uint64_t what = (uint64_t)o << 16 | (uint64_t)MIN_OF(length, q->acks.end - o);

        queue_timers_push(&queue_extra(q)->spans, (struct queue_timer){q->table->now_ms, what});
    }
}

/* ---- expiring ---- */

struct expired_message {
    int64_t at_ms, offset;
    uint32_t size;
    uint8_t priority;
};

struct span_scan {
    struct expired_message due[SPAN_OFFSETS]; /* the earliest first */
    unsigned count;
    int64_t next_ms; /* earliest expiry of the rest */
    int budget;
};

static int read_span(struct queue *q, const struct queue_timer *span, int64_t now_ms, struct span_scan *l,
                     struct log_span *cold)
{
    int64_t end = end_of(q, span);
    struct queue_reader r;
    int err = 0;

    l->count = 0;
    l->next_ms = INT64_MAX;
    queue_reader_init(&r);
    for (int64_t o = next_live(q, first_of(span), end); o < end; o = next_live(q, o + 1, end)) {
        size_t want = MIN_OF((size_t)(end - o) * (q->average_size + 64), (size_t)SPAN_BYTES);
        struct queue_message_view m;
        struct record record;
        unsigned i = l->count;
        int64_t at;

        if ((err = queue_reader_find(&r, q, o, want, q->tick_cold, &record, cold)) != 0 ||
            (err = queue_message_read(&record, &m)) != 0)
            break;
        l->budget--;
        at = queue_expiry_of(q, &(struct queue_entry){0}, &record, &m);
        if (at > now_ms) {
            l->next_ms = MIN_OF(l->next_ms, at);
            continue;
        }
        for (l->count++; i > 0 && l->due[i - 1].at_ms > at; i--)
            l->due[i] = l->due[i - 1];
        l->due[i] = (struct expired_message){at, o, (uint32_t)m.body.len,
                                             queue_priority(q, m.priority, m.properties)};
    }
    l->budget -= (int)(r.len >> 10);
    if (r.open)
        q->tick_cold = false;
    queue_reader_close(&r);
    return err;
}

/* Returns false if the message is not in the ready state. */
static bool take_ready(struct queue *q, const struct expired_message *m, struct span_scan *l)
{
    if (q->rings == NULL ? m->offset >= q->head : queue_ring_remove(&q->rings[m->priority], m->offset))
        return true;
    for (size_t i = 0; i < q->heap.count; i++) {
        if (queue_entry_offset(&q->heap.entries[i]) == m->offset) {
            queue_heap_remove(&q->heap, i);
            l->budget -= (int)(i / 256);
            return true;
        }
    }
    l->budget -= (int)(q->heap.count / 256);
    return false;
}

static void expire_due(struct queue *q, struct span_scan *l, int64_t now_ms)
{
    for (unsigned i = 0; i < l->count; i++) {
        const struct expired_message *m = &l->due[i];

        if (!take_ready(q, m, l)) {
            l->next_ms = MIN_OF(l->next_ms, now_ms + UNACKED_RECHECK_MS);
            continue;
        }
        q->ready--;
        q->ready_bytes -= MIN_OF(q->ready_bytes, m->size);
        q->next_expiry = 0; /* the head may have changed */
        queue_expired(q, m->offset);
        queue_compact_earn(q, m->size);
    }
}

/* Returns true if no due span remains. */
static bool expire_spans(struct queue *q, int64_t now_ms)
{
    struct queue_extra *x = q->extra;
    struct span_scan l = {.budget = BUDGET};

    if (x->open_span.at_ms <= now_ms)
        close_span(q);
    if (queue_timers_next(&x->spans) > now_ms)
        return true;
    if (q->warm != NULL || q->failed != 0)
        return false;
    if (q->pending != NULL && q->pending->messages != 0)
        (void)queue_flush(q); /* the publisher gets any error */
    while (queue_timers_next(&x->spans) <= now_ms) {
        struct queue_timer span = x->spans.all[0];
        struct log_span cold;
        int err;

        if (l.budget-- <= 0)
            return false;
        err = read_span(q, &span, now_ms, &l, &cold);
        if (err != 0) {
            queue_expiry_stopped(q, err, &cold);
            return false;
        }
        queue_timers_pop(&x->spans);
        expire_due(q, &l, now_ms);
        if (l.next_ms != INT64_MAX)
            queue_timers_push(&x->spans, (struct queue_timer){l.next_ms, span.what});
    }
    return true;
}

void queue_expire(struct queue *q, int64_t now_ms)
{
    if (q->unclaimed)
        return;
    if (q->extra != NULL) {
        queue_retries_come_due(q, now_ms);
        if (q->extra->dead_count > DEAD_MAX || !expire_spans(q, now_ms))
            return;
        queue_compact(q, now_ms);
    }
    queue_expire_head(q, now_ms);
}
