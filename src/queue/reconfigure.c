/* Applies new limits to an open queue. Ticks do the expensive work incrementally: dropping excess messages,
 * and counting the bytes of a backlog whose size was not needed before. */
#include "queue/feature_state_checkpoint.h"

enum { STEP_MESSAGES = 1000, STEP_BYTES = 1 << 20 };

/* From here on ready_bytes is never too high, so a limit drops nothing that it should not. */
static void recount_begin(struct queue *q)
{
    q->ready_bytes = 0;
    for (size_t i = 0; i < q->heap.count; i++)
        q->ready_bytes += q->heap.entries[i].size;
    q->recount_at = q->head;
    q->recount_end = q->acks.end;
}

/* Returns true when done. */
static bool recount(struct queue *q)
{
    struct queue_reader r;
    uint64_t bytes = 0;
    int err = 0;

    if (q->recount_end == 0)
        return true;
    if (queue_flush(q) != 0)
        return false;
    /* Restart if uncounted messages were consumed or rolled back. */
    if (q->head > q->recount_at || q->recount_end > q->acks.end)
        recount_begin(q);
    queue_reader_init(&r);
    for (unsigned n = 0; n < STEP_MESSAGES && bytes < STEP_BYTES; n++) {
        struct queue_message_view m;
        struct log_span cold;
        struct record record;

        q->recount_at = ackmap_next_live(&q->acks, q->recount_at);
        if (q->recount_at >= q->recount_end) {
            q->recount_end = 0;
            q->bytes_inexact = false;
            break;
        }
        if ((err = queue_reader_find(&r, q, q->recount_at, 64 << 10, true, &record, &cold)) != 0 ||
            (err = queue_message_read(&record, &m)) != 0)
            break;
        bytes += m.body.len;
        q->recount_at++;
    }
    queue_reader_close(&r);
    q->ready_bytes += bytes;
    if (err != 0 && !queue_may_pass(err))
        q->failed = err;
    return q->recount_end == 0;
}

void queue_adjust(struct queue *q)
{
    bool counted, trimmed = false;

    q->adjusting = q->failed == 0;
    if (q->failed != 0 || q->unclaimed)
        return;
    counted = recount(q);
    for (unsigned n = 0; n < STEP_MESSAGES && !trimmed; n++) {
        uint64_t before = q->ready;

        queue_bound_length(q);
        trimmed = q->ready == before;
    }
    q->adjusting = !counted || !trimmed;
    if (q->adjusting)
        queue_mark_timed(q, q->table->now_ms);
}

void queue_respec(struct queue *q, const struct queue_spec *spec, int64_t now_ms)
{
    struct queue_spec was = q->spec;

    CHECK(spec->id == was.id && spec->max_priority == was.max_priority);
    queue_see_time(q->table, now_ms);
    q->spec = *spec;
    log_set_ack_level(q->log, spec->ack_level);
    if (spec->message_ttl_ms != was.message_ttl_ms && q->ready > 0) {
        q->has_ttl = true;
        q->next_expiry = 0;
        queue_mark_timed(q, now_ms);
    }
    if (q->rings != NULL &&
        (uint64_t)spec->message_ttl_ms < (uint64_t)was.message_ttl_ms) { /* -1 (none) is longest */
        queue_review_expiry(q);                                          /* the oldest is not the head */
        queue_mark_timed(q, now_ms);
    }
    if (spec->expires_ms != was.expires_ms) {
        queue_touch(q, now_ms);
        queue_mark_timed(q, now_ms);
        queue_end_reconsider(q);
    }
    if (spec->max_length == was.max_length && spec->max_length_bytes == was.max_length_bytes &&
        spec->overflow == was.overflow)
        return;
    if (spec->max_length_bytes < 0)
        q->recount_end = 0;
    else if (was.max_length_bytes < 0 && q->bytes_inexact && q->rings == NULL)
        recount_begin(q);
    queue_adjust(q);
    queue_mark_dirty(q);
}
