/* Serves reads of remote records from the cache. */
#include "base/clock.h"
#include "base/err.h"
#include "io/blocking.h"
#include "log/memory_span.h"
#include "server/tiering/private.h"

enum { AHEAD_BLOCKS = 6, WAIT_US = 3000000, POLL_US = 100000, WAITING_MAX = 64 };

struct query {
    struct tiered partition;
    int64_t offset;
    const struct remote_read *read; /* for a read */
    struct log_span *span;
    int64_t timestamp_ms, local_start; /* for a search */
};

static const struct tier_object *object_at(struct tiering *t, const struct tiered *p, int64_t offset,
                                           bool ahead) REQUIRES(t->lock)
{
    const struct catalog *c = catalogs_find(t, p);
    const struct tier_object *o = c == NULL ? NULL : catalog_seek(c, offset);

    if (o != NULL && o->base <= offset && o->owner < p->state.owner_count)
        return o;
    if (!ahead)
        cache_request_catalog(t, p, offset);
    return NULL;
}

static struct tier_block block_at(const struct cached *index, int64_t offset)
{
    const struct tier_block *b = index->index;

    while (b->next <= offset)
        b++;
    CHECK(b < index->index + BLOCKS_MAX);
    return *b;
}

static void read_ahead(struct tiering *t, const struct query *q) REQUIRES(t->lock)
{
    const struct tier_object *o;
    int64_t offset = q->offset;

    for (unsigned i = 0; i <= AHEAD_BLOCKS && offset < q->local_start &&
                         (o = object_at(t, &q->partition, offset, true)) != NULL;
         i++) {
        const struct cached *index = cache_get(t, &q->partition, o, NULL, true);
        struct tier_block block =
            index != NULL ? block_at(index, offset) : (struct tier_block){.next = o->end};

        if (index != NULL)
            (void)cache_get(t, &q->partition, o, &block, true);
        offset = MIN_OF(block.next, o->end);
    }
}

static size_t mark_before(const struct buf *marks, int64_t offset)
{
    const struct batch_mark *all = (const void *)marks->data;
    size_t i = marks->len / sizeof(*all) - 1;

    while (i != 0 && all[i].offset > offset)
        i--;
    return all[i].pos;
}

/* Narrows a span of a block's batches to those that the read asks for. */
static void select_batches(struct log_span *span, size_t at, const struct remote_read *r, int64_t end)
{
    struct slice all = slice_of(span->data, span->len);
    struct batch_header h;

    span->len = 0;
    span->base = span->next = r->offset;
    for (; at < all.len && span->next < end; at += h.length) {
        CHECK(batch_header_read(all.data + at, all.len - at, &h) == 0);
        if (h.base_offset + h.last_offset_delta < r->offset)
            continue;
        if (span->len + h.length > r->max_bytes && (span->len != 0 || r->strict))
            break;
        span->next = h.base_offset + h.last_offset_delta + 1;
        if (span->len == 0) {
            span->data = all.data + at;
            span->base = h.base_offset;
            span->empty_to = h.record_count == 0 ? span->next : 0;
        }
        span->len += h.length;
    }
}

/* Searches by id read one batch at a time. */
static bool is_search(const struct remote_read *r)
{
    return r->is_search || r->max_bytes <= 1;
}

static bool read_cached(struct tiering *t, struct query *q) REQUIRES(t->lock)
{
    const struct tier_object *o = object_at(t, &q->partition, q->offset, false);
    struct cached *c = o == NULL ? NULL : cache_get(t, &q->partition, o, NULL, false);
    struct tier_block block;

    if (c == NULL)
        return false;
    block = block_at(c, q->offset);
    c = cache_get(t, &q->partition, o, &block, false);
    if (c == NULL)
        return false;
    *q->span = log_span_ref(&c->block);
    q->span->len = block.batch_bytes;
    select_batches(q->span, mark_before(&c->marks, q->offset), q->read, MIN_OF(o->end, q->read->end));
    if (q->read->aborted != NULL)
        block_select_aborted(slice_of(c->block.data + block.batch_bytes, block.bytes - block.batch_bytes),
                             q->offset, q->span->next, q->read->aborted);
    c->consumed = q->span->next >= MIN_OF(block.next, q->local_start) || is_search(q->read);
    return true;
}

static bool try_read(struct tiering *t, struct query *q) REQUIRES(t->lock)
{
    bool done = read_cached(t, q);

    if (!is_search(q->read))
        read_ahead(t, q);
    return done;
}

static bool try_skip(struct tiering *t, struct query *q) REQUIRES(t->lock)
{
    if (q->partition.state.max_timestamp < q->timestamp_ms)
        q->offset = q->local_start;
    while (q->offset < q->local_start) {
        const struct tier_object *o = object_at(t, &q->partition, q->offset, false);
        const struct cached *index;

        if (o != NULL && o->max_timestamp < q->timestamp_ms) {
            q->offset = o->end;
            continue;
        }
        if (o == NULL || (index = cache_get(t, &q->partition, o, NULL, false)) == NULL)
            return false;
        if (block_at(index, q->offset).max_timestamp >= q->timestamp_ms)
            break;
        q->offset = MIN_OF(block_at(index, q->offset).next, o->end);
    }
    return true;
}

/* Each waiting reader occupies a thread, so their number and their time are limited. */
static int run_query(struct tiering *t, struct stream *s, bool (*attempt)(struct tiering *t, struct query *q),
                     struct query *q, bool may_wait)
{
    uint64_t until_us = clock_mono_us();
    bool done;

    q->local_start = log_start(stream_log(s));
    if (!tiered_init(&q->partition, t, s) || q->offset < q->partition.state.start)
        return ERR_OFFSET_RANGE;
    if (q->offset >= q->partition.state.end) /* a standby's state can lag behind its log */
        return q->offset >= stream_start(s) ? ERR_BUSY : ERR_OFFSET_RANGE;
    mutex_lock(&t->lock);
    until_us += until_us < t->stalled_until_us ? POLL_US : WAIT_US; /* a request may name many partitions */
    while (!(done = attempt(t, q)) && may_wait && t->waiting < WAITING_MAX && !t->stopping &&
           clock_mono_us() < until_us) {
        t->waiting++;
        bg_set_blocked(true);
        (void)cond_wait_until(&t->loaded, &t->lock, clock_mono_us() + POLL_US);
        bg_set_blocked(false);
        t->waiting--;
    }
    if (!done && may_wait && clock_mono_us() >= until_us)
        t->stalled_until_us = until_us + WAIT_US;
    mutex_unlock(&t->lock);
    return done ? 0 : ERR_BUSY;
}

int tier_read(struct remote_tier *tier, struct stream *s, const struct remote_read *r, struct log_span *ret)
{
    return run_query(tiering_of(tier), s, try_read,
                     &(struct query){.offset = r->offset, .read = r, .span = ret}, r->may_wait);
}

int tier_skip_older(struct remote_tier *tier, struct stream *s, int64_t timestamp_ms, int64_t *offset)
{
    struct query q = {.offset = *offset, .timestamp_ms = timestamp_ms};
    int err = run_query(tiering_of(tier), s, try_skip, &q, true);

    *offset = q.offset;
    return err;
}
