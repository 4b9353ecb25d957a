#include "log/trimmed_producers.h"

#include "base/check.h"
#include "base/vec.h"
#include "log/private.h"
#include "log/trimmed_outbox_dedup.h"

struct log_producers {
    struct mutex
        mu; /* after the store's mutex, which appends need and which a scan must therefore not hold */
    struct trimmed_producers all;
    uint32_t generation;
};

/* ---- updates ---- */

void trimmed_producers_add(struct trimmed_producers *t, const struct trimmed_batch *b)
{
    VEC_RESERVE(t->batches, t->count, t->cap, 8);
    t->batches[t->count++] = *b;
}

void trimmed_producers_fini(struct trimmed_producers *t)
{
    mem_free(t->batches);
    *t = (struct trimmed_producers){0};
}

void trimmed_producers_encode(const struct trimmed_producers *t, struct buf *out)
{
    int64_t previous = t->from;

    buf_put_uvarint(out, (uint64_t)t->from);
    buf_put_uvarint(out, (uint64_t)t->summary.end);
    buf_put_uvarint(out, (uint64_t)t->summary.uneven_end);
    buf_put_uvarint(out, (uint64_t)t->summary.unexamined_end);
    buf_put_varint(out, t->summary.oldest_ms);
    buf_put_uvarint(out, t->count);
    for (size_t i = 0; i < t->count; i++) {
        const struct trimmed_batch *b = &t->batches[i];

        CHECK(b->end >= previous && b->end <= t->summary.end);
        buf_put_uvarint(out, (uint64_t)(b->end - previous));
        buf_put_uvarint(out, (uint64_t)b->producer_id);
        buf_put_uvarint(out, (uint64_t)b->epoch);
        buf_put_uvarint(out, (uint64_t)b->first_sequence);
        buf_put_uvarint(out, (uint64_t)b->last_sequence);
        buf_put_varint(out, b->timestamp);
        previous = b->end;
    }
}

static int64_t read_at_most(struct reader *r, int64_t max)
{
    uint64_t n = reader_uvarint(r);

    r->bad |= max < 0 || n > (uint64_t)max;
    return r->bad ? 0 : (int64_t)n;
}

bool trimmed_producers_decode(struct reader *r, struct trimmed_producers *ret)
{
    struct trimmed_batch b = {.end = read_at_most(r, INT64_MAX)};

    *ret = (struct trimmed_producers){.from = b.end};
    ret->summary.end = read_at_most(r, INT64_MAX);
    ret->summary.uneven_end = read_at_most(r, ret->summary.end);
    ret->summary.unexamined_end = read_at_most(r, ret->summary.end);
    ret->summary.oldest_ms = reader_varint(r);
    r->bad |= ret->from > ret->summary.end;
    for (uint64_t n = reader_uvarint(r); n > 0 && !r->bad; n--) {
        b.end += read_at_most(r, ret->summary.end - b.end);
        b.producer_id = read_at_most(r, LOG_OUTBOX_ID_MIN - 1);
        b.epoch = (int16_t)read_at_most(r, INT16_MAX);
        b.first_sequence = (int32_t)read_at_most(r, INT32_MAX);
        b.last_sequence = (int32_t)read_at_most(r, INT32_MAX);
        b.timestamp = reader_varint(r);
        r->bad |= b.end == ret->from;
        trimmed_producers_add(ret, &b);
    }
    return !r->bad;
}

/* The number of batches that end at or below the offset. */
static size_t count_to(const struct trimmed_producers *t, int64_t offset)
{
    size_t low = 0, high = t->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (t->batches[middle].end <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* ---- for the rest of this layer ---- */

void log_producers_apply(struct log *l, const struct trimmed_producers *update)
{
    struct log_producers *p = l->producers;

    if (p == NULL) {
        p = mem_zalloc(sizeof(*p));
        mutex_init(&p->mu);
        ASTORE(&l->producers, p);
    }
    mutex_lock(&p->mu);
    p->generation += update->from == 0;
    p->all.summary = update->summary;
    p->all.count = count_to(&p->all, update->from);
    for (size_t i = 0; i < update->count; i++)
        trimmed_producers_add(&p->all, &update->batches[i]);
    mutex_unlock(&p->mu);
}

void log_producers_list(struct buf *b, const struct log *l)
{
    struct log_producers *p = l->producers;

    if (p == NULL)
        return;
    mutex_lock(&p->mu);
    if (p->all.summary.end != 0)
        ledger_put_producers(b, l, &p->all);
    mutex_unlock(&p->mu);
}

void log_producers_free(struct log *l)
{
    if (l->producers == NULL)
        return;
    trimmed_producers_fini(&l->producers->all);
    mutex_fini(&l->producers->mu);
    mem_free(l->producers);
}

/* ---- for other layers ---- */

void log_producers_save(struct log *l, const struct trimmed_producers *update)
{
    if (l->memory)
        return;
    mutex_lock(&l->store->mutex);
    log_producers_apply(l, update);
    if (l->number != 0) /* otherwise it is saved when the log is first listed */
        ledger_put_producers(&l->store->pending, l, update);
    mutex_unlock(&l->store->mutex);
}

void log_producers_get(struct log *l, int64_t from, int64_t start, struct trimmed_producers *ret)
{
    struct log_producers *p = ALOAD(&l->producers);
    struct trimmed_summary *s = &ret->summary;

    *ret = (struct trimmed_producers){0};
    if (p == NULL)
        return;
    mutex_lock(&p->mu);
    *s = p->all.summary;
    s->end = MIN_OF(s->end, start);
    s->uneven_end = MIN_OF(s->uneven_end, start);
    s->unexamined_end = MIN_OF(s->unexamined_end, start);
    ret->from = MIN_OF(MAX_OF(from, 0), s->end);
    for (size_t i = count_to(&p->all, ret->from), end = count_to(&p->all, start); i < end; i++)
        trimmed_producers_add(ret, &p->all.batches[i]);
    mutex_unlock(&p->mu);
}

void log_producers_put(struct log *l, int64_t from, int64_t start, struct buf *out)
{
    struct trimmed_producers part;

    log_producers_get(l, from, start, &part);
    if (part.from < part.summary.end) {
        buf_put_uvarint(out, LOG_PRODUCERS_FOLLOW);
        trimmed_producers_encode(&part, out);
    }
    trimmed_producers_fini(&part);
}

int64_t log_producers_end(struct log *l)
{
    struct trimmed_producers none;

    log_producers_get(l, INT64_MAX, INT64_MAX, &none);
    return none.summary.end;
}

uint32_t log_producers_generation(struct log *l)
{
    struct log_producers *p = ALOAD(&l->producers);
    uint32_t generation;

    if (p == NULL)
        return 0;
    mutex_lock(&p->mu);
    generation = p->generation;
    mutex_unlock(&p->mu);
    return generation;
}

void log_producers_filter(struct log *l, bool (*keep)(const struct trimmed_batch *b, void *arg), void *arg)
{
    struct log_producers *p = ALOAD(&l->producers);
    size_t kept = 0;

    if (p == NULL)
        return;
    mutex_lock(&p->mu);
    for (size_t i = 0; i < p->all.count; i++)
        if (keep(&p->all.batches[i], arg))
            p->all.batches[kept++] = p->all.batches[i];
    p->all.count = kept;
    if (kept < p->all.cap / 4) {
        p->all.cap = 2 * kept + 1;
        p->all.batches = mem_realloc(p->all.batches, p->all.cap * sizeof(p->all.batches[0]));
    }
    mutex_unlock(&p->mu);
}
