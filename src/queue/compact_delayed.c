/* Gathering: in a queue that only makes messages wait, a few long delays would keep every segment in which
 * the short ones around them have passed. So they are written again at the end of the log, with the time that
 * they had, and their segments go with the next checkpoint.
 *
 * One batch has the copies and settles the originals, and memory lets go of those only when the log has it.
 * To followers and to replay these are messages and acknowledgements like any.
 *
 * Messages that come due pay for it with half of their size, which bounds what is read and written. */
#include "queue/optional_state.h"

enum {
    AFTER_MS = 5000, /* from a message's end to a pass over the log */
    SOON_MS = 60000, /* a segment that waits for no longer is left alone */
    SPARSE = 8,      /* records of a segment for each message that is left, at least */
    RECORD_BYTES = 64,
    READ_BYTES = 4096,
    STEP_MESSAGES = 256, /* in one hold of the lock */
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

void queue_gather_earn(struct queue *q, size_t size)
{
    struct queue_extra *x = q->extra;

    if (q->spec.delay_of == NULL || !q->on_disk)
        return;
    x->gather_credit += (int64_t)(size + RECORD_BYTES) / 2;
    if (x->gather_ms != 0)
        return;
    x->gather_ms = q->table->now_ms + AFTER_MS;
    queue_mark_timed(q, x->gather_ms);
}

/* One that is longer than segments are has a long message, which is not to be read under the lock. */
static bool is_worth_it(const struct queue *q, const struct log_segment_info *s)
{
    uint64_t live;

    if (s->active || s->next <= q->extra->gather_at || s->bytes > QUEUE_SEGMENT_BYTES + 2 * QUEUE_LONG)
        return false;
    live = ackmap_count_live(&q->acks, s->base, s->next);
    return live != 0 && live * SPARSE <= (uint64_t)(s->next - s->base);
}

/* Puts gather_at into the next segment that is worth it, and returns where that ends; 0: there is none. */
static int64_t find_segment(struct queue *q)
{
    size_t count;
    struct log_segment_info *all = queue_segments(q, &count);
    int64_t end = 0;

    for (size_t i = 0; i < count && end == 0; i++) {
        if (is_worth_it(q, &all[i])) {
            q->extra->gather_at = MAX_OF(q->extra->gather_at, all[i].base);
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
    size_t n = queue_message_encode(&copy, 0, head, parts); /* its time counts from 1970 */
    int64_t to = p->base + p->batch.count;

    effect_add_parts(&p->fx, EFFECT_QUEUE_MESSAGE, QUEUE_LOG_DB, SLICE_NONE, parts, n);
    ackmap_add_live(&q->acks, to);
    q->ready++;
    s->moved[s->count++] = (struct moved){from, to, m->expire_at_ms, m->body.len};
}

/* Nobody consumes, so all that is live lies at or behind the cursor. */
static int copy_some(struct queue *q, struct step *s)
{
    struct queue_extra *x = q->extra;
    int64_t soon_ms = MAX_OF(q->table->now_ms, log_last_timestamp(q->log)) + SOON_MS, span = -1;
    struct queue_reader r;
    size_t read = 0;
    int err = 0;

    queue_reader_init(&r);
    while (s->count < STEP_MESSAGES && read < STEP_BYTES) {
        int64_t offset = ackmap_next_live(&q->acks, MAX_OF(x->gather_at, q->head));
        struct queue_message_view m;
        struct record record;
        struct effect e;

        x->gather_at = MIN_OF(offset, s->end);
        if (offset >= s->end)
            break;
        err = queue_reader_find(&r, q, offset, READ_BYTES, q->tick_cold && read == 0, &record, &s->cold);
        if (err != 0 || (err = effect_read(&record, &e)) != 0 ||
            (err = queue_message_decode(e.value, &m)) != 0)
            break;
        read += r.span.base == span ? 0 : r.len;
        span = r.span.base;
        x->gather_credit -= (int64_t)(m.body.len + RECORD_BYTES);
        if (m.expire_at_ms < soon_ms || m.body.len >= QUEUE_LONG) {
            x->gather_at = s->end;
            break;
        }
        add_copy(q, s, offset, &m);
        x->gather_at = offset + 1;
    }
    queue_reader_close(&r);
    q->tick_cold = false;
    return err;
}

/* The record is written as in pending.c, which would keep the acknowledgements of a batch that fails. */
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
    queue_log_note(q, EFFECT_QUEUE_ACK, buf_slice(ranges));
    err = queue_flush(q);
    if (err != 0)
        return err;
    for (unsigned i = 0; i < s->count; i++) {
        const struct moved *m = &s->moved[i];

        CHECK(ackmap_settle(&q->acks, m->from));
        q->ready--;
        queue_note_expiry(q, m->to, m->due_ms, m->size);
    }
    q->next_expiry = 0; /* the head may be another */
    q->ttl_end = q->acks.end;
    q->has_ttl = true;
    q->extra->gathered = true;
    return 0;
}

/* True: the pass goes on. */
static bool step(struct queue *q)
{
    struct step s = {0};
    bool logged;
    int err;

    if (q->failed != 0 || q->extra->gather_credit <= 0 || queue_lacks_room(q) != 0 || queue_flush(q) != 0 ||
        q->pending != NULL)
        return false;
    s.end = find_segment(q);
    if (s.end == 0) {
        q->extra->gather_at = 0;
        return false;
    }
    err = copy_some(q, &s);
    logged = s.count == 0 || settle_originals(q, &s) == 0;
    queue_expiry_stopped(q, err, &s.cold);
    return logged && (err == 0 || err == ERR_AGAIN);
}

void queue_gather(struct queue *q, int64_t now_ms)
{
    struct queue_extra *x = q->extra;

    if (x->gather_ms == 0 || x->gather_ms > now_ms || q->warm != NULL || q->forwarding || step(q))
        return;
    x->gather_ms = 0;
    if (x->gathered) /* a checkpoint is due, though nothing else may be written for long */
        q->bytes_since = MAX_OF(q->bytes_since, q->table->options.checkpoint_bytes);
    x->gathered = false;
    queue_mark_timed(q, now_ms);
}
