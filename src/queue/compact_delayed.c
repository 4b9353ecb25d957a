/* Log compaction for queues that only delay messages. A few long delays would pin segments whose other
 * messages are gone. Such messages are rewritten at the end of the log with their original due time, and the
 * next checkpoint deletes their segments.
 *
 * One batch holds the copies and settles the originals, which leave memory only after it is logged. Followers
 * and replay see ordinary messages and acknowledgements.
 *
 * Each message that becomes due earns a credit of half its size, which bounds the I/O. */
#include "queue/feature_state_checkpoint.h"

enum {
    AFTER_MS = 5000, /* delay from a message's expiry to a pass */
    SOON_MS = 60000, /* skip segments that are due within this time */
    SPARSE = 8,      /* minimum records per live message in a segment */
    RECORD_BYTES = 64,
    READ_BYTES = 4096,
    STEP_MESSAGES = 256, /* per lock acquisition */
    STEP_BYTES = 1 << 20,
};

struct step {
    int64_t end; /* of the segment */
    struct moved {
        int64_t from, to, due_ms;
        size_t size;
    } moved[STEP_MESSAGES];
    unsigned count;
    struct log_span cold;
};

void queue_compact_earn(struct queue *q, size_t size)
{
    struct queue_extra *x = q->extra;

    if (q->spec.delay_of == NULL || !q->on_disk)
        return;
    x->compact_credit += (int64_t)(size + RECORD_BYTES) / 2;
    if (x->compact_ms != 0)
        return;
    x->compact_ms = q->table->now_ms + AFTER_MS;
    queue_mark_timed(q, x->compact_ms);
}

/* An oversized segment contains a large message, which must not be read under the lock. */
static bool worth_compacting(const struct queue *q, const struct log_segment_info *s)
{
    uint64_t live;

    if (s->active || s->next <= q->extra->compact_at || s->bytes > QUEUE_SEGMENT_BYTES + 2 * QUEUE_LONG)
        return false;
    live = ackmap_count_live(&q->acks, s->base, s->next);
    return live != 0 && live * SPARSE <= (uint64_t)(s->next - s->base);
}

/* Moves compact_at to the next segment worth compacting. Returns its end offset, or 0 if there is none. */
static int64_t find_segment(struct queue *q)
{
    size_t count;
    struct log_segment_info *all = queue_segments(q, &count);
    int64_t end = 0;

    for (size_t i = 0; i < count && end == 0; i++) {
        if (worth_compacting(q, &all[i])) {
            q->extra->compact_at = MAX_OF(q->extra->compact_at, all[i].base);
            end = all[i].next;
        }
    }
    mem_free(all);
    return end;
}

static void add_copy(struct queue *q, struct step *s, int64_t from, const struct queue_message_view *m)
{
    struct queue_pending *p = queue_pending_open(q);
    struct queue_message copy = queue_message_of(m);
    struct slice parts[QUEUE_MESSAGE_PARTS + 1];
    uint8_t head[QUEUE_MESSAGE_HEAD_MAX];
    size_t n = queue_message_encode(&copy, 0, head, parts); /* due time is absolute, since 1970 */
    int64_t to = p->base + p->batch.count;

    effect_add_parts(&p->fx, EFFECT_QUEUE_MESSAGE, QUEUE_LOG_DB, SLICE_NONE, parts, n);
    ackmap_add_live(&q->acks, to);
    q->ready++;
    s->moved[s->count++] = (struct moved){from, to, m->expire_at_ms, m->body.len};
}

/* The queue has no consumers, so all live messages are at or after the cursor. */
static int copy_some(struct queue *q, struct step *s)
{
    struct queue_extra *x = q->extra;
    int64_t soon_ms = MAX_OF(q->table->now_ms, log_last_timestamp(q->log)) + SOON_MS, span = -1;
    struct queue_reader r;
    size_t read = 0;
    int err = 0;

    queue_reader_init(&r);
    while (s->count < STEP_MESSAGES && read < STEP_BYTES) {
        int64_t offset = ackmap_next_live(&q->acks, MAX_OF(x->compact_at, q->head));
        struct queue_message_view m;
        struct record record;

        x->compact_at = MIN_OF(offset, s->end);
        if (offset >= s->end)
            break;
        err = queue_reader_find(&r, q, offset, READ_BYTES, q->tick_cold && read == 0, &record, &s->cold);
        if (err != 0 || (err = queue_message_read(&record, &m)) != 0)
            break;
        read += r.span.base == span ? 0 : r.len;
        span = r.span.base;
        x->compact_credit -= (int64_t)(m.body.len + RECORD_BYTES);
        if (m.expire_at_ms < soon_ms || m.body.len >= QUEUE_LONG || m.shared.size != 0) {
            x->compact_at = s->end;
            break;
        }
        add_copy(q, s, offset, &m);
        x->compact_at = offset + 1;
    }
    queue_reader_close(&r);
    q->tick_cold = false;
    return err;
}

/* Writes the ack record itself, because pending.c would keep the acknowledgements of a failed batch. */
static int settle_originals(struct queue *q, const struct step *s)
{
    struct buf *ranges = &q->table->scratch;
    int64_t at = 0;
    int err;

    buf_clear(ranges);
    for (unsigned i = 0; i < s->count; at = s->moved[i++].from + 1) {
        buf_put_uvarint(ranges, (uint64_t)(s->moved[i].from - at));
        buf_put_uvarint(ranges, 1);
    }
    queue_log_effect(q, EFFECT_QUEUE_ACK, buf_slice(ranges));
    err = queue_flush(q);
    if (err != 0)
        return err;
    for (unsigned i = 0; i < s->count; i++) {
        const struct moved *m = &s->moved[i];

        CHECK(ackmap_settle(&q->acks, m->from));
        q->ready--;
        queue_note_expiry(q, m->to, m->due_ms, m->size);
    }
    q->next_expiry = 0; /* the head may have changed */
    q->ttl_end = q->acks.end;
    q->has_ttl = true;
    q->extra->compacted = true;
    return 0;
}

/* Returns true if the pass continues. */
static bool step(struct queue *q)
{
    struct step s = {0};
    bool logged;
    int err;

    if (q->failed != 0 || q->extra->compact_credit <= 0 || queue_lacks_room(q) != 0 || queue_flush(q) != 0 ||
        q->pending != NULL)
        return false;
    s.end = find_segment(q);
    if (s.end == 0) {
        q->extra->compact_at = 0;
        return false;
    }
    err = copy_some(q, &s);
    logged = s.count == 0 || settle_originals(q, &s) == 0;
    queue_expiry_stopped(q, err, &s.cold);
    return logged && (err == 0 || err == ERR_AGAIN);
}

void queue_compact(struct queue *q, int64_t now_ms)
{
    struct queue_extra *x = q->extra;

    if (x->compact_ms == 0 || x->compact_ms > now_ms || q->warm != NULL || q->forwarding || step(q))
        return;
    x->compact_ms = 0;
    if (x->compacted) /* force a checkpoint: the log may stay idle for long */
        q->bytes_since = MAX_OF(q->bytes_since, q->table->options.checkpoint_bytes);
    x->compacted = false;
    queue_mark_timed(q, now_ms);
}
