/* Which message is next, and leaving the ready ones: taken, dropped, expired. */
#include "queue/feature_state_checkpoint.h"

#define LOOK_MS 100

int64_t queue_visible_end(const struct queue *q)
{
    return q->on_disk && log_replicated(q->log) ? log_hw(q->log) : INT64_MAX;
}

/* All that is live from the high watermark on is ready: nothing there was ever delivered. */
uint64_t queue_visible_ready(const struct queue *q)
{
    int64_t end = queue_visible_end(q);
    uint64_t hidden = end >= q->acks.end ? 0 : ackmap_count_live(&q->acks, end, q->acks.end);

    return q->ready - MIN_OF(q->ready, hidden);
}

/* Whether an undelivered message precedes one of the same priority in the heap. */
static bool overtakes(int64_t offset, const struct queue_entry *requeued)
{
    return offset < (requeued->at_back ? queue_entry_position(requeued) : queue_entry_offset(requeued));
}

struct queue_next queue_next_ready(struct queue *q, int64_t below)
{
    struct queue_next n = {.source = QUEUE_FROM_NOWHERE};
    int64_t offset;

    if (q->ready == 0)
        return n;
    if (q->heap.count > 0) {
        n.source = QUEUE_FROM_HEAP;
        n.entry = q->heap.entries[0];
    }
    if (q->rings != NULL) {
        for (int p = q->spec.max_priority; p >= 0; p--) {
            struct queue_entry e;

            if (n.source == QUEUE_FROM_HEAP && queue_entry_priority(&n.entry) > p)
                break;
            if (q->rings[p].count == 0)
                continue;
            e = *queue_ring_at(&q->rings[p], 0);
            if (queue_entry_offset(&e) >= below)
                continue;
            if (n.source == QUEUE_FROM_NOWHERE || queue_entry_priority(&n.entry) < p ||
                overtakes(queue_entry_offset(&e), &n.entry)) {
                n.source = QUEUE_FROM_RING;
                n.entry = e;
            }
            break;
        }
        CHECK(n.source != QUEUE_FROM_NOWHERE || below != INT64_MAX);
        return n;
    }
    if (n.source == QUEUE_FROM_HEAP && (!n.entry.at_back || q->ready == q->heap.count))
        return n;
    offset = ackmap_next_live(&q->acks, q->head);
    CHECK(offset < q->acks.end);
    q->head = offset;
    if (offset >= below)
        return n;
    if (n.source == QUEUE_FROM_HEAP && !overtakes(offset, &n.entry))
        return n;
    n.source = QUEUE_FROM_LOG;
    n.entry = (struct queue_entry){.offset_flags = (uint64_t)offset << 16};
    return n;
}

void queue_next_take(struct queue *q, const struct queue_next *n)
{
    CHECK(q->ready > 0);
    q->ready--;
    if (n->source == QUEUE_FROM_HEAP)
        queue_heap_pop(&q->heap);
    else if (n->source == QUEUE_FROM_RING)
        queue_ring_pop(&q->rings[queue_entry_priority(&n->entry)]);
    else
        q->head = queue_entry_offset(&n->entry) + 1;
    if (!q->has_ttl)
        return;
    q->next_expiry = 0;
    if (q->spec.message_ttl_ms < 0 && q->head >= q->ttl_end && q->heap.count == 0 && q->rings == NULL)
        q->has_ttl = false;
    else if (q->ready > 0 && !q->timed)
        queue_mark_timed(q, q->table->now_ms +
                                LOOK_MS); /* the one that is next now may expire: a tick finds out when */
}

bool queue_settle_one(struct queue *q, int64_t offset)
{
    if (!ackmap_settle(&q->acks, offset))
        return false;
    q->settled_since++;
    queue_note_settled(q, offset, 1);
    return true;
}

void queue_expired(struct queue *q, int64_t offset)
{
    q->expired++;
    queue_settle_one(q, offset);
    queue_died(q, offset, QUEUE_EXPIRED);
}

int64_t queue_ready_bytes(const struct queue *q)
{
    return q->ready == 0 ? 0 : q->bytes_inexact ? -1 : (int64_t)q->ready_bytes;
}

static void lose_bytes(struct queue *q, uint64_t size)
{
    q->ready_bytes -= MIN_OF(q->ready_bytes, size);
}

/* What x-max-length drops: the message that would be delivered next. As in RabbitMQ, that is the oldest of the
 * highest priority. */
void queue_drop_head(struct queue *q)
{
    struct queue_next n = queue_next_ready(q, INT64_MAX);

    if (n.source == QUEUE_FROM_NOWHERE)
        return;
    if (n.source == QUEUE_FROM_LOG || (n.source == QUEUE_FROM_HEAP && n.entry.size == 0)) { /* a claim may have passed it unread */
        if (q->spec.max_length_bytes >= 0) { /* its size is in the log alone */
            struct queue_reader r;
            struct log_span cold;
            struct record record;
            struct queue_message_view m;

            queue_reader_init(&r);
            if ((n.source == QUEUE_FROM_HEAP || queue_flush(q) == 0) &&
                queue_reader_find(&r, q, queue_entry_offset(&n.entry), 1, true, &record, &cold) == 0 &&
                queue_message_read(&record, &m) == 0)
                lose_bytes(q, m.body.len);
            else
                q->bytes_inexact = true;
            queue_reader_close(&r);
            if (q->ready == 0) /* the flush failed and took it back */
                return;
        } else {
            q->bytes_inexact = true;
        }
    } else {
        lose_bytes(q, n.entry.size);
    }
    queue_next_take(q, &n);
    q->dropped++;
    queue_settle_one(q, queue_entry_offset(&n.entry));
    queue_died(q, queue_entry_offset(&n.entry), QUEUE_MAXLEN);
}

static bool is_passing(const struct queue *q, int64_t offset)
{
    return q->extra != NULL && offset < q->extra->awaited_end && queue_has_taker(q) && !q->lagging;
}

/* A TTL of 0 means "expires unless a consumer takes it at once" (queue_publish has looked for one), and at once takes a moment. What came back had that moment.
 * A commit may take longer than a short TTL, too: the message is spared while the consumer that had room for it still has. */
int64_t queue_expiry_of(const struct queue *q, const struct queue_entry *e, const struct record *r, const struct queue_message_view *m)
{
    int64_t at = m->expire_at_ms >= 0 ? m->expire_at_ms : INT64_MAX;

    if (q->spec.message_ttl_ms >= 0 && r->timestamp + q->spec.message_ttl_ms < at)
        at = r->timestamp + q->spec.message_ttl_ms;
    if ((e->offset_flags & QUEUE_HANDLE_REDELIVERED) != 0)
        return at;
    if (at <= r->timestamp)
        return r->timestamp + QUEUE_ZERO_TTL_GRACE_MS;
    if (at <= q->table->now_ms && is_passing(q, r->offset))
        return MAX_OF(at, MIN_OF(r->timestamp + QUEUE_ZERO_TTL_GRACE_MS, q->table->now_ms + LOOK_MS));
    return at;
}

struct warm_job {
    struct queue_job job;
    struct queue_table *table;
    uint64_t queue_id;
    struct log_span span;
};

static void warm_run(struct queue_job *job)
{
    struct warm_job *w = CONTAINER_OF(job, struct warm_job, job);

    queue_warm(&w->span);
    log_span_release(&w->span);
}

static void warm_done(struct queue_job *job)
{
    struct warm_job *w = CONTAINER_OF(job, struct warm_job, job);
    struct queue *q = queue_find(w->table, w->queue_id);

    w->table->jobs--;
    if (q != NULL && q->warm == job) {
        q->warm = NULL;
        q->tick_cold = true;
        queue_mark_timed(q, 0);
        if (q->spec.dead_letters)
            queue_relay_notify(q); /* routing goes on with expiry at once */
    }
    mem_free(w);
}

void queue_expire_head(struct queue *q, int64_t now_ms)
{
    struct queue_reader r;
    struct log_span cold;
    uint32_t budget = 1000; /* a tick's hold of the lock is bounded; the next one goes on */
    int err = 0;

    if (!q->has_ttl || q->ready == 0 || q->next_expiry > now_ms || q->warm != NULL || q->failed != 0)
        return;
    if (queue_flush(q) != 0 || q->ready == 0)
        return;
    queue_reader_init(&r);
    while (q->ready > 0 && budget-- > 0) {
        struct queue_next n = queue_next_ready(q, INT64_MAX);
        struct record record;
        struct queue_message_view m;

        err = queue_reader_find(&r, q, queue_entry_offset(&n.entry), 16 << 10, q->tick_cold, &record, &cold);
        if (err != 0)
            break;
        if ((err = queue_message_read(&record, &m)) != 0)
            break;
        q->next_expiry = queue_expiry_of(q, &n.entry, &record, &m);
        if (q->next_expiry > now_ms)
            break;
        queue_next_take(q, &n);
        lose_bytes(q, m.body.len);
        queue_expired(q, queue_entry_offset(&n.entry));
    }
    queue_reader_close(&r);
    q->tick_cold = false;
    queue_expiry_stopped(q, err, &cold);
}

void queue_expiry_stopped(struct queue *q, int err, const struct log_span *cold)
{
    if (err == ERR_AGAIN) {
        struct warm_job *w = mem_zalloc(sizeof(*w));

        w->job.run = warm_run;
        w->job.done = warm_done;
        w->table = q->table;
        w->queue_id = q->spec.id;
        w->span = *cold;
        q->warm = &w->job;
        queue_submit(q->table, &w->job);
    } else if (err != 0 && err != ERR_NOFILE) {
        q->failed = err;
    }
}

int queue_rebuild_ready(struct queue *q)
{
    bool scan = q->rings != NULL || q->spec.max_length_bytes >= 0 || q->spec.key_of != NULL;
    struct queue_reader r;
    int err = 0;

    q->head = ackmap_next_live(&q->acks, q->acks.origin);
    q->ready = q->acks.live;
    q->unacked = 0;
    q->has_ttl = q->ready > 0; /* unknown: the first tick looks */
    q->ttl_end = q->acks.end;
    if (q->ready == 0) {
        q->ready_bytes = 0;
        q->bytes_inexact = false;
    }
    if (q->rings != NULL)
        q->head = q->acks.end;
    if (!scan || q->ready == 0)
        return 0;
    /* Priorities, sizes and keys are in the messages alone. */
    q->ready_bytes = 0;
    q->bytes_inexact = false;
    queue_reader_init(&r);
    for (int64_t o = ackmap_next_live(&q->acks, q->acks.origin); o < q->acks.end;
         o = ackmap_next_live(&q->acks, o + 1)) {
        struct record record;
        struct queue_message_view m;
        struct log_span cold;

        if (atomic_load_explicit(&q->stop, memory_order_relaxed)) {
            err = ERR_CANCELLED;
            break;
        }
        if ((err = queue_reader_find(&r, q, o, 256 << 10, true, &record, &cold)) != 0 ||
            (err = queue_message_read(&record, &m)) != 0)
            break;
        q->ready_bytes += m.body.len;
        queue_note_live_key(q, m.properties, o);
        if (q->rings != NULL) {
            uint8_t p = queue_priority(q, m.priority, m.properties);

            queue_ring_push(&q->rings[p],
                            (struct queue_entry){.offset_flags = (uint64_t)o << 16 | p, .size = (uint32_t)m.body.len});
            if (q->spec.message_ttl_ms >= 0) /* the oldest is not the head */
                queue_note_expiry(q, o, record.timestamp + q->spec.message_ttl_ms, m.body.len);
        }
    }
    queue_reader_close(&r);
    return err;
}
