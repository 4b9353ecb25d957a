/* Receives dead letters at the target queue, which remembers the last one from each source and drops
 * duplicates.
 *
 * A dead letter is identified by its intent's offset and timestamp; neither decreases within a log. However,
 * a log can lose its tail (an in-memory queue, `log.fsync: never`) and reuse offsets. The timestamp then
 * distinguishes new messages from old ones. */
#include "base/vec.h"
#include "queue/feature_state_checkpoint.h"

#define SWEEP_FROM 32 /* sources; then each time the count doubles */

/* Returns the source's index or its insertion point. */
static uint32_t source_index(const struct queue_extra *x, uint64_t id)
{
    uint32_t low = 0, high = x->source_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (x->sources[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void queue_source_encode(const struct queue_source *s, struct buf *out)
{
    buf_put_uvarint(out, s->id);
    buf_put_uvarint(out, (uint64_t)s->offset);
    buf_put_uvarint(out, (uint64_t)s->time_ms);
}

int queue_sources_apply(struct queue *q, struct slice value)
{
    struct queue_extra *x = queue_extra(q);
    struct reader r = reader_of(value);
    struct queue_source s = {.id = reader_uvarint(&r)};
    uint32_t i = source_index(x, s.id);
    bool known = i < x->source_count && x->sources[i].id == s.id;

    if (!r.bad && reader_left(&r) == 0) {
        if (known)
            memmove(&x->sources[i], &x->sources[i + 1], (--x->source_count - i) * sizeof(s));
        return 0;
    }
    s.offset = (int64_t)reader_uvarint(&r);
    s.time_ms = (int64_t)reader_uvarint(&r);
    if (r.bad || s.offset < 0 || s.time_ms < 0)
        return ERR_CORRUPT;
    if (!known) {
        VEC_RESERVE(x->sources, x->source_count, x->source_cap, 2);
        memmove(&x->sources[i + 1], &x->sources[i], (x->source_count++ - i) * sizeof(s));
    }
    x->sources[i] = s;
    return 0;
}

static void prune_sources(struct queue *q, const struct queue_receipt *r)
{
    struct queue_extra *x = q->extra;

    if (x->source_count < MAX_OF(SWEEP_FROM, 2 * x->sources_swept))
        return;
    for (uint32_t i = x->source_count; i-- > 0;) {
        uint8_t id[VARINT_MAX];
        struct slice value = slice_of(id, uvarint_put(id, x->sources[i].id));

        if (x->sources[i].id == r->source || !r->gone(r->arg, x->sources[i].id))
            continue;
        queue_log_effect(q, EFFECT_QUEUE_RECEIVED, value);
        (void)queue_sources_apply(q, value);
    }
    x->sources_swept = x->source_count;
}

bool queue_dead_letter_next(struct reader *r, struct queue_dead_letter *ret)
{
    uint64_t offset, time_ms;

    if (reader_left(r) == 0)
        return false;
    offset = reader_uvarint(r);
    time_ms = reader_uvarint(r);
    ret->filter = reader_uvarint(r);
    if (queue_message_decode(reader_lslice(r), &ret->m) != 0 || offset > INT64_MAX / 2 ||
        time_ms > INT64_MAX || ret->m.expire_at_ms > INT64_MAX / 4 || ret->m.properties.len < 2)
        r->bad = 1;
    ret->offset = (int64_t)offset;
    ret->time_ms = (int64_t)time_ms;
    return !r->bad;
}

static bool is_valid(struct slice letters)
{
    struct reader r = reader_of(letters);
    struct queue_dead_letter l;

    while (queue_dead_letter_next(&r, &l))
        ;
    return letters.len != 0 && !r.bad;
}

/* The first message opens the batch. */
static int receive_message(struct queue *q, struct queue_receipt *r, const struct queue_dead_letter *l,
                           int64_t now_ms)
{
    struct queue_message m = queue_message_of(&l->m);
    bool may_drop = r->when_full == QUEUE_FULL_DROPS;
    struct queue_filter filter;
    int err;

    if (l->filter != 0)
        m.filter = r->filter_of(r->arg, l->filter, m.properties, &filter);
    queue_see_time(q->table, now_ms);
    if (queue_lacks_room_for_keys(q, &m))
        return ERR_NOMEM;
    if (!q->forwarding) {
        err = queue_lacks_room(q);
        if (err == ERR_NOSPACE && q->ready == 0 && queue_relay_may_use_reserve(q))
            err = 0;
        if (err != 0 || (err = queue_flush(q)) != 0)
            return err;
        q->forwarding = true;
    }
    /* A message that can never fit would block its backlog forever. The cast makes -1 (no limit) the
     * maximum. */
    m.may_overshoot = l->m.body.len > (uint64_t)q->spec.max_length_bytes && !queue_refuses_into_letters(q);
    m.ignores_limit = r->when_full == QUEUE_FULL_ACCEPTS && !queue_refuses_into_letters(q);
    err = queue_publish(q, &m, now_ms, NULL);
    r->dropped += err == ERR_LIMIT && may_drop && !queue_refuses_into_letters(q);
    return err == ERR_LIMIT && (may_drop || queue_refuses_into_letters(q)) ? 0 : err;
}

/* The record shares the messages' batch, so they are logged atomically. */
static int end_batch(struct queue *q, const struct queue_source *last)
{
    struct buf value = {0};
    int err;

    queue_source_encode(last, &value);
    queue_log_effect(q, EFFECT_QUEUE_RECEIVED, buf_slice(&value));
    err = queue_flush(q);
    if (err == 0)
        err = queue_sources_apply(q, buf_slice(&value));
    buf_fini(&value);
    return err;
}

int queue_message_batch_take(struct queue *q, struct queue_receipt *r, int64_t now_ms)
{
    struct queue_source last = {.id = r->source, .offset = -1};
    struct reader in = reader_of(r->letters);
    struct queue_extra *x = queue_extra(q);
    uint32_t i = source_index(x, r->source);
    bool taken = false;
    struct queue_dead_letter l;
    int err = q->failed;

    if (!is_valid(r->letters))
        return ERR_MALFORMED;
    if (queue_has_ended(q))
        return ERR_AGAIN;
    if (q->unclaimed && queue_refuses_when_full(q)) /* length not known yet; the sender retries */
        return ERR_AGAIN;
    if (i < x->source_count && x->sources[i].id == r->source)
        last = x->sources[i];
    r->end = 0;
    r->dropped = 0;
    while (err == 0 && queue_dead_letter_next(&in, &l)) {
        if (l.offset > last.offset || l.time_ms > last.time_ms) {
            err = receive_message(q, r, &l, now_ms);
            if (err != 0)
                break;
            taken = true;
            last.offset = l.offset;
            last.time_ms = MAX_OF(last.time_ms, l.time_ms);
        }
        r->end = l.offset + 1;
    }
    q->forwarding = false;
    if (!taken)
        return r->end != 0 ? 0 : err;
    err = end_batch(q, &last);
    prune_sources(q, r);
    queue_bound_length(q);
    queue_mark_dirty(q);
    return err;
}
