/* Lanes: for each target, the intents that it is not known to have (dead_letters.h, steps 3 and 4). A target that
 * is down costs a bit an offset; the letters themselves stay in the log. */
#include "base/vec.h"
#include "log/pager.h"
#include "queue/optional_state.h"

#define MESSAGE_BATCH_COUNT 1024
#define READ_MAX (128u << 10)

/* Where it is, or would be. */
static uint32_t place_of(const struct queue_extra *x, uint64_t target)
{
    uint32_t low = 0, high = x->lane_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (x->lanes[middle].target < target)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct queue_lane *find(const struct queue_extra *x, uint64_t target)
{
    uint32_t i = x == NULL ? 0 : place_of(x, target);

    return x != NULL && i < x->lane_count && x->lanes[i].target == target ? &x->lanes[i] : NULL;
}

struct queue_lane *queue_lane_get(struct queue *q, uint64_t target, int64_t first)
{
    struct queue_extra *x = queue_extra(q);
    uint32_t i = place_of(x, target);

    if (i < x->lane_count && x->lanes[i].target == target)
        return &x->lanes[i];
    VEC_RESERVE(x->lanes, x->lane_count, x->lane_cap, 1);
    memmove(&x->lanes[i + 1], &x->lanes[i], (x->lane_count++ - i) * sizeof(*x->lanes));
    x->lanes[i] = (struct queue_lane){.target = target};
    ackmap_init(&x->lanes[i].intents, first);
    return &x->lanes[i];
}

/* One that is served stays until its server has seen it empty: else it could get a second one. */
static void remove_if_idle(struct queue_extra *x, struct queue_lane *lane)
{
    if (lane->intents.live != 0 || lane->adopted)
        return;
    ackmap_fini(&lane->intents);
    x->lane_count--;
    memmove(lane, lane + 1, (size_t)(x->lanes + x->lane_count - lane) * sizeof(*lane));
}

static uint64_t settle_below(struct queue_lane *lane, int64_t end)
{
    struct ackmap *m = &lane->intents;

    return end <= m->origin ? 0 : ackmap_settle_range(m, m->origin, MIN_OF(end, m->end));
}

int queue_lanes_apply_intent(struct queue *q, struct slice value, int64_t offset)
{
    struct reader r = reader_of(value);

    for (uint64_t n = reader_uvarint(&r); n > 0; n--) {
        uint64_t target = reader_uvarint(&r);
        struct ackmap *intents;

        if (r.bad || target == 0)
            return ERR_CORRUPT;
        intents = &queue_lane_get(q, target, offset)->intents;
        if (offset >= intents->end)
            ackmap_add_live(intents, offset);
    }
    return r.bad ? ERR_CORRUPT : 0;
}

int queue_lanes_apply_done(struct queue *q, struct slice value)
{
    struct reader r = reader_of(value);
    uint64_t target = reader_uvarint(&r), end = reader_uvarint(&r);
    struct queue_lane *lane = find(q->extra, target);

    if (r.bad || end > INT64_MAX)
        return ERR_CORRUPT;
    if (lane != NULL) {
        q->settled_since += settle_below(lane, (int64_t)end);
        lane->stuck = false;
        remove_if_idle(q->extra, lane);
    }
    return 0;
}

void queue_lanes_trim(struct queue_extra *x, int64_t start, int64_t end)
{
    for (uint32_t i = x->lane_count; i-- > 0;) {
        struct queue_lane *lane = &x->lanes[i];

        if (end < lane->intents.end)
            ackmap_cut(&lane->intents, end);
        settle_below(lane, start);
        remove_if_idle(x, lane);
    }
}

uint64_t queue_lane_adopt(struct queue *q)
{
    struct queue_extra *x = queue_extra(q);

    for (uint32_t i = 0; i < x->lane_count; i++) {
        if (!x->lanes[i].adopted) {
            x->lanes[i].adopted = true;
            return x->lanes[i].target;
        }
    }
    return 0;
}

static int put_letter(const struct record *record, struct buf *out)
{
    struct effect e;
    struct reader r;
    uint64_t filter;

    if (effect_read(record, &e) != 0 || e.kind != EFFECT_QUEUE_INTENT)
        return ERR_CORRUPT;
    r = reader_of(e.value);
    for (uint64_t n = reader_uvarint(&r); n > 0 && !r.bad; n--)
        reader_uvarint(&r);
    filter = reader_uvarint(&r);
    if (r.bad)
        return ERR_CORRUPT;
    buf_put_uvarint(out, (uint64_t)record->offset);
    buf_put_uvarint(out, (uint64_t)record->timestamp);
    buf_put_uvarint(out, filter);
    buf_put_lslice(out, slice_of(r.p, reader_left(&r)));
    return 0;
}

int queue_message_batch_read(struct queue *q, uint64_t target, struct queue_message_batch *p)
{
    struct queue_lane *lane = find(q->extra, target);
    size_t start = p->out->len;
    struct queue_reader reader;
    int err = q->failed;

    CHECK(lane != NULL && lane->adopted);
    if (lane->intents.live == 0) {
        lane->adopted = false;
        remove_if_idle(q->extra, lane);
        return ERR_NOT_FOUND;
    }
    p->end = lane->intents.origin;
    queue_reader_init(&reader);
    for (unsigned n = 0;
         err == 0 && n < MESSAGE_BATCH_COUNT && (n == 0 || p->out->len - start < p->max_bytes); n++) {
        int64_t offset = ackmap_next_live(&lane->intents, p->end);
        struct record record;

        if (offset == lane->intents.end)
            break;
        err = queue_reader_find(&reader, q, offset, MIN_OF(p->max_bytes, READ_MAX), p->read_cold && n == 0,
                                &record, &p->cold);
        if (err == 0 && (err = put_letter(&record, p->out)) == 0)
            p->end = offset + 1;
    }
    queue_reader_close(&reader);
    if (err == ERR_AGAIN && p->out->len > start) { /* what was warm goes first */
        log_span_release(&p->cold);
        err = 0;
    }
    return err;
}

/* A full disk may lose the record. Then the next leader sends them again, and the target knows them. */
void queue_message_batch_done(struct queue *q, uint64_t target, int64_t end)
{
    uint8_t value[2 * VARINT_MAX];
    size_t n = uvarint_put(value, target);

    n += uvarint_put(value + n, (uint64_t)MIN_OF(end, log_end(q->log)));
    if (q->on_disk)
        queue_log_note(q, EFFECT_QUEUE_DONE, slice_of(value, n));
    (void)queue_lanes_apply_done(q, slice_of(value, n));
    queue_mark_dirty(q);
    queue_letters_left(q);
}

void queue_message_batch_failed(struct queue *q, uint64_t target)
{
    find(q->extra, target)->stuck = true;
}

static bool any_lane(const struct queue *q, bool stuck_too)
{
    for (uint32_t i = 0; q->extra != NULL && i < q->extra->lane_count; i++) {
        const struct queue_lane *lane = &q->extra->lanes[i];

        if (lane->intents.live != 0 && (stuck_too || !lane->stuck))
            return true;
    }
    return false;
}

bool queue_has_letters(const struct queue *q)
{
    return queue_dead_count(q) != 0 || any_lane(q, true);
}

uint64_t queue_letters_pending(const struct queue *q)
{
    uint64_t count = queue_dead_count(q);

    for (uint32_t i = 0; q->extra != NULL && i < q->extra->lane_count; i++)
        count += q->extra->lanes[i].intents.live;
    return count;
}

void queue_letters_purge(struct queue *q)
{
    struct queue_extra *x = q->extra;

    if (x == NULL || q->failed != 0)
        return;
    queue_dead_purge(q);
    for (uint32_t i = x->lane_count; i-- > 0;) {
        if (x->lanes[i].stuck)
            queue_message_batch_done(q, x->lanes[i].target, INT64_MAX);
    }
}

bool queue_may_route(const struct queue *q)
{
    if (!q->on_disk)
        return !log_paging_lags(q->log) || !any_lane(q, true);
    return log_store_engine_may_grow(q->table->options.store, ENGINE_QUEUES) ||
           (queue_letters_may_trickle(q) && !any_lane(q, true));
}

bool queue_letters_move(const struct queue *q)
{
    if (q->extra == NULL || q->failed != 0)
        return false;
    return any_lane(q, false) || (queue_dead_move(q->extra) && queue_may_route(q));
}
