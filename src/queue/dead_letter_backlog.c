/* Per-target backlogs of dead letters: the intents that each target has not confirmed (dead_letters.h, steps
 * 3 and 4). An unavailable target costs one bit per offset; the messages stay in the log. */
#include "base/vec.h"
#include "log/pager.h"
#include "queue/feature_state_checkpoint.h"

#define MESSAGE_BATCH_COUNT 1024
#define READ_MAX (128u << 10)

/* Returns the target's index or its insertion point. */
static uint32_t backlog_index(const struct queue_extra *x, uint64_t target)
{
    uint32_t low = 0, high = x->backlog_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (x->backlogs[middle].target < target)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct queue_target_backlog *find(const struct queue_extra *x, uint64_t target)
{
    uint32_t i = x == NULL ? 0 : backlog_index(x, target);

    return x != NULL && i < x->backlog_count && x->backlogs[i].target == target ? &x->backlogs[i] : NULL;
}

struct queue_target_backlog *queue_backlog_get(struct queue *q, uint64_t target, int64_t first)
{
    struct queue_extra *x = queue_extra(q);
    uint32_t i = backlog_index(x, target);

    if (i < x->backlog_count && x->backlogs[i].target == target)
        return &x->backlogs[i];
    VEC_RESERVE(x->backlogs, x->backlog_count, x->backlog_cap, 1);
    memmove(&x->backlogs[i + 1], &x->backlogs[i], (x->backlog_count++ - i) * sizeof(*x->backlogs));
    x->backlogs[i] = (struct queue_target_backlog){.target = target};
    ackmap_init(&x->backlogs[i].intents, first);
    return &x->backlogs[i];
}

/* An adopted backlog stays until its relay has seen it empty. Otherwise a second relay could adopt it. */
static void remove_if_idle(struct queue_extra *x, struct queue_target_backlog *backlog)
{
    if (backlog->intents.live != 0 || backlog->adopted)
        return;
    ackmap_fini(&backlog->intents);
    x->backlog_count--;
    memmove(backlog, backlog + 1, (size_t)(x->backlogs + x->backlog_count - backlog) * sizeof(*backlog));
}

static uint64_t settle_below(struct queue_target_backlog *backlog, int64_t end)
{
    struct ackmap *m = &backlog->intents;

    return end <= m->origin ? 0 : ackmap_settle_range(m, m->origin, MIN_OF(end, m->end));
}

int queue_backlogs_apply_intent(struct queue *q, struct slice value, int64_t offset)
{
    struct reader r = reader_of(value);

    for (uint64_t i = 0, n = reader_uvarint(&r); i < n; i++) {
        uint64_t target = reader_uvarint(&r);
        struct ackmap *intents;

        if (r.bad || (target == 0 && i == 0))
            return ERR_CORRUPT;
        if (target == 0) /* former targets follow */
            break;
        intents = &queue_backlog_get(q, target, offset)->intents;
        if (offset >= intents->end)
            ackmap_add_live(intents, offset);
    }
    return r.bad ? ERR_CORRUPT : 0;
}

int queue_backlogs_apply_done(struct queue *q, struct slice value)
{
    struct reader r = reader_of(value);
    uint64_t target = reader_uvarint(&r), end = reader_uvarint(&r);
    struct queue_target_backlog *backlog = find(q->extra, target);

    if (r.bad || end > INT64_MAX)
        return ERR_CORRUPT;
    if (backlog != NULL) {
        q->settled_since += settle_below(backlog, (int64_t)end);
        backlog->stuck = false;
        remove_if_idle(q->extra, backlog);
    }
    return 0;
}

void queue_backlogs_trim(struct queue_extra *x, int64_t start, int64_t end)
{
    for (uint32_t i = x->backlog_count; i-- > 0;) {
        struct queue_target_backlog *backlog = &x->backlogs[i];

        if (end < backlog->intents.end)
            ackmap_cut(&backlog->intents, end);
        settle_below(backlog, start);
        remove_if_idle(x, backlog);
    }
}

uint64_t queue_backlog_adopt(struct queue *q)
{
    struct queue_extra *x = queue_extra(q);

    for (uint32_t i = 0; i < x->backlog_count; i++) {
        if (!x->backlogs[i].adopted) {
            x->backlogs[i].adopted = true;
            return x->backlogs[i].target;
        }
    }
    return 0;
}

struct intent {
    struct slice whole, message;
    uint64_t filter;
};

static int read_intent(const struct record *record, struct intent *ret)
{
    struct effect e;
    struct reader r;

    if (effect_read(record, &e) != 0 || e.kind != EFFECT_QUEUE_INTENT)
        return ERR_CORRUPT;
    r = reader_of(e.value);
    for (uint64_t n = reader_uvarint(&r); n > 0 && !r.bad; n--)
        reader_uvarint(&r);
    ret->filter = reader_uvarint(&r);
    ret->whole = e.value;
    ret->message = slice_of(r.p, reader_left(&r));
    return r.bad ? ERR_CORRUPT : 0;
}

bool queue_routing_had_target(const struct queue_routing *routing, uint64_t target)
{
    struct reader r = reader_of(routing->former);

    for (uint64_t n = reader_uvarint(&r); n > 0 && !r.bad; n--)
        if (reader_uvarint(&r) == target)
            return true;
    return false;
}

int queue_backlog_reroute(struct queue *q, struct queue_routing *r, int64_t *ret_end)
{
    const struct ackmap *intents = &find(q->extra, r->deleted_target)->intents;
    int64_t offset, end = intents->origin;
    struct queue_reader reader;
    size_t bytes = 0;
    int err = 0;

    queue_reader_init(&reader);
    while (bytes < READ_MAX && !r->enough && (offset = ackmap_next_live(intents, end)) != intents->end) {
        struct queue_message_view m;
        struct record record;
        struct intent intent;

        err = queue_reader_find(&reader, q, offset, READ_MAX, r->read_cold && bytes == 0, &record, &r->cold);
        if (err != 0 || (err = read_intent(&record, &intent)) != 0 ||
            (err = queue_message_decode(intent.message, &m)) != 0)
            break;
        r->former = intent.whole;
        r->deferred = !r->route(r, &m, QUEUE_DEATHS);
        if (r->deferred)
            break;
        r->count++;
        bytes += intent.whole.len;
        end = offset + 1;
    }
    queue_reader_close(&reader);
    *ret_end = end;
    return err;
}

static int put_message(const struct record *record, struct buf *out)
{
    struct intent intent;

    if (read_intent(record, &intent) != 0)
        return ERR_CORRUPT;
    buf_put_uvarint(out, (uint64_t)record->offset);
    buf_put_uvarint(out, (uint64_t)record->timestamp);
    buf_put_uvarint(out, intent.filter);
    buf_put_lslice(out, intent.message);
    return 0;
}

int queue_message_batch_read(struct queue *q, uint64_t target, struct queue_message_batch *p)
{
    struct queue_target_backlog *backlog = find(q->extra, target);
    size_t start = p->out->len;
    struct queue_reader reader;
    int err = q->failed;

    CHECK(backlog != NULL && backlog->adopted);
    if (backlog->intents.live == 0) {
        backlog->adopted = false;
        remove_if_idle(q->extra, backlog);
        return ERR_NOT_FOUND;
    }
    p->end = backlog->intents.origin;
    queue_reader_init(&reader);
    for (unsigned n = 0;
         err == 0 && n < MESSAGE_BATCH_COUNT && (n == 0 || p->out->len - start < p->max_bytes); n++) {
        int64_t offset = ackmap_next_live(&backlog->intents, p->end);
        struct record record;

        if (offset == backlog->intents.end)
            break;
        err = queue_reader_find(&reader, q, offset, MIN_OF(p->max_bytes, READ_MAX), p->read_cold && n == 0,
                                &record, &p->cold);
        if (err == 0 && (err = put_message(&record, p->out)) == 0)
            p->end = offset + 1;
    }
    queue_reader_close(&reader);
    if (err == ERR_AGAIN && p->out->len > start) { /* send the cached part first */
        log_span_release(&p->cold);
        err = 0;
    }
    return err;
}

/* A full disk may lose the record. The next leader then resends the messages, and the target deduplicates. */
void queue_message_batch_done(struct queue *q, uint64_t target, int64_t end)
{
    uint8_t value[2 * VARINT_MAX];
    size_t n = uvarint_put(value, target);

    n += uvarint_put(value + n, (uint64_t)MIN_OF(end, log_end(q->log)));
    if (q->on_disk)
        queue_log_effect(q, EFFECT_QUEUE_DONE, slice_of(value, n));
    (void)queue_backlogs_apply_done(q, slice_of(value, n));
    queue_mark_dirty(q);
    queue_relay_progressed(q);
}

void queue_message_batch_failed(struct queue *q, uint64_t target)
{
    find(q->extra, target)->stuck = true;
}

static bool is_stuck(const struct queue_target_backlog *backlog)
{
    return backlog->stuck || queue_target_is_unrouted(backlog->target);
}

static bool any_backlog(const struct queue *q, bool stuck_too)
{
    for (uint32_t i = 0; q->extra != NULL && i < q->extra->backlog_count; i++) {
        const struct queue_target_backlog *backlog = &q->extra->backlogs[i];

        if (backlog->intents.live != 0 && (stuck_too || !is_stuck(backlog)))
            return true;
    }
    return false;
}

bool queue_has_dead_letters(const struct queue *q)
{
    return queue_dead_count(q) != 0 || any_backlog(q, true);
}

bool queue_relay_delays_deletion(const struct queue *q)
{
    for (uint32_t i = 0; q->extra != NULL && i < q->extra->backlog_count; i++) {
        const struct queue_target_backlog *backlog = &q->extra->backlogs[i];

        if (backlog->intents.live != 0 && !(q->spec.transient && queue_target_is_unrouted(backlog->target)))
            return true;
    }
    return queue_dead_count(q) != 0;
}

uint64_t queue_relay_pending(const struct queue *q)
{
    uint64_t count = queue_dead_count(q);

    for (uint32_t i = 0; q->extra != NULL && i < q->extra->backlog_count; i++)
        count += q->extra->backlogs[i].intents.live;
    return count;
}

uint64_t queue_waiting_count(const struct queue *q)
{
    const struct queue_extra *x = q->extra;
    uint64_t for_target = 0;

    if (x == NULL)
        return 0;
    for (uint32_t i = 0; i < x->backlog_count; i++) { /* unrouted backlogs come last */
        if (queue_target_is_unrouted(x->backlogs[i].target))
            for_target += (uint64_t)x->backlogs[i].intents.live;
        else if (x->backlogs[i].stuck) /* targets may share messages */
            for_target = MAX_OF(for_target, (uint64_t)x->backlogs[i].intents.live);
    }
    return MIN_OF(q->unacked, x->retries.count) + (x->dead_waiting != 0 ? x->dead_count : 0) + for_target;
}

void queue_relay_purge(struct queue *q)
{
    struct queue_extra *x = q->extra;

    if (x == NULL || q->failed != 0)
        return;
    queue_dead_purge(q);
    for (uint32_t i = x->backlog_count; i-- > 0;) {
        if (is_stuck(&x->backlogs[i]))
            queue_message_batch_done(q, x->backlogs[i].target, INT64_MAX);
    }
}

bool queue_may_route(const struct queue *q)
{
    if (!q->on_disk)
        return !log_paging_lags(q->log) || !any_backlog(q, true);
    return log_store_engine_may_grow(q->table->options.store, ENGINE_QUEUES) ||
           (queue_relay_may_use_reserve(q) && !any_backlog(q, true));
}

bool queue_relay_can_progress(const struct queue *q)
{
    if (q->extra == NULL || q->failed != 0)
        return false;
    return any_backlog(q, false) || (queue_dead_can_route(q->extra) && queue_may_route(q));
}
