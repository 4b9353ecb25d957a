/* Publishing. */
#include "log/pager.h"
#include "queue/feature_state_checkpoint.h"

#define PENDING_BYTES_MAX (1u << 20) /* a batch larger than this is written at once */
#define LONG_BACKLOG 16384            /* messages */

/* RabbitMQ hands a message to a consumer with room at once, so it never counts towards a length limit. Here it is
 * ready until that consumer's turn. A queue may be over its limits by such messages, but by no more than this. */
#define PASSING_MESSAGES 4096
#define PASSING_BYTES (16u << 20)

static bool exceeds(const struct queue *q, uint64_t more, uint64_t more_bytes)
{
    const struct queue_spec *s = &q->spec;

    return (s->max_length >= 0 && q->ready > (uint64_t)s->max_length + more) ||
           (s->max_length_bytes >= 0 && q->ready_bytes > (uint64_t)s->max_length_bytes + more_bytes);
}

/* How many unsettled deliveries it may have. */
static uint32_t most_of(const struct queue_consumer *c)
{
    uint32_t most = c->prefetch != 0 ? c->prefetch : UINT32_MAX;

    return c->shared_prefetch != 0 ? MIN_OF(most, (uint32_t)c->shared_prefetch) : most;
}

/* How many messages consumers are about to take. The prefetch of one that lags does not tell that. */
static uint64_t room_of_consumers(const struct queue *q)
{
    uint64_t room = 0;

    if (!queue_has_taker(q) || (q->lagging && q->ready != 0))
        return 0;
    LIST_FOREACH (n, &q->consumers) {
        const struct queue_consumer *c = LIST_ENTRY(n, struct queue_consumer, node);
        uint32_t most = most_of(c);

        if (c->paused || (q->spec.single_active && (q->active != c || q->successor != NULL)))
            continue;
        room += most - MIN_OF(most, c->unsettled);
        if (room >= PASSING_MESSAGES)
            return PASSING_MESSAGES;
    }
    return room;
}

static bool leaves_no_room(const struct queue_spec *s, uint64_t n, uint64_t bytes)
{
    return (s->max_length >= 0 && n >= (uint64_t)s->max_length) ||
           (s->max_length_bytes >= 0 && bytes > (uint64_t)s->max_length_bytes);
}

/* With so many ready messages, for one more of which `size` bytes have to fit. The sizes of single ones are in the
 * log alone: those that pass count as average. */
static bool is_full(const struct queue *q, uint64_t n, uint64_t bytes, uint64_t size)
{
    uint64_t passing;

    if (!leaves_no_room(&q->spec, n, bytes + size))
        return false;
    passing = MIN_OF(n, room_of_consumers(q));
    return passing == 0 || leaves_no_room(&q->spec, n - passing, bytes - MIN_OF(bytes * passing / n, PASSING_BYTES) + size);
}

/* As in RabbitMQ, a quorum queue's length includes messages that wait in it. Dead letters ignore them, so
 * that queues in a retry cycle cannot block each other. */
static uint64_t limited_length(const struct queue *q)
{
    return q->ready + (q->spec.overshoots ? queue_waiting_count(q) : 0);
}

/* For queue_message.keeps_head. Consumers may leave before they take a message, so their room does not
 * count. The size of a queue that is adjusting to new limits is not known. */
static bool would_overflow(const struct queue *q, uint64_t size)
{
    if (q->spec.is_history || (q->spec.overflow == QUEUE_REJECT_PUBLISH && !queue_refuses_into_letters(q) && !q->unclaimed))
        return false;
    return q->adjusting || leaves_no_room(&q->spec, q->ready, q->ready_bytes + size);
}

/* The head is what consumers get, so dropping waits until they have it: queue_table_flush looks again. */
static bool is_over(const struct queue *q)
{
    return q->spec.overflow == QUEUE_DROP_HEAD && exceeds(q, 0, 0) &&
           (!queue_has_taker(q) || exceeds(q, PASSING_MESSAGES, PASSING_BYTES));
}

/* Whether a consumer has room for one more message behind those that are ready. */
static bool is_awaited(const struct queue *q)
{
    uint64_t before = q->ready - MIN_OF(q->ready, q->granted); /* what was granted may have gone to who got there first */

    LIST_FOREACH (n, &q->consumers) {
        const struct queue_consumer *c = LIST_ENTRY(n, struct queue_consumer, node);
        uint32_t held = c->unsettled + c->granted, most = most_of(c);

        if (c->paused || (q->spec.single_active && q->active != c))
            continue;
        if (most == UINT32_MAX || (held < most && most - held > before))
            return true;
        before -= most - MIN_OF(held, most);
    }
    return q->unclaimed; /* nothing is dealt or expires now */
}

/* On disk, only priorities, timers and counts of returns take memory for each message. */
static bool lacks_memory(const struct queue *q)
{
    if (!q->on_disk)
        return engine_memory_is_short(ENGINE_QUEUES);
    return (q->rings != NULL || q->extra != NULL) && q->ready >= LONG_BACKLOG && engine_budget_exhausted(ENGINE_QUEUES, ENGINE_MEMORY);
}

int queue_lacks_room(const struct queue *q)
{
    if (q->on_disk && !log_store_engine_may_grow(q->table->options.store, ENGINE_QUEUES))
        return ERR_NOSPACE;
    if (!q->on_disk && GM_UNLIKELY(log_paging_lags(q->log)))
        return ERR_NOMEM;
    return GM_UNLIKELY(lacks_memory(q)) && !is_awaited(q) ? ERR_NOMEM : 0;
}

/* Where the longest would fit as the last, each fits in its place. */
int queue_would_take(const struct queue *q, const struct queue_bodies *bodies)
{
    const struct queue_spec *s = &q->spec;
    uint64_t before = bodies->bytes - (s->overshoots ? bodies->last : bodies->longest);
    int err = q->failed != 0 ? q->failed : queue_lacks_room(q);

    if (err != 0)
        return err;
    if (bodies->count != 0 && queue_has_ended(q))
        return ERR_LIMIT;
    if (bodies->count != 0 && queue_lacks_room_for_keys(q, NULL))
        return ERR_NOMEM;
    if (s->overflow != QUEUE_REJECT_PUBLISH || bodies->count == 0)
        return 0;
    return is_full(q, limited_length(q) + bodies->count - 1, q->ready_bytes + before, s->overshoots ? 0 : bodies->longest) ? ERR_LIMIT : 0;
}

int queue_whole_begin(struct queue *q, const struct queue_bodies *bodies, size_t room)
{
    int err = queue_would_take(q, bodies);

    CHECK(!q->forwarding);
    if (err == 0)
        err = queue_flush(q);
    if (err == 0)
        err = log_append_prepare(q->log, room); /* a full disk would take the messages back and keep what was settled */
    q->forwarding = err == 0;
    return err;
}

void queue_whole_end(struct queue *q)
{
    CHECK(q->forwarding);
    q->forwarding = false;
    (void)queue_flush(q);
    queue_bound_length(q);
    queue_mark_dirty(q);
}

void queue_bound_length(struct queue *q)
{
    while (!q->unclaimed && is_over(q) && q->ready > 0) {
        queue_drop_head(q);
        if (q->adjusting) /* the backlog may be millions over a new limit */
            break;
    }
}

static void note_expiry(struct queue *q, const struct queue_message *m, int64_t offset, size_t size)
{
    int64_t at = INT64_MAX;

    if (q->spec.message_ttl_ms >= 0)
        at = q->table->now_ms + q->spec.message_ttl_ms;
    if (m->expiration_ms >= 0)
        at = MIN_OF(at, q->table->now_ms + m->expiration_ms);
    if (at == INT64_MAX)
        return;
    q->ttl_end = offset + 1;
    if (at - q->table->now_ms < QUEUE_ZERO_TTL_GRACE_MS && room_of_consumers(q) > q->ready)
        queue_extra(q)->awaited_end = offset + 1;
    if (m->expiration_ms > 0 || q->rings != NULL) { /* it may be due before the head */
        queue_note_expiry(q, offset, at, size);
        queue_mark_timed(q, at);
    }
    if (!q->has_ttl || q->ready == 0) {
        q->has_ttl = true;
        q->next_expiry = 0;
        queue_mark_timed(q, at);
    }
}

int queue_publish(struct queue *q, const struct queue_message *m, int64_t now_ms, int64_t *ret_offset)
{
    struct queue_pending *p;
    bool lives = (q->spec.message_ttl_ms != 0 && m->expiration_ms != 0) || is_awaited(q);
    struct queue_message delayed;
    bool refused = false;
    bool keyed = m->filter != NULL || q->spec.key_of != NULL;
    int64_t offset;
    size_t size = m->shared.size;
    int err;

    queue_see_time(q->table, now_ms);
    if (q->failed != 0)
        return q->failed;
    if (GM_UNLIKELY(q->deletion != QUEUE_DELETION_NONE))
        return ERR_LIMIT;
    if (!q->forwarding && (err = queue_lacks_room(q)) != 0 && !m->cannot_wait)
        return err;
    if (GM_UNLIKELY(keyed) && !q->forwarding && !m->promised && queue_lacks_room_for_keys(q, m))
        return ERR_NOMEM;
    if (GM_UNLIKELY(keyed) && queue_drops_duplicate(q, m))
        return 0;
    if (q->ready == 0) {
        q->lagging = q->bytes_inexact = false;
        q->ready_bytes = 0;
    }
    for (size_t i = 0; i < m->body_count; i++)
        size += m->body[i].len;
    if (GM_UNLIKELY(m->keeps_head) && would_overflow(q, size))
        return ERR_LIMIT;
    if (q->spec.overflow == QUEUE_REJECT_PUBLISH && !q->unclaimed && !m->ignores_limit &&
        is_full(q, m->died ? q->ready : limited_length(q), q->ready_bytes, q->spec.overshoots || m->may_overshoot ? 0 : size)) {
        if (!queue_refuses_into_letters(q))
            return ERR_LIMIT;
        refused = true;
    }
    if (GM_UNLIKELY(q->spec.delay_of != NULL)) {
        delayed = *m;
        delayed.expiration_ms = MAX_OF(q->spec.delay_of(m->properties), 1);
        m = &delayed;
        lives = true;
    }
    if (q->pending != NULL && !q->forwarding && q->pending->batch.bytes.len + q->pending->body_weight > PENDING_BYTES_MAX) {
        err = queue_flush(q);
        if (err != 0)
            return err;
    }
    p = queue_pending_open(q);
    queue_message_add(&p->fx, refused ? EFFECT_QUEUE_REFUSED : EFFECT_QUEUE_MESSAGE, m, size);
    p->body_weight += body_ref_weight(m->shared);
    offset = p->base + p->batch.count - 1;
    if (GM_UNLIKELY(refused)) {
        ackmap_add_settled(&q->acks, offset);
        queue_add_dead(q, offset, QUEUE_MAXLEN);
        return ERR_LIMIT;
    }
    p->messages++;
    ackmap_add_live(&q->acks, offset);
    if (GM_UNLIKELY(keyed))
        queue_note_keys(q, m, offset);
    q->published++;
    if (ret_offset != NULL)
        *ret_offset = offset;
    if (!lives) { /* a TTL of 0, and nobody to take it at once */
        if (q->rings != NULL)
            q->head = offset + 1;
        queue_expired(q, offset);
        return 0;
    }
    p->bytes += size;
    note_expiry(q, m, offset, size);
    q->ready++;
    q->ready_bytes += size;
    q->had_priority |= m->priority != 0;
    q->average_size = q->average_size == 0
                          ? queue_record_size(size, m->shared)
                          : (uint32_t)((q->average_size * 15ull + queue_record_size(size, m->shared)) / 16);
    if (q->rings != NULL) {
        uint8_t priority = queue_priority(q, m->priority, m->properties);

        queue_ring_push(&q->rings[priority],
                        (struct queue_entry){.offset_flags = (uint64_t)offset << 16 | priority, .size = (uint32_t)size});
        q->head = offset + 1;
    }
    if (q->consumer_count > 0)
        queue_reserve(q);
    if (GM_UNLIKELY(is_over(q)) && !q->forwarding)
        queue_bound_length(q);
    return 0;
}
