/* Reads a queue's messages without consuming them. */
#include "queue/internal.h"

#define READ_BYTES (16u << 20) /* one prefetch should cover the rest of a segment */

int queue_peek(struct queue *q, bool read_cold, struct log_span *cold,
               bool (*fn)(const struct queue_message_view *m, void *arg), void *arg)
{
    struct queue_reader r;
    int err = q->failed != 0 ? q->failed : queue_flush(q);

    queue_reader_init(&r);
    for (int64_t o = ackmap_next_live(&q->acks, q->acks.origin); err == 0 && o < q->acks.end;
         o = ackmap_next_live(&q->acks, o + 1)) {
        struct queue_message_view m;
        struct record record;

        err = queue_reader_find(&r, q, o, READ_BYTES, read_cold, &record, cold);
        if (err == 0)
            err = queue_message_read(&record, &m);
        if (err == 0)
            err = queue_reader_load_body(&r, q, &m, read_cold, cold);
        if (err == 0 && !fn(&m, arg))
            break;
    }
    queue_reader_close(&r);
    return err;
}
