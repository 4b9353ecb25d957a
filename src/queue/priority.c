/* Enables message priorities lazily. Every quorum queue supports priorities, but priority rings cost 16 bytes
 * per message and a scan at each open. So the queue stays FIFO until a message with a priority arrives. Its
 * ready messages are then sorted into rings: immediately if there are few, otherwise when few remain or at
 * the next open. */
#include "queue/feature_state_checkpoint.h"

enum { AT_ONCE_MESSAGES = 16384, AT_ONCE_BYTES = 8 << 20 };

static int fill(struct queue *q, struct queue_ring *rings, uint64_t *bytes)
{
    struct queue_reader r;
    int err = 0;

    queue_reader_init(&r);
    for (int64_t o = ackmap_next_live(&q->acks, q->head); o < q->acks.end;
         o = ackmap_next_live(&q->acks, o + 1)) {
        struct queue_message_view m;
        struct log_span cold;
        struct record record;
        uint8_t p;

        if ((err = queue_reader_find(&r, q, o, 256 << 10, true, &record, &cold)) != 0 ||
            (err = queue_message_read(&record, &m)) != 0)
            break;
        p = queue_priority(q, m.priority, m.properties);
        queue_ring_push(&rings[p], (struct queue_entry){.offset_flags = (uint64_t)o << 16 | p,
                                                        .size = (uint32_t)m.body.len});
        *bytes += m.body.len;
        if (q->spec.message_ttl_ms >= 0) /* the oldest will not be the head */
            queue_note_expiry(q, o, record.timestamp + q->spec.message_ttl_ms, m.body.len);
    }
    queue_reader_close(&r);
    return err;
}

void queue_rank(struct queue *q)
{
    struct queue_ring *rings;
    uint64_t bytes = 0;
    int err;

    if (q->failed != 0 || q->pending != NULL || q->ready > AT_ONCE_MESSAGES ||
        q->ready * q->average_size > AT_ONCE_BYTES)
        return;
    rings = mem_calloc((size_t)q->spec.max_priority + 1, sizeof(*rings));
    err = fill(q, rings, &bytes);
    if (err != 0) {
        for (unsigned p = 0; p <= q->spec.max_priority; p++)
            queue_ring_fini(&rings[p]);
        mem_free(rings);
        if (!queue_may_pass(err))
            q->failed = err;
        return;
    }
    for (size_t i = 0; i < q->heap.count; i++)
        bytes += q->heap.entries[i].size;
    q->rings = rings;
    q->head = q->acks.end;
    q->cursor_batch = -1;
    q->cursor_place = LOG_NOWHERE;
    q->ready_bytes = bytes;
    q->bytes_inexact = false;
    q->recount_end = 0;
    q->next_expiry = 0;
    if (q->has_ttl)
        queue_mark_timed(q, q->table->now_ms);
}
