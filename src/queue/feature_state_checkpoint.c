/* Allocates, replays and checkpoints the state in feature_state_checkpoint.h. Checkpoint section, since version 3:
 *
 *   lslice dead list, as in a QUEUE_DEAD record
 *   uvarint n, n x backlog: uvarint target; its intents as chunks, like the live offsets
 *   uvarint n, n x lslice source, as in a QUEUE_RECEIVED record
 *   uvarint n, n x lslice counts, as in a QUEUE_RETURNED record
 *   uvarint n, n x span: uvarint first offset << 16 | length; uvarint time */
#include "queue/feature_state_checkpoint.h"

struct queue_extra *queue_extra(struct queue *q)
{
    if (q->extra == NULL)
        q->extra = mem_zalloc(sizeof(*q->extra));
    return q->extra;
}

void queue_extra_free(struct queue *q)
{
    struct queue_extra *x = q->extra;

    if (x == NULL)
        return;
    queue_ring_fini(&x->dead);
    for (uint32_t i = 0; i < x->backlog_count; i++)
        ackmap_fini(&x->backlogs[i].intents);
    mem_free(x->backlogs);
    mem_free(x->sources);
    queue_memory_resized(x->returns.entry_size, x->returns.cap, 0);
    map_fini(&x->returns);
    queue_timers_fini(&x->retries);
    queue_timers_fini(&x->spans);
    mem_free(x);
    q->extra = NULL;
}

size_t queue_extra_memory(const struct queue *q)
{
    const struct queue_extra *x = q->extra;
    size_t bytes;

    if (x == NULL)
        return 0;
    bytes = sizeof(*x) + x->dead.cap * sizeof(*x->dead.entries) + x->backlog_cap * sizeof(*x->backlogs) +
            x->source_cap * sizeof(*x->sources) + x->returns.cap * x->returns.entry_size +
            (x->retries.cap + x->spans.cap) * sizeof(struct queue_timer);
    for (uint32_t i = 0; i < x->backlog_count; i++)
        bytes += ackmap_memory(&x->backlogs[i].intents);
    return bytes;
}

void queue_log_effect(struct queue *q, enum effect_kind kind, struct slice value)
{
    struct queue_pending *p = queue_pending_open(q);

    effect_add(&p->fx, kind, QUEUE_LOG_DB, SLICE_NONE, value);
    ackmap_add_settled(&q->acks, p->base + p->batch.count - 1);
}

int queue_extra_apply(struct queue *q, const struct effect *e, int64_t offset)
{
    switch (e->kind) {
    case EFFECT_QUEUE_ROUTED:
        return queue_dead_apply_routed(q, e->value);
    case EFFECT_QUEUE_INTENT:
        return queue_backlogs_apply_intent(q, e->value, offset);
    case EFFECT_QUEUE_DONE:
        return queue_backlogs_apply_done(q, e->value);
    case EFFECT_QUEUE_RECEIVED:
        return queue_sources_apply(q, e->value);
    case EFFECT_QUEUE_RETURNED:
        return queue_returns_apply(q, e->value);
    case EFFECT_QUEUE_REFUSED:
        return 0;
    default:
        return ERR_CORRUPT;
    }
}

/* ---- checkpoints ---- */

static void put_item(struct buf *out, struct buf *item)
{
    buf_put_lslice(out, buf_slice(item));
    buf_clear(item);
}

static void put_span(struct buf *out, const struct queue_timer *span)
{
    buf_put_uvarint(out, span->what);
    buf_put_uvarint(out, (uint64_t)span->at_ms);
}

void queue_extra_encode(struct queue *q, struct buf *out)
{
    const struct queue_extra *x = q->extra;
    struct buf item = {0};

    queue_dead_encode(x, 0, &item);
    put_item(out, &item);
    buf_put_uvarint(out, x->backlog_count);
    for (uint32_t i = 0; i < x->backlog_count; i++) {
        buf_put_uvarint(out, x->backlogs[i].target);
        queue_chunks_encode(&x->backlogs[i].intents, out);
    }
    buf_put_uvarint(out, x->source_count);
    for (uint32_t i = 0; i < x->source_count; i++) {
        queue_source_encode(&x->sources[i], &item);
        put_item(out, &item);
    }
    queue_returns_sweep(q);
    buf_put_uvarint(out, x->returns.count);
    for (const struct queue_returns *c = NULL; (c = map_next(&x->returns, c)) != NULL;) {
        queue_returns_encode(c, &item);
        put_item(out, &item);
    }
    buf_put_uvarint(out, x->spans.count + (x->open_span.what != 0));
    for (size_t i = 0; i < x->spans.count; i++)
        put_span(out, &x->spans.all[i]);
    if (x->open_span.what != 0)
        put_span(out, &x->open_span);
    buf_fini(&item);
}

static int decode_backlogs(struct queue *q, struct reader *r, int64_t end)
{
    uint64_t before = 0;

    for (uint64_t n = reader_uvarint(r); n > 0; n--) {
        uint64_t target = reader_uvarint(r);
        struct ackmap *intents;

        if (r->bad || target <= before)
            return ERR_CORRUPT;
        before = target;
        intents = &queue_backlog_get(q, target, 0)->intents;
        if (queue_chunks_decode(intents, r, (uint64_t)end) != 0)
            return ERR_CORRUPT;
    }
    return 0;
}

static int decode_items(struct queue *q, struct reader *r, int (*apply)(struct queue *, struct slice))
{
    int err = 0;

    for (uint64_t n = reader_uvarint(r); n > 0 && err == 0; n--)
        err = apply(q, reader_lslice(r));
    return err;
}

static int decode_spans(struct queue *q, struct reader *r)
{
    for (uint64_t n = reader_uvarint(r); n > 0; n--) {
        uint64_t what = reader_uvarint(r), at = reader_uvarint(r);

        if (r->bad || what > INT64_MAX || at > INT64_MAX)
            return ERR_CORRUPT;
        queue_timers_push(&queue_extra(q)->spans, (struct queue_timer){(int64_t)at, what});
    }
    return 0;
}

int queue_extra_decode(struct queue *q, struct reader *r, int64_t end)
{
    int err = queue_dead_decode(q, reader_lslice(r), 0, end);

    if (err == 0)
        err = decode_backlogs(q, r, end);
    if (err == 0)
        err = decode_items(q, r, queue_sources_apply);
    if (err == 0)
        err = decode_items(q, r, queue_returns_apply);
    return err != 0 ? err : decode_spans(q, r);
}

/* ---- log retention ---- */

void queue_extra_trim(struct queue *q, int64_t start, int64_t end)
{
    if (q->extra == NULL)
        return;
    queue_dead_trim(q->extra, start, end);
    queue_backlogs_trim(q->extra, start, end);
    if (end != INT64_MAX)
        queue_returns_sweep(q); /* these offsets will be reused */
}

int64_t queue_relay_first_offset(const struct queue *q)
{
    const struct queue_extra *x = q->extra;
    int64_t start = INT64_MAX;

    if (x == NULL)
        return start;
    if (x->dead.count != 0)
        start = x->dead_low;
    for (uint32_t i = 0; i < x->backlog_count; i++) {
        const struct ackmap *m = &x->backlogs[i].intents;

        if (m->live != 0)
            start = MIN_OF(start, ackmap_next_live(m, m->origin));
    }
    return start;
}

bool queue_relay_needs(const struct queue *q, int64_t from, int64_t to)
{
    const struct queue_extra *x = q->extra;

    if (x == NULL)
        return false;
    if (queue_dead_within(x, from, to) != 0)
        return true;
    for (uint32_t i = 0; i < x->backlog_count; i++) {
        const struct ackmap *m = &x->backlogs[i].intents;

        if (from < m->end && ackmap_next_live(m, MAX_OF(from, m->origin)) < MIN_OF(to, m->end))
            return true;
    }
    return false;
}

uint64_t queue_relay_count_within(const struct queue *q, int64_t from, int64_t to)
{
    const struct queue_extra *x = q->extra;
    uint64_t count = 0;

    if (x == NULL)
        return 0;
    for (uint32_t i = 0; i < x->backlog_count; i++)
        count = MAX_OF(count, ackmap_count_live(&x->backlogs[i].intents, from, to));
    return count + queue_dead_within(x, from, to);
}

/* ---- leader only ---- */

void queue_extra_enter(struct queue *q)
{
    if (q->extra == NULL)
        return;
    queue_retries_restore(q);
    if (queue_extra_due(q) != INT64_MAX)
        queue_mark_timed(q, queue_extra_due(q));
    if (queue_has_dead_letters(q))
        queue_relay_notify(q);
}

int64_t queue_extra_due(const struct queue *q)
{
    const struct queue_extra *x = q->extra;
    int64_t due;

    if (x == NULL)
        return INT64_MAX;
    due = MIN_OF(queue_timers_next(&x->retries), queue_timers_next(&x->spans));
    if (x->compact_ms != 0)
        due = MIN_OF(due, x->compact_ms);
    return x->open_span.what != 0 ? MIN_OF(due, x->open_span.at_ms) : due;
}
