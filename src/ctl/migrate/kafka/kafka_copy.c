/* Copies records from source to target. A round fetches once and then produces everything it fetched, one
 * batch per lane at a time. Each batch is sent after its journal entry.
 *
 * A batch's sequence number is its intended target offset. The target's idempotent producer check (KIP-98)
 * therefore rejects a batch whose offset is taken, even by a batch that a killed run left in flight.
 *
 * With --preserve-offsets, the batches are imported batches (log/imported_batch.h), whose base offset has the
 * same effect. A batch covers the short gaps around its records, and fillers cover the long ones. */
#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"
#include "log/imported_batch.h"
#include "log/topic_compaction.h"

enum { BATCH_BYTES = 1 << 20, RUNS_BYTES = 64 << 10, RECORD_OVERHEAD = 40, SENDS_PER_SECOND = 8 };
/* A filler costs a round trip, but share consumers have to acknowledge each offset of a gap inside a batch. */
enum { INNER_GAP_MAX = 1 << 16 };
#define GAP_MAX (INT64_C(1) << 44) /* about 8,192 fillers, each in its own segment */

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
                     "%lld); %s, or delete the target topic if the records are not "
                     "needed and no other migration is running",
                     topic, lane->to->index, m->source.options.server, (long long)end,
                     (long long)lane->offset_map.target, move_alternative(m));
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
    if (!lane->fresh && end != before) {
        m->copied += (uint64_t)(m->preserve_offsets ? lane->batch_records : end - before);
        m->advanced += (uint64_t)(end - before);
    }
    if (lane->unsure || end != before)
        cursor_seek(&lane->from, lane->offset_map.source);
    lane->unsure = false;
    return lane->fresh || end == before || move_check_offset_mode(m, lane);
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

static void add_record(struct batch_builder *b, const struct record *r, int64_t offset_delta,
                       struct buf *body)
{
    buf_clear(body);
    buf_put_u8(body, 0);
    buf_put_varint(body, (int64_t)((uint64_t)r->timestamp - (uint64_t)b->base_timestamp));
    buf_put_varint(body, offset_delta);
    put_nullable(body, r->key);
    put_nullable(body, r->value);
    buf_put_varint(body, r->header_count);
    buf_put_slice(body, r->headers);
    buf_put_varint(&b->bytes, (int64_t)body->len);
    buf_put_slice(&b->bytes, buf_slice(body));
    b->count++;
    b->max_timestamp = MAX_OF(b->max_timestamp, r->timestamp);
}

/* Replaces batch_finish for an imported batch, which may be empty. */
static struct slice finish_imported(struct batch_builder *b, const struct lane *lane)
{
    const struct batch_header h = {.base_offset = lane->offset_map.target,
                                   .length = (uint32_t)b->bytes.len,
                                   .last_offset_delta = lane->batch_offsets - 1,
                                   .base_timestamp = b->base_timestamp,
                                   .max_timestamp = b->max_timestamp,
                                   .producer_id = BATCH_IMPORT_PRODUCER,
                                   .producer_epoch = -1,
                                   .base_sequence = -1,
                                   .record_count = b->count};

    batch_header_write(b->bytes.data, &h);
    return buf_slice(&b->bytes);
}

/* Moves the builder's batch to the lane, compressed with the source batch's codec. */
static bool pack(struct move *m, struct lane *lane, enum batch_codec codec)
{
    struct slice plain;
    struct batch_header h;

    batch_set_producer(&m->builder, lane->producer, 0, (int32_t)(lane->offset_map.target & INT32_MAX));
    plain = m->preserve_offsets ? finish_imported(&m->builder, lane) : batch_finish(&m->builder);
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

/* Below max.message.bytes, because compression can expand the data. */
static size_t batch_bytes_max(const struct lane *lane)
{
    return (size_t)MIN_OF(move_setting(lane->topic, "max.message.bytes", BATCH_BYTES), (int64_t)BATCH_BYTES) /
           8 * 7;
}

static size_t record_bytes(const struct record *r)
{
    return RECORD_OVERHEAD + r->key.len + r->value.len + r->headers.len;
}

/* Whether the batch under construction, whose source batches have the maximum timestamp `time`, takes `r`. */
static bool continues_batch(const struct move *m, const struct lane *lane, const struct record *r,
                            int64_t time, bool fits)
{
    const struct batch_header *source = &lane->from.header;

    if (!m->keeps_stream_ids)
        return fits;
    return source->max_timestamp == time && (fits || r->offset != source->base_offset);
}

/* Builds a batch of at most `space` bytes, but with at least one record if the lane has any. */
static bool make_batch(struct move *m, struct lane *lane, size_t space)
{
    const struct record *r = peek_record(m, lane);
    uint16_t codec = lane->from.header.attributes & BATCH_ATTR_CODEC;
    int64_t time = lane->from.header.max_timestamp;
    struct offset_map_draft draft = {0};
    struct buf body = {0};

    if (r == NULL)
        return m->source.code == EXIT_DONE;
    space = MIN_OF(space, batch_bytes_max(lane));
    batch_begin(&m->builder, r->timestamp);
    do {
        add_record(&m->builder, r, m->builder.count, &body);
        offset_map_draft_add(&draft, r->offset);
        cursor_consume(&lane->from);
        r = peek_record(m, lane);
    } while (r != NULL && draft.runs.len < RUNS_BYTES &&
             continues_batch(m, lane, r, time, m->builder.bytes.len + record_bytes(r) <= space));
    buf_fini(&body);
    lane->batch_offsets = m->builder.count;
    move_add_entry(m, lane, &draft);
    return m->source.code == EXIT_DONE && pack(m, lane, (enum batch_codec)codec);
}

/* ---- batches that preserve offsets ---- */

/* Journals and packs the builder's batch, which covers the offsets from the target's end up to `end`. */
static bool pack_imported(struct move *m, struct lane *lane, int64_t end, enum batch_codec codec)
{
    int64_t base = lane->offset_map.target;

    lane->batch_offsets = (int32_t)(end - base);
    move_add_entry(m, lane,
                   &(struct offset_map_draft){.first = base, .count = end - base, .preserved = true});
    return m->source.code == EXIT_DONE && pack(m, lane, codec);
}

static bool make_filler(struct move *m, struct lane *lane, int64_t gap)
{
    if (gap > GAP_MAX)
        return side_fail(&m->source,
                         "topic %s, partition %d: cannot preserve a gap of %lld offsets; the limit is %lld",
                         lane->to->topic->name, lane->to->index, (long long)gap, (long long)GAP_MAX);
    batch_begin(&m->builder, -1);
    return pack_imported(m, lane, lane->offset_map.target + MIN_OF(gap, BATCH_IMPORT_OFFSETS_MAX),
                         BATCH_NONE);
}

/* Like peek_record, but also moves the cursor over the gap before the record. */
static const struct record *skip_gap(struct move *m, struct lane *lane)
{
    const struct record *r = peek_record(m, lane);

    if (r != NULL)
        lane->from.next = r->offset;
    return r;
}

/* Like make_batch. Builds nothing only if the target ends at the cursor. */
static bool make_imported_batch(struct move *m, struct lane *lane, size_t space)
{
    const struct record *r = skip_gap(m, lane);
    uint16_t codec = lane->from.header.attributes & BATCH_ATTR_CODEC;
    int64_t base = lane->offset_map.target, gap = lane->from.next - base, end;
    struct buf body = {0};

    /* An offset delta could push a large record over max.message.bytes. */
    if (gap > 0 &&
        (r == NULL || gap > INNER_GAP_MAX || BATCH_HEADER_SIZE + record_bytes(r) > batch_bytes_max(lane)))
        return make_filler(m, lane, gap);
    if (r == NULL)
        return m->source.code == EXIT_DONE;
    space = MIN_OF(space, batch_bytes_max(lane));
    batch_begin(&m->builder, r->timestamp);
    do {
        add_record(&m->builder, r, r->offset - base, &body);
        end = r->offset + 1;
        cursor_consume(&lane->from);
        r = skip_gap(m, lane);
        if (lane->from.next - end > INNER_GAP_MAX || lane->from.next - base >= BATCH_IMPORT_OFFSETS_MAX)
            break;
        end = lane->from.next;
    } while (r != NULL && m->builder.bytes.len + record_bytes(r) <= space);
    buf_fini(&body);
    return pack_imported(m, lane, end, (enum batch_codec)codec);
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

        if (bytes < space && !move_entries_are_full(m) &&
            !(m->preserve_offsets ? make_imported_batch : make_batch)(m, lane, space - bytes))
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
    int64_t end = lane->to->offset + lane->batch_offsets;

    buf_fini(&lane->batch);
    if (lane->to->wanted) {
        lane->unsure = true;
        return true;
    }
    m->copied += (uint64_t)lane->batch_records;
    m->advanced += (uint64_t)lane->batch_offsets;
    return (lane->to->offset == lane->offset_map.target && offset_map_resolve(&lane->offset_map, end)) ||
           fail_mismatch(m, lane, end);
}

static bool append(struct move *m)
{
    bool ok = side_produce(&m->target, m->target_parts, m->count);
    uint64_t all = m->advanced;

    if (m->preserve_offsets && m->target.code == EXIT_REFUSED)
        fprintf(stderr,
                "%s requires the alter permission on the topic, and a topic that does not back a Redis "
                "stream.\n",
                m->from_backup ? "A restore" : "--preserve-offsets");
    for (size_t i = 0; i < m->count && m->target.code == EXIT_DONE; i++) {
        all += m->lanes[i]->batch.len == 0 ? 0 : (uint64_t)m->lanes[i]->batch_offsets;
        if (m->lanes[i]->batch.len != 0 && !on_produced(m, m->lanes[i]))
            return false;
    }
    if (!ok && !(side_retry(&m->target) && move_reconcile(m)))
        return false;
    if (m->advanced >= all)
        side_recovered(&m->target);
    return true;
}

bool move_round(struct move *m, bool *ret_fine)
{
    *ret_fine = cursors_fetch(&m->source, m->cursors, m->count, move_fetch_bytes(m));
    return m->source.code == EXIT_DONE && move_reconcile(m) && move_flush(m);
}

bool move_flush(struct move *m)
{
    size_t bytes;

    while (make_batches(m, &bytes)) {
        if (bytes == 0)
            return true;
        transfer_throttle(&m->transfer, bytes);
        if (!move_write_entries(m) || !append(m))
            return false;
    }
    return false;
}
