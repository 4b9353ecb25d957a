/* Splits batches into stubs and payloads, and recombines them for followers. See cache_mode.h. */
#include "base/memory_budget.h"
#include "partition/private.h"

#define BACKLOG_SHARE 16 /* of the node's memory */
#define BACKLOG_BYTES_MAX (UINT64_C(256) << 20)
#define PAYLOAD_BYTES_MAX (128u << 20) /* fits a bus message; a longer one causes a resynchronisation */

static bool is_bookkeeping(const struct effect *e)
{
    return e->kind == EFFECT_PARTICIPANTS || e->kind == EFFECT_NOOP;
}

bool cache_is_key_effect(const struct effect *e)
{
    return e->db != KV_DB_INTERNAL && !is_bookkeeping(e) && e->kind != EFFECT_HANDOVER;
}

/* ---- the leader's appends ---- */

struct effect_iter {
    struct batch_header header;
    struct record_iter records;
};

static void effect_iter_init(struct effect_iter *it, const struct batch_builder *b)
{
    it->header = (struct batch_header){.record_count = b->count, .last_offset_delta = b->count - 1};
    record_iter_init(&it->records, &it->header,
                     slice_of(b->bytes.data + BATCH_HEADER_SIZE, b->bytes.len - BATCH_HEADER_SIZE));
}

static bool effect_iter_next(struct effect_iter *it, struct effect *ret)
{
    struct record r;
    int more = record_iter_next(&it->records, &r);

    CHECK(more == 0 || (more == 1 && effect_read(&r, ret) == 0));
    return more == 1;
}

static bool has_effect(const struct batch_builder *b, bool (*matches)(const struct effect *e))
{
    struct effect_iter it;
    struct effect e;

    for (effect_iter_init(&it, b); effect_iter_next(&it, &e);)
        if (matches(&e))
            return true;
    return false;
}

void batch_put_key_effects(const struct batch_builder *b, struct buf *out)
{
    struct effect_iter it;
    struct effect e;

    for (effect_iter_init(&it, b); effect_iter_next(&it, &e);)
        if (cache_is_key_effect(&e))
            split_put_effect(out, &e);
}

static bool is_durable(const struct effect *e)
{
    return !cache_is_key_effect(e) && !is_bookkeeping(e);
}

bool cache_has_durable_records(const struct batch_builder *b)
{
    return has_effect(b, is_durable);
}

/* Durable records keep their offsets, by which the outbox numbers its intents. */
static void build_stub(struct batch_builder *stub, const struct batch_builder *b)
{
    struct effects fx = {.batch = stub, .now_ms = b->max_timestamp};
    bool keep_offsets = cache_has_durable_records(b);
    struct effect_iter it;
    struct effect e;

    batch_begin(stub, fx.now_ms);
    stub->base_sequence = CACHE_STUB;
    for (effect_iter_init(&it, b); effect_iter_next(&it, &e);) {
        if (!cache_is_key_effect(&e))
            effect_add(&fx, e.kind, e.db, e.name, e.value);
        else if (keep_offsets || batch_is_empty(stub))
            effect_add(&fx, EFFECT_NOOP, 0, SLICE_NONE, SLICE_NONE);
    }
}

int cache_append_split(struct partition *p, struct batch_builder *b)
{
    struct partition_cache *c = &p->cache;
    int64_t base = log_end(p->main);
    int err;

    /* First, since a follower may be served as soon as the stub is in the log. */
    if (log_replicated(p->main) && b->bytes.len <= PAYLOAD_BYTES_MAX) {
        b->base_sequence = CACHE_PAYLOAD;
        backlog_add(&c->backlog, base, log_epoch(p->main), batch_finish(b));
        cache_limit_backlog(p, base);
    }
    build_stub(&c->stub, b);
    err = log_append(p->main, &c->stub, &base);
    if (c->stub.bytes.cap > PARTITION_BUILDER_KEPT)
        batch_builder_fini(&c->stub);
    return err;
}

int cache_append(struct partition *p, struct batch_builder *b, bool keep_offset)
{
    int64_t base;
    int err = ALOADX(&p->cache.lost) ? cache_append_empty_reset(p, false) : 0;

    if (err != 0)
        return err;
    if (!ALOADX(&p->cache.on) || !has_effect(b, cache_is_key_effect))
        return log_append(p->main, b, &base);
    if (!p->ps->o.clustered && !keep_offset && !cache_has_durable_records(b))
        return 0;
    return cache_append_split(p, b);
}

/* ---- the backlog ---- */

/* Replicas that are out of sync get half of the limit, so that they cannot displace what the others need.
 * A pin means that one is being resynchronised. Each partition has a small share that it always may use. */
void cache_limit_backlog(struct partition *p, int64_t keep_from)
{
    uint64_t share = budget_limit() / BACKLOG_SHARE;
    uint64_t limit = share == 0 ? BACKLOG_BYTES_MAX : MIN_OF(share, BACKLOG_BYTES_MAX);

    if (partition_writes(p) && ALOADX(&p->pinned) == INT64_MAX)
        backlog_trim(&p->cache.backlog, log_hw(p->main), limit / 2, 0);
    backlog_trim(&p->cache.backlog, keep_from, limit - limit / 4, limit / 4 / ALOADX(&p->ps->slots.owning));
}

void partition_release_payloads(struct partition *p, int64_t offset)
{
    backlog_trim(&p->cache.backlog, offset, 0, 0);
}

uint64_t partitions_backlog_bytes(const struct partitions *ps)
{
    return ALOADX(&ps->backlog_bytes);
}

/* ---- between replicas ---- */

static bool read_batch(struct slice batches, size_t at, struct batch_header *ret)
{
    return at < batches.len && batch_header_read(batches.data + at, batches.len - at, ret) == 0 &&
           ret->length <= batches.len - at;
}

void partition_insert_payloads(struct partition *p, struct buf *batches, size_t max)
{
    struct buf out = {0};
    struct batch_header h;

    if (GM_LIKELY(partitions_backlog_bytes(p->ps) == 0) || !read_batch(buf_slice(batches), 0, &h))
        return;
    for (size_t at = 0; out.len <= max && read_batch(buf_slice(batches), at, &h); at += h.length) {
        if (h.base_sequence == CACHE_STUB)
            (void)backlog_read(&p->cache.backlog, &h, &out); /* the follower notices a missing one */
        buf_put(&out, batches->data + at, h.length);
    }
    buf_fini(batches);
    *batches = out;
}

size_t cache_bytes_before_stub(struct slice batches)
{
    struct batch_header h;

    for (size_t at = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0)
            break;
        if (h.base_sequence == CACHE_STUB)
            return at;
    }
    return batches.len;
}

static bool has_split_batch(struct slice batches)
{
    struct batch_header h;

    for (size_t at = 0; read_batch(batches, at, &h); at += h.length)
        if (h.base_sequence == CACHE_STUB || h.base_sequence == CACHE_PAYLOAD)
            return true;
    return false;
}

int cache_append_replica(struct partition *p, struct slice batches, int64_t *ret_end)
{
    struct partition_cache *c = &p->cache;
    struct buf durable = {0};
    struct batch_header h;
    int64_t payload_offset = -1;
    int err;

    if (GM_LIKELY(!has_split_batch(batches)))
        return log_append_replica(p->main, batches.data, batches.len, ret_end);
    for (size_t at = 0; read_batch(batches, at, &h); at += h.length) {
        bool needed = h.base_offset >= ALOADX(&c->resync_start);

        if (h.base_sequence != CACHE_PAYLOAD) {
            buf_put(&durable, batches.data + at, h.length);
        } else if (needed && batch_crc_ok(batches.data + at, &h)) {
            backlog_add(&c->backlog, h.base_offset, h.leader_epoch, slice_of(batches.data + at, h.length));
            payload_offset = h.base_offset;
        }
        if (needed && h.base_sequence == CACHE_STUB && h.base_offset != payload_offset)
            ASTOREX(&c->gap, true);
    }
    cache_limit_backlog(p, payload_offset);
    err = log_append_replica(p->main, durable.data, durable.len, ret_end);
    buf_fini(&durable);
    return err;
}
