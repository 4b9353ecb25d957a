/* The records' way. A round fetches once, and then appends until all of that is at the target: a batch a lane
 * at a time, each behind its entry in the journal.
 *
 * A batch's sequence number is the offset that it is meant for. The target's check of idempotent producers
 * (KIP-98) then refuses a batch whose place is taken, be it by one that a killed run left on its way. */
#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_move.h"

enum { BATCH_BYTES = 1 << 20, RUNS_BYTES = 64 << 10, RECORD_OVERHEAD = 40, TURNS_A_SECOND = 8 };

/* ---- where the lanes stand ---- */

static bool refuse(struct move *m, const struct lane *lane, int64_t end)
{
    const char *topic = lane->to->topic->name;

    if (end < lane->offset_map.target)
        return side_fail(&m->target,
                         "topic %s, partition %d: it ends at offset %lld, but %lld were copied to it; delete "
                         "the target topic to start over",
                         topic, lane->to->index, (long long)end, (long long)lane->offset_map.target);
    if (lane->returns)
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

static bool settle(struct move *m, struct lane *lane)
{
    int64_t end = lane->to->offset, before = lane->offset_map.target;

    if (!lane->offset_map.begun && end != 0) { /* it may be empty all the same */
        if (!side_offsets(&m->target, &lane->to, 1, SIDE_START))
            return false;
        if (lane->to->offset == end)
            lane->offset_map.target = end;
    }
    if (!offset_map_settle(&lane->offset_map, end))
        return refuse(m, lane, end);
    m->copied += lane->fresh ? 0 : (uint64_t)(end - before);
    if (lane->unsure || end != before)
        cursor_seek(&lane->from, lane->offset_map.source);
    lane->unsure = false;
    return true;
}

/* A lane is also looked at before it appends what it has fetched, so that nothing goes behind foreign records. */
static bool is_due(const struct lane *lane)
{
    return lane->unsure || (lane->from.fetched.len != 0 && lane->from.at == 0);
}

bool move_settle(struct move *m)
{
    struct side_part **parts = mem_calloc(m->count + 1, sizeof(struct side_part *));
    size_t n = 0;
    bool fine;

    for (size_t i = 0; i < m->count; i++)
        if (is_due(m->lanes[i]))
            parts[n++] = m->lanes[i]->to;
    fine = side_offsets(&m->target, parts, n, SIDE_END);
    for (size_t i = 0; fine && i < m->count; i++)
        fine = !is_due(m->lanes[i]) || settle(m, m->lanes[i]);
    mem_free(parts);
    return fine;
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

/* The builder's batch becomes the lane's, in the codec that its records came in. */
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

/* A topic may hold records without a key from before it was compacted; no target takes those. */
static const struct record *look(struct move *m, struct lane *lane)
{
    const struct record *r;

    while ((r = cursor_look(&m->source, &lane->from)) != NULL && r->key.data == NULL &&
           lane->topic->compacted)
        cursor_pass(&lane->from);
    return r;
}

/* Of at least one record, if the lane has any, and else at most `room` bytes. */
static bool make_batch(struct move *m, struct lane *lane, size_t room)
{
    const struct record *r = look(m, lane);
    uint16_t codec = lane->from.header.attributes & BATCH_ATTR_CODEC;
    struct offset_map_draft draft = {0};
    struct buf body = {0};

    if (r == NULL)
        return m->source.code == EXIT_DONE;
    /* A codec may make bytes longer. */
    room = MIN_OF(room, (size_t)MIN_OF(move_setting(lane->topic, "max.message.bytes", BATCH_BYTES),
                                       (int64_t)BATCH_BYTES) /
                            8 * 7);
    batch_begin(&m->builder, r->timestamp);
    do {
        add_record(&m->builder, r, &body);
        offset_map_draft_add(&draft, r->offset);
        cursor_pass(&lane->from);
        r = look(m, lane);
    } while (r != NULL && draft.runs.len < RUNS_BYTES &&
             m->builder.bytes.len + RECORD_OVERHEAD + r->key.len + r->value.len + r->headers.len <= room);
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
    size_t room = CURSOR_FETCH_BYTES, bytes = 0;

    if (m->transfer.rate != 0)
        room = MIN_OF(room, (size_t)m->transfer.rate / TURNS_A_SECOND + 1);
    for (size_t i = 0; i < m->count; i++) {
        struct lane *lane = m->lanes[i];

        if (bytes < room && !move_entries_are_full(m) && !make_batch(m, lane, room - bytes))
            return false;
        lane->to->batch = buf_slice(&lane->batch);
        lane->to->wanted = lane->batch.len != 0;
        bytes += lane->batch.len;
    }
    *ret_bytes = bytes;
    return true;
}

static bool take_outcome(struct move *m, struct lane *lane)
{
    int64_t end = lane->to->offset + lane->batch_records;

    buf_fini(&lane->batch);
    if (lane->to->wanted) {
        lane->unsure = true;
        return true;
    }
    m->copied += (uint64_t)lane->batch_records;
    return (lane->to->offset == lane->offset_map.target && offset_map_settle(&lane->offset_map, end)) ||
           refuse(m, lane, end);
}

static bool append(struct move *m)
{
    bool fine = side_produce(&m->target, m->target_parts, m->count);
    uint64_t all = m->copied;

    for (size_t i = 0; i < m->count && m->target.code == EXIT_DONE; i++) {
        all += m->lanes[i]->batch.len == 0 ? 0 : (uint64_t)m->lanes[i]->batch_records;
        if (m->lanes[i]->batch.len != 0 && !take_outcome(m, m->lanes[i]))
            return false;
    }
    if (!fine && !(side_retry(&m->target) && move_settle(m)))
        return false;
    if (m->copied >= all)
        side_calm(&m->target);
    return true;
}

bool move_round(struct move *m, bool *ret_fine)
{
    size_t bytes;

    *ret_fine = cursors_fetch(&m->source, m->cursors, m->count, move_fetch_bytes(m));
    if (m->source.code != EXIT_DONE || !move_settle(m))
        return false;
    while (make_batches(m, &bytes)) {
        if (bytes == 0)
            return true;
        transfer_pace(&m->transfer, bytes);
        if (!move_write_entries(m) || !append(m))
            return false;
    }
    return false;
}
