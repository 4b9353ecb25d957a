/* Copies records from source to target. A round fetches once and then produces everything it fetched, one
 * batch per lane at a time. Each batch is sent after its journal entry.
 *
 * A batch's sequence number is its intended target offset. The target's idempotent producer check (KIP-98)
 * therefore rejects a batch whose offset is taken, even by a batch that a killed run left in flight. */
#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { BATCH_BYTES = 1 << 20, RUNS_BYTES = 64 << 10, RECORD_OVERHEAD = 40, SENDS_PER_SECOND = 8 };

/* ---- lane positions ---- */

static bool fail_mismatch(struct move *m, const struct lane *lane, int64_t end)
{
    const char *topic = lane->to->topic->name;

    if (end < lane->offset_map.target)
        return side_fail(&m->target,
                         "topic %s, partition %d: it ends at offset %lld, but %lld were copied to it; delete "
                         "the target topic to start over",
                         topic, lane->to->index, (long long)end, (long long)lane->offset_map.target);
    if (lane->reversed)
        return side_fail(
            &m->target,
            "topic %s, partition %d received records after it was copied to %s (it ends at offset %lld, not "
            "%lld); finish that migration first, or exclude the topic with --topics",
            topic, lane->to->index, m->source.options.server, (long long)end,
            (long long)lane->offset_map.target);
    return side_fail(&m->target,
                     "topic %s, partition %d holds records that are not from %s (it ends at offset %lld, not "
                     "%lld); exclude it with --topics, or delete the target topic if the records are not "
                     "needed and no other migration is running",
                     topic, lane->to->index, m->source.options.server, (long long)end,
                     (long long)lane->offset_map.target);
}

static bool reconcile(struct move *m, struct lane *lane)
{
    int64_t end = lane->to->offset, before = lane->offset_map.target;

    if (!lane->offset_map.begun && end != 0) { /* it may still be empty */
        if (!side_offsets(&m->target, &lane->to, 1, SIDE_START))
            return false;
        if (lane->to->offset == end)
            lane->offset_map.target = end;
    }
    if (!offset_map_resolve(&lane->offset_map, end))
        return fail_mismatch(m, lane, end);
    m->copied += lane->fresh ? 0 : (uint64_t)(end - before);
    if (lane->unsure || end != before)
        cursor_seek(&lane->from, lane->offset_map.source);
    lane->unsure = false;
    return true;
}

/* A lane is also checked before it produces newly fetched data, so that it never appends after foreign
 * records. */
static bool needs_check(const struct lane *lane)
{
    return lane->unsure || (lane->from.fetched.len != 0 && lane->from.at == 0);
}

bool move_reconcile(struct move *m)
{
    struct side_part **parts = mem_calloc(m->count + 1, sizeof(struct side_part *));
    size_t n = 0;
    bool ok;

    for (size_t i = 0; i < m->count; i++)
        if (needs_check(m->lanes[i]))
            parts[n++] = m->lanes[i]->to;
    ok = side_offsets(&m->target, parts, n, SIDE_END);
    for (size_t i = 0; ok && i < m->count; i++)
        ok = !needs_check(m->lanes[i]) || reconcile(m, m->lanes[i]);
    mem_free(parts);
    return ok;
}

/* ---- batches ---- */

static void put_nullable(struct buf *out, struct slice s)
{
    buf_put_varint(out, s.data == NULL ? -1 : (int64_t)s.len);
    buf_put_slice(out, s);
}

static void add_record(struct batch_builder *b, const struct record *r, struct buf *body)
{
    buf_clear(body);
    buf_put_u8(body, 0);
    buf_put_varint(body, (int64_t)((uint64_t)r->timestamp - (uint64_t)b->base_timestamp));
    buf_put_varint(body, b->count++);
    put_nullable(body, r->key);
    put_nullable(body, r->value);
    buf_put_varint(body, r->header_count);
    buf_put_slice(body, r->headers);
    buf_put_varint(&b->bytes, (int64_t)body->len);
    buf_put_slice(&b->bytes, buf_slice(body));
    b->max_timestamp = MAX_OF(b->max_timestamp, r->timestamp);
}

/* Moves the builder's batch to the lane, compressed with the source batch's codec. */
static bool pack(struct move *m, struct lane *lane, enum batch_codec codec)
{
    struct slice plain;
    struct batch_header h;

    batch_set_producer(&m->builder, lane->producer, 0, (int32_t)(lane->offset_map.target & INT32_MAX));
    plain = batch_finish(&m->builder);
    lane->batch_records = m->builder.count;
    if (codec == BATCH_NONE) {
        buf_put_slice(&lane->batch, plain);
        return true;
    }
    CHECK(batch_header_read(plain.data, plain.len, &h) == 0);
    return batch_recode(plain.data, &h, codec, BATCH_LEVEL_DEFAULT, plain.len, &lane->batch) == 0 ||
           side_fail(&m->source, "topic %s, partition %d: a record before offset %lld is corrupt",
                     lane->to->topic->name, lane->to->index, (long long)lane->from.next);
}

/* Skips keyless records from before the topic became compacted, because no target accepts them. */
static const struct record *peek_record(struct move *m, struct lane *lane)
{
    const struct record *r;

    while ((r = cursor_peek(&m->source, &lane->from)) != NULL && r->key.data == NULL &&
           lane->topic->compacted)
        cursor_consume(&lane->from);
    return r;
}

/* Builds a batch of at most `space` bytes, but with at least one record if the lane has any. */
static bool make_batch(struct move *m, struct lane *lane, size_t space)
{
    const struct record *r = peek_record(m, lane);
    uint16_t codec = lane->from.header.attributes & BATCH_ATTR_CODEC;
    struct offset_map_draft draft = {0};
    struct buf body = {0};

    if (r == NULL)
        return m->source.code == EXIT_DONE;
    /* Compression can expand the data. */
    space = MIN_OF(space, (size_t)MIN_OF(move_setting(lane->topic, "max.message.bytes", BATCH_BYTES),
                                         (int64_t)BATCH_BYTES) /
                              8 * 7);
    batch_begin(&m->builder, r->timestamp);
    do {
        add_record(&m->builder, r, &body);
        offset_map_draft_add(&draft, r->offset);
        cursor_consume(&lane->from);
        r = peek_record(m, lane);
    } while (r != NULL && draft.runs.len < RUNS_BYTES &&
             m->builder.bytes.len + RECORD_OVERHEAD + r->key.len + r->value.len + r->headers.len <= space);
    buf_fini(&body);
    move_add_entry(m, lane, &draft);
    return m->source.code == EXIT_DONE && pack(m, lane, (enum batch_codec)codec);
}

/* ---- rounds ---- */

int32_t move_fetch_bytes(const struct move *m)
{
    return m->transfer.rate == 0 ? CURSOR_FETCH_BYTES
                                 : (int32_t)MIN_OF(m->transfer.rate / 2 + 1, (int64_t)CURSOR_FETCH_BYTES);
}

static bool make_batches(struct move *m, size_t *ret_bytes)
{
    size_t space = CURSOR_FETCH_BYTES, bytes = 0;

    if (m->transfer.rate != 0)
        space = MIN_OF(space, (size_t)m->transfer.rate / SENDS_PER_SECOND + 1);
    for (size_t i = 0; i < m->count; i++) {
        struct lane *lane = m->lanes[i];

        if (bytes < space && !move_entries_are_full(m) && !make_batch(m, lane, space - bytes))
            return false;
        lane->to->batch = buf_slice(&lane->batch);
        lane->to->wanted = lane->batch.len != 0;
        bytes += lane->batch.len;
    }
    *ret_bytes = bytes;
    return true;
}

static bool on_produced(struct move *m, struct lane *lane)
{
    int64_t end = lane->to->offset + lane->batch_records;

    buf_fini(&lane->batch);
    if (lane->to->wanted) {
        lane->unsure = true;
        return true;
    }
    m->copied += (uint64_t)lane->batch_records;
    return (lane->to->offset == lane->offset_map.target && offset_map_resolve(&lane->offset_map, end)) ||
           fail_mismatch(m, lane, end);
}

static bool append(struct move *m)
{
    bool ok = side_produce(&m->target, m->target_parts, m->count);
    uint64_t all = m->copied;

    for (size_t i = 0; i < m->count && m->target.code == EXIT_DONE; i++) {
        all += m->lanes[i]->batch.len == 0 ? 0 : (uint64_t)m->lanes[i]->batch_records;
        if (m->lanes[i]->batch.len != 0 && !on_produced(m, m->lanes[i]))
            return false;
    }
    if (!ok && !(side_retry(&m->target) && move_reconcile(m)))
        return false;
    if (m->copied >= all)
        side_recovered(&m->target);
    return true;
}

bool move_round(struct move *m, bool *ret_fine)
{
    size_t bytes;

    *ret_fine = cursors_fetch(&m->source, m->cursors, m->count, move_fetch_bytes(m));
    if (m->source.code != EXIT_DONE || !move_reconcile(m))
        return false;
    while (make_batches(m, &bytes)) {
        if (bytes == 0)
            return true;
        transfer_throttle(&m->transfer, bytes);
        if (!move_write_entries(m) || !append(m))
            return false;
    }
    return false;
}
