/* Keeps the deduplication state of outbox producers when a topic is trimmed; see log/trimmed_outbox_dedup.h.
 *
 * A batch is reported to the log only once it is committed or trimmed, because it replaces an earlier one and
 * could still be lost. Until then it waits in `arrivals`. */
#include "stream/stream_priv.h"

#include <stdlib.h>

#include "log/trimmed_outbox_dedup.h"

_Static_assert(LOG_RELAY_ID_MIN == PRODUCER_OF_LETTERS(0) &&
                   LOG_OUTBOX_ID_MIN == PRODUCER_OF_LETTERS(PRODUCER_OUTBOXES),
               "the cleaner knows them by their ids");

/* A Redis stream stores the time of its latest id as the state of this sender, which is no outbox. A restored
 * log or a new replica then continues above the ids of entries that it never had. */
#define SENDER_OF_IDS UINT16_MAX

static void keep_latest_id(struct stream *s)
{
    struct log_sender ids = {.id = SENDER_OF_IDS, .end = 1}; /* applies to every start above 0 */

    ids.time_ms = MAX_OF(log_last_timestamp(s->log), (int64_t)s->trimmed_id_ms);
    if (s->has_ids && ids.time_ms > 0)
        log_senders_set(s->log, &ids);
}

static void report_to_log(struct stream *s, int64_t start) REQUIRES(s->mu)
{
    size_t done = 0;

    for (struct log_sender sender; done < s->arrivals.len; done += sizeof(sender)) {
        memcpy(&sender, s->arrivals.data + done, sizeof(sender));
        if (sender.end > start && sender.end > (log_replicated(s->log) ? log_hw : log_durable)(s->log))
            break;
        log_senders_set(s->log, &sender);
    }
    if (done == s->arrivals.len)
        buf_fini(&s->arrivals);
    else if (done != 0)
        buf_consume(&s->arrivals, done);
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
    if (batch_is_uneven(h))
        s->uneven_end = MAX_OF((int64_t)s->uneven_end, h->base_offset + h->last_offset_delta + 1);
    if (!producer_is_outbox(h->producer_id) || (h->attributes & BATCH_ATTR_CONTROL))
        return;
    report_to_log(s, 0);
    sender = sender_of(producers_find(&s->producers, h->producer_id));
    buf_put(&s->arrivals, &sender, sizeof(sender));
}

int stream_advance_start(struct stream *s, int64_t start)
{
    report_to_log(s, start);
    keep_latest_id(s);
    stream_save_trimmed(s, start);
    log_senders_save(s->log, start);
    return log_advance_start(s->log, start);
}

static void restore_producer(struct producers *ps, const struct log_sender *sender)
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
        if (sender.id == SENDER_OF_IDS)
            s->trimmed_id_ms = sender.time_ms;
        else
            restore_producer(&s->producers, &sender);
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
