/* Counts requeues per message, for x-delivery-count, x-delivery-limit and delayed retries. Each requeue is
 * logged, so counts and retry times survive restarts and failovers. A delivery that is in flight when the
 * leader dies and is never claimed is not counted, because the log does not identify it. */
#include "queue/feature_state_checkpoint.h"

#define HANDLE_COUNT_MAX 127u
#define DUE_PER_STEP 4096

static struct queue_returns *find(const struct queue *q, int64_t offset)
{
    return q->extra == NULL ? NULL : map_lookup(&q->extra->returns, (uint64_t)offset);
}

static struct queue_handle handle_of(const struct queue_returns *c)
{
    return (struct queue_handle){.offset_flags = map_key(&c->offset) << 16 | c->flags, .size = c->size};
}

static bool is_live(const void *entry, const void *queue)
{
    return ackmap_is_live(&((const struct queue *)queue)->acks, (int64_t)map_key(entry));
}

static bool is_needed(const void *entry, const void *queue)
{
    const struct queue_returns *c = entry;
    const struct queue *q = queue;
    int64_t offset = (int64_t)map_key(entry);

    return is_live(c, q) ||
           (c->dead && q->extra->dead_count != 0 && offset >= q->extra->dead_low && offset < q->acks.end);
}

void queue_returns_set_dead(struct queue_extra *x, int64_t first, int64_t end, bool dead)
{
    for (int64_t offset = first; offset < end && x->returns.count != 0; offset++) {
        struct queue_returns *c = map_lookup(&x->returns, (uint64_t)offset);

        if (c != NULL)
            c->dead = dead;
    }
}

/* As in RabbitMQ 4.2, a requeue that the client requested is not passed on. */
void queue_add_failures(const struct queue *q, int64_t offset, enum queue_death reason, uint32_t *failures)
{
    const struct queue_returns *c = find(q, offset);
    uint64_t sum = (uint64_t)*failures + (c == NULL ? 0 : c->abandoned);

    sum += reason == QUEUE_REJECTED;
    *failures = (uint32_t)MIN_OF(sum, (uint64_t)UINT32_MAX);
}

void queue_returns_sweep(struct queue *q)
{
    struct map *m = &q->extra->returns;
    size_t old_cap = m->cap;

    m->entry_size = sizeof(struct queue_returns); /* so that the first allocation is counted here, too */
    map_rebuild(m, is_needed, q);
    queue_memory_resized(m->entry_size, old_cap, m->cap);
}

/* Completes `c` from the handle and stores it. */
static void put(struct queue *q, const struct queue_handle *h, struct queue_returns *c)
{
    struct map *m = &queue_extra(q)->returns;
    struct queue_returns *entry;

    if (map_is_full(m))
        queue_returns_sweep(q);
    entry = map_insert(m, (uint64_t)queue_handle_offset(h), sizeof(*entry));
    c->offset = entry->offset;
    c->flags = (uint16_t)h->offset_flags;
    c->size = h->size;
    *entry = *c;
}

void queue_returns_encode(const struct queue_returns *c, struct buf *out)
{
    buf_put_uvarint(out, handle_of(c).offset_flags);
    buf_put_uvarint(out, c->size);
    buf_put_uvarint(out, c->returns);
    buf_put_uvarint(out, c->failures);
    buf_put_uvarint(out, (uint64_t)c->ready_ms);
    if (c->abandoned != 0)
        buf_put_u8(out, c->abandoned);
}

int queue_returns_apply(struct queue *q, struct slice value)
{
    struct reader r = reader_of(value);
    struct queue_handle h = {.offset_flags = reader_uvarint(&r)};
    struct queue_returns c;

    h.size = (uint32_t)reader_uvarint(&r);
    c.returns = (uint32_t)reader_uvarint(&r);
    c.failures = (uint32_t)reader_uvarint(&r);
    c.ready_ms = (int64_t)reader_uvarint(&r);
    c.abandoned = reader_left(&r) > 0 ? reader_u8(&r) : 0;
    if (r.bad || h.offset_flags > INT64_MAX || c.ready_ms < 0)
        return ERR_CORRUPT;
    c.dead = !ackmap_is_live(&q->acks, queue_handle_offset(&h)); /* only in a checkpoint */
    put(q, &h, &c);
    return 0;
}

/* The handle carries the count, so a requeue that a gateway resends to the next leader counts once. */
void queue_set_delivery_count(const struct queue *q, struct queue_delivery *d)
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

static void put_and_log(struct queue *q, const struct queue_handle *h, struct queue_returns *c)
{
    put(q, h, c);
    if (q->on_disk) {
        buf_clear(&q->table->scratch);
        queue_returns_encode(c, &q->table->scratch);
        queue_log_effect(q, EFFECT_QUEUE_RETURNED, buf_slice(&q->table->scratch));
    }
}

static bool exceeds_limit(const struct queue *q, uint32_t failures)
{
    return q->spec.delivery_limit >= 0 && failures > q->spec.delivery_limit;
}

bool queue_has_implicit_limit(const struct queue *q)
{
    return q->spec.implicit_limit;
}

bool queue_requeues_without_limit(const struct queue *q, int64_t offset)
{
    const struct queue_returns *c = find(q, offset);

    return q->spec.delivery_limit < 0 || (c != NULL && exceeds_limit(q, c->failures));
}

static bool counts_as_abandoned(const struct queue *q, enum queue_settle how)
{
    return how == QUEUE_REQUEUE && q->spec.carries_failures;
}

/* RabbitMQ up to 4.2 counts every requeue towards the limit, and clients rely on that to drop messages they
 * nack. 4.3 distinguishes a nack from a failure, and so does a queue with delayed retries. */
enum queue_fate queue_count_return(struct queue *q, const struct queue_handle *h, enum queue_settle how)
{
    int64_t offset = queue_handle_offset(h), delay;
    const struct queue_returns *known = find(q, offset);
    struct queue_returns c = known != NULL ? *known : (struct queue_returns){0};
    uint32_t at_delivery = (uint32_t)(h->offset_flags & QUEUE_HANDLE_COUNT) >> 8;
    bool failed = how != QUEUE_RETURN || q->spec.retry == 0;

    if (how == QUEUE_UNSEEN || (at_delivery < HANDLE_COUNT_MAX && c.returns > at_delivery))
        return QUEUE_FATE_READY;
    c.returns += c.returns < UINT32_MAX;
    c.failures += failed && c.failures < UINT32_MAX;
    c.abandoned += counts_as_abandoned(q, how) && c.abandoned < UINT8_MAX;
    if (exceeds_limit(q, c.failures) && (q->spec.dead_letters || !q->spec.implicit_limit)) {
        if (c.abandoned != 0)
            put_and_log(q, h, &c);
        return QUEUE_FATE_DEAD;
    }
    delay = delay_of(&q->spec, failed, c.failures);
    c.ready_ms = delay == 0 ? 0 : q->table->now_ms + delay;
    put_and_log(q, h, &c);
    if (delay == 0)
        return QUEUE_FATE_READY;
    wait_until(q, offset, c.ready_ms);
    return QUEUE_FATE_WAITS;
}

/* All live messages are ready at this point. Claims in log order, so the cursor passes each offset once. */
void queue_retries_restore(struct queue *q)
{
    struct queue_extra *x = q->extra;
    struct queue_timers by_offset = {0};

    for (const struct queue_returns *c = NULL; (c = map_next(&x->returns, c)) != NULL;)
        if (is_live(c, q) && c->ready_ms > q->table->now_ms)
            queue_timers_push(&by_offset,
                              (struct queue_timer){(int64_t)map_key(&c->offset), map_key(&c->offset)});
    while (by_offset.count > 0) {
        const struct queue_returns *c = find(q, (int64_t)queue_timers_pop(&by_offset).what);
        struct queue_handle h = handle_of(c);

        if (queue_claim(q, NULL, &h))
            wait_until(q, queue_handle_offset(&h), c->ready_ms);
    }
    queue_timers_fini(&by_offset);
}

void queue_retries_come_due(struct queue *q, int64_t now_ms)
{
    struct queue_timers *retries = &q->extra->retries;
    unsigned n = 0;

    for (; n < DUE_PER_STEP && queue_timers_next(retries) <= now_ms; n++) {
        const struct queue_returns *c = find(q, (int64_t)queue_timers_pop(retries).what);
        struct queue_handle h;

        if (c == NULL || !is_live(c, q)) /* a client of a former leader has settled it */
            continue;
        q->unacked--;
        h = handle_of(c);
        queue_requeue(q, &h, QUEUE_REQUEUE);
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
