/* Keeps the state that a tiered topic derives from batches that have left its log; see
 * log/trimmed_producers.h. Outboxes are kept for every topic, by outbox_dedup.c. */
#include <stdlib.h>

#include "base/err.h"
#include "base/features.h"
#include "log/trimmed_producers.h"
#include "stream/remote.h"
#include "stream/stream_priv.h"

enum { STATE_VERSION = 1 };

static int compare_ends(const void *left, const void *right)
{
    const struct trimmed_batch *a = left, *b = right;

    return (a->end > b->end) - (a->end < b->end);
}

static void collect_producer(const struct producer *p, struct trimmed_producers *t)
{
    for (const struct producer_batch *b = p->batches; b < p->batches + p->count; b++) {
        struct trimmed_batch row = {.end = producer_batch_end(b),
                                    .producer_id = p->id,
                                    .timestamp = b->timestamp,
                                    .first_sequence = b->first_sequence,
                                    .last_sequence = b->last_sequence,
                                    .epoch = p->epoch};

        if (row.end > t->from && row.end <= t->summary.end && row.epoch >= 0 && row.first_sequence >= 0)
            trimmed_producers_add(t, &row);
    }
}

static void collect(struct stream *s, int64_t from, int64_t end, struct trimmed_producers *ret)
    REQUIRES(s->mu)
{
    *ret = (struct trimmed_producers){.from = from,
                                      .summary = {.end = end,
                                                  .uneven_end = MIN_OF((int64_t)s->uneven_end, end),
                                                  .unexamined_end = MIN_OF((int64_t)s->unexamined_end, end),
                                                  .oldest_ms = s->oldest_ms}};
    for (uint32_t i = 0; i < s->producers.bucket_count; i++)
        for (const struct producer *p = s->producers.buckets[i]; p != NULL; p = p->next)
            if (!producer_is_outbox(p->id))
                collect_producer(p, ret);
    if (ret->count != 0)
        qsort(ret->batches, ret->count, sizeof(ret->batches[0]), compare_ends);
}

bool stream_stores_trimmed_state(const struct stream *s)
{
    return stream_table_level(s->table) >= TRIMMED_PRODUCERS_LEVEL;
}

void stream_save_trimmed(struct stream *s, int64_t start)
{
    int64_t from = log_start(s->log);
    struct trimmed_producers update;

    if (!stream_remote_range(s, &(struct remote_range){0}) || !stream_stores_trimmed_state(s))
        return;
    collect(s, log_producers_end(s->log) < from ? 0 : from, start, &update);
    log_producers_save(s->log, &update);
    trimmed_producers_fini(&update);
}

static void recall_batch(struct producers *ps, const struct trimmed_batch *b)
{
    const struct producer *p = producers_find(ps, b->producer_id);
    struct batch_header h = {.producer_id = b->producer_id,
                             .producer_epoch = b->epoch,
                             .base_sequence = b->first_sequence,
                             .last_offset_delta = (b->last_sequence - b->first_sequence) & INT32_MAX,
                             .max_timestamp = b->timestamp};

    h.base_offset = b->end - 1 - h.last_offset_delta;
    if (p == NULL ||
        (p->count == 0 ? p->epoch <= b->epoch : producer_batch_end(&p->batches[p->count - 1]) < b->end))
        producers_note(ps, &h, PRODUCER_LOADED);
}

bool stream_recall_trimmed(struct stream *s, int64_t start)
{
    struct trimmed_producers t;
    bool complete;

    s->recalled_generation = log_producers_generation(s->log);
    log_producers_get(s->log, 0, start, &t);
    complete = t.summary.end == start;
    for (size_t i = 0; i < t.count; i++)
        recall_batch(&s->producers, &t.batches[i]);
    s->uneven_end = MAX_OF((int64_t)s->uneven_end, t.summary.uneven_end);
    s->unexamined_end = complete ? t.summary.unexamined_end : start;
    if (s->oldest_ms <= 0)
        s->oldest_ms = t.summary.oldest_ms;
    trimmed_producers_fini(&t);
    return complete;
}

void stream_recall_replaced(struct stream *s)
{
    if (s->recalled_generation != log_producers_generation(s->log))
        (void)stream_recall_trimmed(s, log_start(s->log));
}

static bool is_remembered(const struct trimmed_batch *b, void *stream) NO_THREAD_SAFETY_ANALYSIS
{
    const struct stream *s = stream;
    const struct producer *p = producers_find(&s->producers, b->producer_id);

    if (b->end > s->producers_end)
        return true;
    return p != NULL && (p->count == 0 || b->end >= producer_batch_end(&p->batches[0]));
}

void stream_forget_trimmed(struct stream *s)
{
    if (s->load_failed)
        return;
    stream_recall_replaced(s);
    log_producers_filter(s->log, is_remembered, s);
}

void stream_put_producers(struct stream *s, int64_t end, struct buf *out)
{
    struct trimmed_producers t;

    mutex_lock(&s->mu);
    collect(s, 0, end, &t);
    mutex_unlock(&s->mu);
    buf_put_u8(out, STATE_VERSION);
    trimmed_producers_encode(&t, out);
    trimmed_producers_fini(&t);
}

int stream_restore_producers(struct stream *s, struct slice state)
{
    struct reader r = reader_of(state);
    struct trimmed_producers t = {0};
    int err = 0;

    mutex_lock(&s->mu);
    if (reader_u8(&r) != STATE_VERSION || !trimmed_producers_decode(&r, &t) || reader_left(&r) != 0 ||
        t.from != 0)
        err = ERR_CORRUPT;
    else if (s->closed || s->deleted)
        err = ERR_NOT_LEADER;
    else if (!stream_stores_trimmed_state(s))
        err = ERR_LEVEL;
    if (err == 0) {
        log_producers_save(s->log, &t);
        if (!stream_recall_trimmed(s, log_start(s->log)))
            producers_note_gap(&s->producers);
    }
    mutex_unlock(&s->mu);
    trimmed_producers_fini(&t);
    return err;
}
