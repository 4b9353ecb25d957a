/* The target's side of dead letters: it remembers the last one of each source, and drops repeats.
 *
 * A letter is known by the offset and the time of its intent, and neither goes back within a log. A log can
 * lose its tail, though (a queue in memory, `log.fsync: never`), and use the offsets again. Its new letters
 * are then told from the old ones by their time. */
#include "base/vec.h"
#include "queue/optional_state.h"

#define SWEEP_FROM 32 /* sources; then whenever they have doubled */

/* Where it is, or would be. */
static uint32_t place_of(const struct queue_extra *x, uint64_t id)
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
    uint32_t i = place_of(x, s.id);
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

static void forget_gone(struct queue *q, const struct queue_receipt *r)
{
    struct queue_extra *x = q->extra;

    if (x->source_count < MAX_OF(SWEEP_FROM, 2 * x->sources_swept))
        return;
    for (uint32_t i = x->source_count; i-- > 0;) {
        uint8_t id[VARINT_MAX];
        struct slice value = slice_of(id, uvarint_put(id, x->sources[i].id));

        if (x->sources[i].id == r->source || !r->gone(r->arg, x->sources[i].id))
            continue;
        queue_log_note(q, EFFECT_QUEUE_RECEIVED, value);
        (void)queue_sources_apply(q, value);
    }
    x->sources_swept = x->source_count;
}

bool queue_letter_next(struct reader *r, struct queue_letter *ret)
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

static bool is_sound(struct slice letters)
{
    struct reader r = reader_of(letters);
    struct queue_letter l;

    while (queue_letter_next(&r, &l))
        ;
    return letters.len != 0 && !r.bad;
}

/* The first one opens the batch. */
static int take_letter(struct queue *q, struct queue_receipt *r, const struct queue_letter *l, int64_t now_ms)
{
    struct queue_message m = queue_message_of(&l->m);
    struct queue_filter filter;
    int err;

    if (l->filter != 0)
        m.filter = r->filter_of(r->arg, l->filter, m.properties, &filter);
    queue_see_time(q->table, now_ms);
    if (queue_lacks_room_for_keys(q, &m))
        return ERR_NOMEM;
    if (!q->forwarding) {
        err = queue_lacks_room(q);
        if (err == ERR_NOSPACE && q->ready == 0 && queue_letters_may_trickle(q))
            err = 0;
        if (err != 0 || (err = queue_flush(q)) != 0)
            return err;
        q->forwarding = true;
    }
    /* One that can never fit would hold up its lane for ever. No limit, -1, is the highest. */
    m.may_overshoot = l->m.body.len > (uint64_t)q->spec.max_length_bytes && !queue_refuses_into_letters(q);
    err = queue_publish(q, &m, now_ms, NULL);
    r->dropped += err == ERR_LIMIT && r->may_drop && !queue_refuses_into_letters(q);
    return err == ERR_LIMIT && (r->may_drop || queue_refuses_into_letters(q)) ? 0 : err;
}

/* The record goes into the batch of the messages: the log has both, or neither. */
static int end_batch(struct queue *q, const struct queue_source *last)
{
    struct buf value = {0};
    int err;

    queue_source_encode(last, &value);
    queue_log_note(q, EFFECT_QUEUE_RECEIVED, buf_slice(&value));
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
    uint32_t i = place_of(x, r->source);
    bool taken = false;
    struct queue_letter l;
    int err = q->failed;

    if (!is_sound(r->letters))
        return ERR_MALFORMED;
    if (q->unclaimed && queue_refuses_when_full(q)) /* its length is not known yet, and letters can wait */
        return ERR_AGAIN;
    if (i < x->source_count && x->sources[i].id == r->source)
        last = x->sources[i];
    r->end = 0;
    r->dropped = 0;
    while (err == 0 && queue_letter_next(&in, &l)) {
        if (l.offset > last.offset || l.time_ms > last.time_ms) {
            err = take_letter(q, r, &l, now_ms);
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
    forget_gone(q, r);
    queue_bound_length(q);
    queue_mark_dirty(q);
    return err;
}
