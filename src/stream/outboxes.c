/* Outboxes are producers that a trim must not make a topic forget: see log/trimmed_producers.h.
 *
 * The log is told of a batch when that is committed or trimmed, not before: it would take the place of an
 * earlier one, and may yet be lost. Until then it waits in `arrivals`. */
#include "stream/stream_priv.h"

#include <stdlib.h>

#include "log/trimmed_producers.h"

_Static_assert(LOG_FIRST_OF_LETTERS == PRODUCER_OF_LETTERS(0) &&
                   LOG_FIRST_OF_OUTBOXES == PRODUCER_OF_LETTERS(PRODUCER_OUTBOXES),
               "the cleaner knows them by their ids");

static void tell_log(struct stream *s, int64_t start) REQUIRES(s->mu)
{
    size_t told = 0;

    for (struct log_sender sender; told < s->arrivals.len; told += sizeof(sender)) {
        memcpy(&sender, s->arrivals.data + told, sizeof(sender));
        if (sender.end > start && sender.end > (log_replicated(s->log) ? log_hw : log_durable)(s->log))
            break;
        log_senders_note(s->log, &sender);
    }
    if (told == s->arrivals.len)
        buf_fini(&s->arrivals);
    else if (told != 0)
        buf_consume(&s->arrivals, told);
}

static struct log_sender sender_of(const struct producer *p)
{
    const struct producer_batch *last = &p->batches[p->count - 1];

    return (struct log_sender){.id = (uint16_t)p->id,
                               .position = (int64_t)p->epoch << 31 | last->last_sequence,
                               .time_ms = last->timestamp,
                               .end = producer_batch_end(last)};
}

void stream_note_batch(struct stream *s, const struct batch_header *h, int64_t now_ms)
{
    struct log_sender sender;

    producers_note(&s->producers, h, now_ms);
    if (!producer_is_outbox(h->producer_id) || (h->attributes & BATCH_ATTR_CONTROL))
        return;
    tell_log(s, 0);
    sender = sender_of(producers_find(&s->producers, h->producer_id));
    buf_put(&s->arrivals, &sender, sizeof(sender));
}

int stream_advance_start(struct stream *s, int64_t start)
{
    tell_log(s, start);
    log_senders_save(s->log, start);
    return log_advance_start(s->log, start);
}

static void recall(struct producers *ps, const struct log_sender *sender)
{
    const struct batch_header h = {.producer_id = PRODUCER_OF_LETTERS(PRODUCER_OUTBOXES | sender->id),
                                   .producer_epoch = (int16_t)(sender->position >> 31 & INT16_MAX),
                                   .base_sequence = (int32_t)(sender->position & INT32_MAX),
                                   .base_offset = sender->end - 1,
                                   .max_timestamp = sender->time_ms};
    const struct producer *p = producers_find(ps, h.producer_id);

    if (p == NULL || p->count == 0 || sender_of(p).end < sender->end)
        producers_note(ps, &h, PRODUCER_LOADED);
}

static int by_end(const void *left, const void *right)
{
    const struct log_sender *a = left, *b = right;

    return (a->end > b->end) - (a->end < b->end);
}

void stream_recall_outboxes(struct stream *s)
{
    struct buf trimmed = {0};
    struct log_sender sender;

    log_senders_put(s->log, log_start(s->log), &trimmed);
    for (struct reader r = reader_of(buf_slice(&trimmed)); log_sender_next(&r, &sender);)
        recall(&s->producers, &sender);
    buf_fini(&trimmed);
    buf_fini(&s->arrivals);
    for (uint32_t i = 0; i < s->producers.bucket_count; i++)
        for (const struct producer *p = s->producers.buckets[i]; p != NULL; p = p->next)
            if (producer_is_outbox(p->id) && p->count != 0) {
                sender = sender_of(p);
                buf_put(&s->arrivals, &sender, sizeof(sender));
            }
    if (s->arrivals.len != 0)
        qsort(s->arrivals.data, s->arrivals.len / sizeof(sender), sizeof(sender), by_end);
}
