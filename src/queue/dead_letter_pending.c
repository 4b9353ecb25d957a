/* Tracks and routes dead letters that are settled but not yet routed (dead_letters.h, steps 1 and 2). */
#include "queue/feature_state_checkpoint.h"

#define ROUTE_COUNT 256 /* per lock acquisition */
#define ROUTE_BYTES (256u << 10)
#define RUNS_FEW 4096
#define READ_BYTES (32u << 10)
#define READ_MAX (2u << 20) /* a scattered message costs a whole batch read */

static struct queue_entry run_of(int64_t first, int64_t count, unsigned reason)
{
    return (struct queue_entry){.offset_flags = (uint64_t)first << 16 | reason, .size = (uint32_t)count};
}

static void push_run(struct queue_extra *x, struct queue_entry run)
{
    if (x->dead.count == 0 || queue_entry_offset(&run) < x->dead_low)
        x->dead_low = queue_entry_offset(&run);
    queue_ring_push(&x->dead, run);
    x->dead_count += run.size;
}

void queue_relay_notify(struct queue *q)
{
    const struct queue_table_options *o = &q->table->options;
    struct queue_extra *x = queue_extra(q);

    if (x->notified || o->letters == NULL)
        return;
    x->notified = true;
    o->letters(o->arg, q->spec.id, q->opened, q->spec.exclusive);
}

void queue_add_dead(struct queue *q, int64_t offset, enum queue_death reason)
{
    struct queue_extra *x = queue_extra(q);
    bool open = q->on_disk ? x->dead_unlogged != 0 : x->dead.count != 0;
    struct queue_entry *last = open ? queue_ring_at(&x->dead, x->dead.count - 1) : NULL;

    if (last != NULL && queue_entry_priority(last) == reason && last->size < UINT32_MAX &&
        queue_entry_offset(last) + last->size == offset) {
        last->size++;
        x->dead_count++;
    } else {
        push_run(x, run_of(offset, 1, reason));
        x->dead_unlogged += q->on_disk;
    }
    queue_returns_set_dead(x, offset, offset + 1, true);
    queue_relay_notify(q);
}

uint64_t queue_dead_count(const struct queue *q)
{
    return q->extra == NULL ? 0 : q->extra->dead_count;
}

/* ---- records ---- */

void queue_dead_encode(const struct queue_extra *x, uint32_t from, struct buf *out)
{
    int64_t before = 0;

    for (uint32_t i = from; i < x->dead.count; i++) {
        const struct queue_entry *run = queue_ring_at(&x->dead, i);

        buf_put_varint(out, queue_entry_offset(run) - before);
        buf_put_uvarint(out, run->size);
        buf_put_u8(out, queue_entry_priority(run));
        before = queue_entry_offset(run);
    }
}

void queue_dead_log(struct queue *q)
{
    struct buf *out = &q->table->scratch;

    buf_clear(out);
    queue_dead_encode(q->extra, q->extra->dead.count - q->extra->dead_unlogged, out);
    queue_log_effect(q, EFFECT_QUEUE_DEAD, buf_slice(out));
}

/* Skips messages that were settled before this batch. They come from a checkpoint whose offset was lowered
 * below its state, and it already lists them as dead unless they were routed. */
static void push_unknown(struct queue *q, int64_t first, int64_t end, unsigned reason, int64_t batch)
{
    batch = MIN_OF(batch, q->acks.end); /* lower after a gap */
    while (first < end) {
        int64_t to;

        if (first < batch)
            first = MIN_OF(ackmap_next_live(&q->acks, first), batch);
        if (first >= end)
            return;
        for (to = first; to < MIN_OF(end, batch) && ackmap_is_live(&q->acks, to);)
            to++;
        if (to >= batch)
            to = end;
        push_run(queue_extra(q), run_of(first, to - first, reason));
        queue_returns_set_dead(q->extra, first, to, true);
        first = to;
    }
}

int queue_dead_decode(struct queue *q, struct slice runs, int64_t batch, int64_t end)
{
    struct reader r = reader_of(runs);
    int64_t first = 0;

    while (reader_left(&r) > 0) {
        int64_t step = reader_varint(&r);
        uint64_t count = reader_uvarint(&r);
        uint8_t reason = reader_u8(&r);

        if (r.bad || step < -first || step >= end - first || reason >= QUEUE_DEATHS)
            return ERR_CORRUPT;
        first += step;
        if (count == 0 || count > UINT32_MAX || count > (uint64_t)(end - first))
            return ERR_CORRUPT;
        push_unknown(q, first, first + (int64_t)count, reason, batch);
    }
    return 0;
}

/* Scanning all runs after each step would be quadratic, so the bound is raised only when few remain. */
static void raise_low(struct queue_extra *x)
{
    if (x->dead.count > RUNS_FEW)
        return;
    x->dead_low = INT64_MAX;
    for (uint32_t i = 0; i < x->dead.count; i++)
        x->dead_low = MIN_OF(x->dead_low, queue_entry_offset(queue_ring_at(&x->dead, i)));
}

uint64_t queue_dead_within(const struct queue_extra *x, int64_t from, int64_t to)
{
    int64_t count = 0;

    if (x->dead.count > RUNS_FEW)
        return to > x->dead_low ? (uint64_t)(to - from) : 0;
    for (uint32_t i = 0; i < x->dead.count; i++) {
        const struct queue_entry *run = queue_ring_at(&x->dead, i);
        int64_t first = MAX_OF(queue_entry_offset(run), from),
                end = MIN_OF(queue_entry_offset(run) + run->size, to);

        count += MAX_OF(end - first, 0);
    }
    return (uint64_t)count;
}

static bool run_contains(const struct queue_entry *run, int64_t offset)
{
    return offset >= queue_entry_offset(run) && offset - queue_entry_offset(run) < run->size;
}

/* The offset need not be first: unroutable dead letters and those of a shortened checkpoint can precede it. A
 * follower may have dropped it already when it trimmed its log. */
static void remove_dead(struct queue_extra *x, int64_t offset)
{
    struct queue_ring *dead = &x->dead;
    struct queue_entry run, before, after;
    uint32_t at = offset < x->dead_low ? dead->count : 0;

    while (at < dead->count && !run_contains(queue_ring_at(dead, at), offset))
        at++;
    if (at == dead->count)
        return;
    run = *queue_ring_at(dead, at);
    before = run_of(queue_entry_offset(&run), offset - queue_entry_offset(&run), queue_entry_priority(&run));
    after = run_of(offset + 1, run.size - before.size - 1, queue_entry_priority(&run));
    x->dead_count--;
    queue_returns_set_dead(x, offset, offset + 1, false);
    if (run.size == 1) {
        for (; at > 0; at--)
            *queue_ring_at(dead, at) = *queue_ring_at(dead, at - 1);
        (void)queue_ring_pop(dead);
        return;
    }
    if (before.size != 0 && after.size != 0) {
        queue_ring_push_front(dead, run); /* only to make space */
        for (uint32_t i = 0; i < at; i++)
            *queue_ring_at(dead, i) = *queue_ring_at(dead, i + 1);
        *queue_ring_at(dead, at++) = before;
    }
    *queue_ring_at(dead, at) = after.size != 0 ? after : before;
}

int queue_dead_apply_routed(struct queue *q, struct slice value)
{
    struct queue_extra *x = queue_extra(q);
    struct reader r = reader_of(value);
    uint64_t offset = 0;

    while (reader_left(&r) > 0) {
        offset += (uint64_t)reader_varint(&r);
        if (r.bad)
            return ERR_CORRUPT;
        remove_dead(x, (int64_t)offset);
    }
    raise_low(x);
    return 0;
}

void queue_dead_trim(struct queue_extra *x, int64_t start, int64_t end)
{
    struct queue_ring was = x->dead;
    uint32_t logged = was.count - x->dead_unlogged;

    if (was.count == 0 || (start <= x->dead_low && end == INT64_MAX))
        return;
    x->dead = (struct queue_ring){0};
    x->dead_count = x->dead_unlogged = 0;
    for (uint32_t i = 0; i < was.count; i++) {
        const struct queue_entry *run = queue_ring_at(&was, i);
        int64_t from = MAX_OF(queue_entry_offset(run), start);
        int64_t to = MIN_OF(queue_entry_offset(run) + run->size, end);

        if (from >= to)
            continue;
        push_run(x, run_of(from, to - from, queue_entry_priority(run)));
        x->dead_unlogged += i >= logged;
    }
    queue_ring_fini(&was);
}

/* ---- routing ---- */

/* Former targets follow a 0. They get no further copy if the message is routed a third time. */
static void put_targets(struct queue_routing *r, const uint64_t *targets, size_t n)
{
    struct reader former = reader_of(r->lists_former ? r->former : SLICE_LIT(""));
    uint64_t extra = r->lists_former ? 1 + reader_uvarint(&former) : 0;

    buf_put_uvarint(&r->intents, n + extra);
    for (size_t i = 0; i < n; i++)
        buf_put_uvarint(&r->intents, targets[i]);
    for (uint64_t i = 0; i < extra; i++)
        buf_put_uvarint(&r->intents, i == 0 ? 0 : reader_uvarint(&former));
}

/* `intents` holds the values of the future records, each after a four-byte length. */
void queue_routing_add(struct queue_routing *r, const uint64_t *targets, size_t n, uint64_t filter,
                       const struct queue_message *m)
{
    struct slice parts[QUEUE_MESSAGE_PARTS + 1];
    uint8_t head[QUEUE_MESSAGE_HEAD_MAX];
    size_t start = r->intents.len, count;

    CHECK(n > 0 && m->body_count <= 1);
    buf_put_be32(&r->intents, 0);
    put_targets(r, targets, n);
    buf_put_uvarint(&r->intents, filter);
    count = queue_message_encode(m, 0, head, parts); /* the TTL starts at the target */
    for (size_t i = 0; i < count; i++)
        buf_put_slice(&r->intents, parts[i]);
    be32_put(r->intents.data + start, (uint32_t)(r->intents.len - start - 4));
}

bool queue_dead_can_route(const struct queue_extra *x)
{
    return x->dead_count > x->dead_waiting && x->dead_waiting < QUEUE_WAITING_MAX;
}

/* Routes the first dead letters that are not waiting for a route. `routed` receives the value of the record
 * that lists them. */
static int route_some(struct queue *q, struct queue_routing *r, struct buf *routed)
{
    struct queue_extra *x = q->extra;
    const struct queue_ring *dead = &x->dead;
    struct queue_reader reader;
    uint32_t run = 0, within = x->dead_waiting;
    int64_t before = 0, span = -1;
    size_t bytes = 0, read = 0;
    int err = 0;

    while (run < dead->count && within >= queue_ring_at(dead, run)->size)
        within -= queue_ring_at(dead, run++)->size;
    queue_reader_init(&reader);
    while (r->count < ROUTE_COUNT && bytes < ROUTE_BYTES && read < READ_MAX && run < dead->count &&
           x->dead_waiting < QUEUE_WAITING_MAX && !r->enough) {
        const struct queue_entry *e = queue_ring_at(dead, run);
        int64_t offset = queue_entry_offset(e) + within;
        struct queue_message_view m;
        struct record record;

        err =
            queue_reader_find(&reader, q, offset, READ_BYTES, r->read_cold && bytes == 0, &record, &r->cold);
        if (err != 0 || (err = queue_message_read(&record, &m)) != 0 ||
            (err = queue_reader_load_body(&reader, q, &m, r->read_cold && bytes == 0, &r->cold)) != 0)
            break;
        if (q->spec.carries_failures)
            queue_add_failures(q, offset, (enum queue_death)queue_entry_priority(e), &m.failures);
        if (r->route(r, &m, (enum queue_death)queue_entry_priority(e))) {
            r->count++;
            buf_put_varint(routed, offset - before);
            before = offset;
        } else {
            x->dead_waiting++;
        }
        bytes += record.value.len + m.shared.size;
        read += reader.span.base == span ? 0 : reader.len;
        span = reader.span.base;
        if (++within == e->size) {
            run++;
            within = 0;
        }
    }
    queue_reader_close(&reader);
    return err;
}

/* Logs one batch, then updates memory with the same functions that a follower uses. `done` is the value
 * of a record that removes their former intents, or empty. */
static int log_intents(struct queue *q, struct slice intents, struct slice routed, struct slice done)
{
    int64_t offset = log_end(q->log);
    struct reader r = reader_of(intents);
    int err;

    while (reader_left(&r) > 0)
        queue_log_effect(q, EFFECT_QUEUE_INTENT, reader_slice(&r, reader_be32(&r)));
    queue_log_effect(q, EFFECT_QUEUE_ROUTED, routed);
    if (done.len != 0)
        queue_log_effect(q, EFFECT_QUEUE_DONE, done);
    err = queue_flush(q);
    for (r = reader_of(intents); err == 0 && reader_left(&r) > 0; offset++)
        err = queue_backlogs_apply_intent(q, reader_slice(&r, reader_be32(&r)), offset);
    return err != 0 ? err : queue_dead_apply_routed(q, routed);
}

/* One batch adds the new intents and removes the former ones, so a crash duplicates no message. */
static int reroute_backlog(struct queue *q, struct queue_routing *r)
{
    int err = q->failed != 0 ? q->failed : queue_flush(q), logged = 0;
    int64_t end = 0;

    if (err == 0)
        err = queue_backlog_reroute(q, r, &end);
    if (r->intents.len != 0) {
        uint8_t done[2 * VARINT_MAX];
        size_t n = uvarint_put(done, r->deleted_target);

        n += uvarint_put(done + n, (uint64_t)end);
        logged = log_intents(q, buf_slice(&r->intents), SLICE_LIT(""), slice_of(done, n));
    }
    if (logged == 0 && r->count != 0)
        queue_message_batch_done(q, r->deleted_target, end);
    if (r->deferred)
        queue_message_batch_failed(q, r->deleted_target);
    buf_fini(&r->intents);
    return err != 0 ? err : logged;
}

int queue_route_dead(struct queue *q, struct queue_routing *r, int64_t now_ms)
{
    struct queue_extra *x = queue_extra(q);
    struct buf routed = {0};
    int err, logged = 0;

    r->deferred = r->enough = false;
    r->count = 0;
    queue_see_time(q->table, now_ms);
    if (r->deleted_target != 0)
        return reroute_backlog(q, r);
    if (x->routes != r->version)
        x->dead_waiting = 0;
    x->routes = r->version;
    if (x->dead_count <= ROUTE_COUNT) /* otherwise the tick rate would limit throughput */
        queue_expire(q, now_ms);
    if (x->dead_count == 0)
        return 0;
    if (!queue_may_route(q))
        return ERR_NOSPACE;
    err = q->failed != 0 ? q->failed : queue_flush(q);
    if (err == 0)
        err = route_some(q, r, &routed);
    if (routed.len != 0)
        logged = log_intents(q, buf_slice(&r->intents), buf_slice(&routed), SLICE_NONE);
    if (logged != 0) /* the routed ones are still in the list */
        x->dead_waiting = 0;
    r->deferred = x->dead_count != 0 && !queue_dead_can_route(x);
    buf_fini(&routed);
    buf_fini(&r->intents);
    queue_relay_progressed(q);
    return err != 0 ? err : logged;
}

/* Purged dead letters are logged as routed to no target. */
void queue_dead_purge(struct queue *q)
{
    struct queue_extra *x = q->extra;
    uint64_t count = queue_dead_can_route(x) && queue_may_route(q) ? x->dead_waiting : x->dead_count,
             left = count;
    struct buf routed = {0};
    int64_t before = 0;

    if (count == 0 || queue_flush(q) != 0)
        return;
    for (uint32_t i = 0; i < x->dead.count && left != 0; i++) {
        const struct queue_entry *run = queue_ring_at(&x->dead, i);

        for (uint32_t k = 0; k < run->size && left != 0; k++, left--) {
            buf_put_varint(&routed, queue_entry_offset(run) + k - before);
            before = queue_entry_offset(run) + k;
        }
    }
    q->settled_since += count;
    if (log_intents(q, SLICE_LIT(""), buf_slice(&routed), SLICE_NONE) == 0)
        x->dead_waiting = 0;
    buf_fini(&routed);
    if (queue_checkpoint_due(q))
        queue_mark_timed(q, q->table->now_ms);
    queue_relay_progressed(q);
}

bool queue_relay_try_idle(struct queue *q)
{
    struct queue_extra *x = queue_extra(q);

    if (x->dead_count != 0)
        return false;
    for (uint32_t i = 0; i < x->backlog_count; i++) {
        if (!x->backlogs[i].adopted)
            return false;
    }
    x->notified = false;
    return true;
}

void queue_relay_before_delete(struct queue *q, const void *declared)
{
    if (q->extra == NULL)
        return;
    q->extra->declared = declared;
    for (uint32_t i = 0; i < q->extra->backlog_count; i++) /* each target gets another attempt */
        q->extra->backlogs[i].stuck = false;
    if (q->extra->dead_count == 0)
        return;
    q->extra->notified = false; /* the relay found no declaration and has paused */
    queue_relay_notify(q);
}

const void *queue_relay_declaration(const struct queue *q)
{
    return q->extra == NULL ? NULL : q->extra->declared;
}

void queue_relay_progressed(struct queue *q)
{
    if (q->table->window.cap > (1u << 20))
        buf_fini(&q->table->window);
    if (!q->extra->delete_deferred || queue_relay_delays_deletion(q))
        return;
    q->extra->delete_deferred = false;
    queue_end_reconsider(q);
}
