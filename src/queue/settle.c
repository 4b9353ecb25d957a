/* Settling deliveries, and purging. */
#include "queue/feature_state_checkpoint.h"

#define RUN_MIN 4 /* fewer are quicker one by one */

/* RabbitMQ's quorum queues redeliver in the order of the requeues. Each is logged, so the log's end gives that
 * order. Without a delivery limit a message could block the queue forever, so a client's requeue goes to the back. */
static void reposition(const struct queue *q, struct queue_entry *e, enum queue_settle how)
{
    e->moved = MIN_OF(q->acks.end - queue_entry_offset(e), QUEUE_MOVED_MAX) & QUEUE_MOVED_MAX;
    e->at_back = (how == QUEUE_RETURN || how == QUEUE_REJECT) && queue_requeues_without_limit(q, queue_entry_offset(e));
}

void queue_requeue(struct queue *q, const struct queue_handle *h, enum queue_settle how)
{
    uint32_t count = (uint32_t)(h->offset_flags & QUEUE_HANDLE_COUNT) >> 8;
    struct queue_entry e = {.size = h->size};

    count = MIN_OF(count + 1, 127u);
    e.offset_flags = (h->offset_flags & ~(uint64_t)0xff00) | QUEUE_HANDLE_REDELIVERED | count << 8;
    if (q->spec.orders_by_requeue && how != QUEUE_UNSEEN)
        reposition(q, &e, how);
    queue_heap_push(&q->heap, e);
    if (queue_handle_offset(h) < q->ttl_end || q->spec.message_ttl_ms >= 0) {
        q->has_ttl = true;
        q->next_expiry = 0;
        queue_mark_timed(q, q->table->now_ms);
    }
    q->ready++;
    q->ready_bytes += h->size;
}

/* False: it is not ready yet, and goes on counting as unacked. */
static bool come_back(struct queue *q, const struct queue_handle *h, enum queue_settle how)
{
    enum queue_fate fate = q->spec.counts_returns ? queue_count_return(q, h, how) : QUEUE_FATE_READY;

    if (fate == QUEUE_FATE_READY) {
        queue_requeue(q, h, how);
    } else if (fate == QUEUE_FATE_DEAD) {
        q->dropped++;
        queue_settle_one(q, queue_handle_offset(h));
        queue_died(q, queue_handle_offset(h), QUEUE_DELIVERY_LIMIT);
    }
    return fate != QUEUE_FATE_WAITS;
}

/* Acknowledges the first handles as far as they are runs of live neighbours. Returns how many. */
static size_t ack_runs(struct queue *q, const struct queue_handle *handles, size_t n)
{
    size_t done = 0;

    while (n - done >= RUN_MIN) {
        int64_t from = queue_handle_offset(&handles[done]), to = from + 1;
        size_t count = 1;

        for (; done + count < n && queue_handle_offset(&handles[done + count]) == to; to++)
            count++;
        if (count < RUN_MIN || count > q->unacked || ackmap_count_live(&q->acks, from, to) != count)
            break;
        ackmap_settle_range(&q->acks, from, to);
        queue_note_settled(q, from, to - from);
        q->settled_since += count;
        q->acked += count;
        q->unacked -= count;
        done += count;
    }
    return done;
}

void queue_settle(struct queue *q, struct queue_consumer *c, enum queue_settle how,
                  const struct queue_handle *handles, size_t n)
{
    bool keeps = queue_settle_keeps(how) && q->spec.message_ttl_ms != 0; /* else it was delivered at once, and not kept */

    for (size_t i = how == QUEUE_ACK ? ack_runs(q, handles, n) : 0; i < n && q->unacked != 0; i++) {
        int64_t offset = queue_handle_offset(&handles[i]);

        if (!keeps) {
            if (!queue_settle_one(q, offset))
                continue;
            q->acked += how == QUEUE_ACK;
            if (GM_UNLIKELY(how != QUEUE_ACK))
                queue_died(q, offset, how == QUEUE_DISCARD ? QUEUE_REJECTED : QUEUE_EXPIRED);
        } else if (!ackmap_is_live(&q->acks, offset) || !come_back(q, &handles[i], how)) {
            continue;
        }
        q->unacked--;
    }
    if (c != NULL && c->queue == q) {
        c->unsettled -= (uint32_t)MIN_OF((size_t)c->unsettled, n);
        queue_turn_update(c);
    }
    if (keeps)
        queue_bound_length(q);
    queue_mark_dirty(q);
}

uint64_t queue_purge(struct queue *q)
{
    uint64_t n = q->ready, seen = 0;

    for (size_t i = 0; i < q->heap.count; i++, seen++)
        queue_settle_one(q, queue_entry_offset(&q->heap.entries[i]));
    queue_heap_fini(&q->heap);
    if (q->rings != NULL)
        for (unsigned p = 0; p <= q->spec.max_priority; p++) {
            struct queue_ring *r = &q->rings[p];

            for (; r->count > 0; seen++) {
                struct queue_entry e = queue_ring_pop(r);

                queue_settle_one(q, queue_entry_offset(&e));
            }
            queue_ring_fini(r);
        }
    if (seen < n) { /* from the cursor on everything was ready: one range */
        int64_t from = q->head, end = q->acks.end;

        uint64_t settled = ackmap_settle_range(&q->acks, from, end);

        seen += settled;
        q->settled_since += settled;
        queue_note_settled(q, from, end - from);
        q->head = end;
    }
    CHECK(seen == n);
    q->ready = 0;
    q->ready_bytes = 0;
    q->bytes_inexact = false;
    queue_mark_dirty(q);
    queue_relay_purge(q);
    return n + queue_retries_purge(q);
}
