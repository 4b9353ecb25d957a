/* Reads a window of topic records, converts them to key writes, and groups these into one batch per key
 * partition. Invalid records are sent too, so that each is counted exactly once. */
#include "server/topic_to_keys/sink_private.h"
#include "stream/committed_record_iterator.h"
#include "stream/read_committed.h"
#include "stream/remote.h"

#define HEADER_PREFIX "redis-"
#define TTL_MAX_MS (INT64_MAX / 4) /* adding the current time cannot overflow */

enum {
    WINDOW_BYTES = 1 << 20,
    WINDOW_BYTES_MAX = 4 << 20, /* ends a window even inside a batch */
    WINDOW_SCANS = 16,
    RECORD_OVERHEAD = 12,
};

/* ---- parsing records ---- */

static bool read_op(struct slice word, enum key_write_op *ret)
{
    if (slice_ieq(word, "del"))
        *ret = KEY_WRITE_DEL;
    else if (slice_ieq(word, "incrby"))
        *ret = KEY_WRITE_INCRBY;
    else if (slice_ieq(word, "set"))
        *ret = KEY_WRITE_SET;
    else if (slice_ieq(word, "json.set"))
        *ret = KEY_WRITE_JSON_SET;
    else
        return false;
    return true;
}

/* A misspelt header must not turn an increment into a SET. */
static bool read_header(struct slice name, struct slice value, struct key_write *w)
{
    if (name.len < strlen(HEADER_PREFIX) ||
        !slice_ieq(slice_of(name.data, strlen(HEADER_PREFIX)), HEADER_PREFIX))
        return true;
    if (value.data == NULL)
        return false;
    if (slice_ieq(name, HEADER_PREFIX "op"))
        return read_op(value, &w->op);
    if (slice_ieq(name, HEADER_PREFIX "ttl-ms"))
        return slice_to_i64(value, &w->ttl_ms) && w->ttl_ms > 0 && w->ttl_ms <= TTL_MAX_MS;
    w->field = value;
    return slice_ieq(name, HEADER_PREFIX "field");
}

static enum sink_fault read_record(const struct record *r, const struct window *w, struct key_write *ret)
{
    struct reader headers = reader_of(r->headers);
    struct slice name, value;

    *ret = (struct key_write){.op = KEY_WRITE_SET, .key = r->key, .value = r->value};
    if (r->key.data == NULL)
        return SINK_NO_KEY;
    if (!slice_eq(w->pattern, SLICE_LIT("*")) && !slice_glob(w->pattern, r->key, false))
        return SINK_NO_MATCH;
    while (stream_record_next_header(&headers, &name, &value))
        if (!read_header(name, value, ret))
            return SINK_BAD_HEADER;
    if (ret->op == KEY_WRITE_JSON_SET && ret->field.data != NULL)
        return SINK_BAD_HEADER;
    if (ret->op != KEY_WRITE_INCRBY && r->value.data == NULL) /* a tombstone, also with redis-op: set */
        ret->op = KEY_WRITE_DEL;
    return headers.bad ? SINK_BAD_HEADER : SINK_OK;
}

/* ---- batches ---- */

static void add_item(struct window *w, const struct sink_item *item)
{
    const struct key_write *write = &item->write;
    uint32_t shard = write->key.data == NULL ? w->head.partition % partitions_formed_count(w->routing)
                                             : partitions_shard_of_key(w->routing, write->key);
    uint32_t to =
        w->head.primary ? PRIMARY_PARTITION : MIN_OF(shard, w->partitions - 1); /* see window_read */
    struct buf *out = &w->batches[to];

    if (out->len == 0) {
        buf_put_be32(out, w->head.primary ? SINK_TO_PRIMARY : to);
        buf_put_be64(out, w->head.topic_id);
        buf_put_lslice(out, w->head.topic);
        buf_put_be32(out, w->head.index);
    }
    buf_put_varint(out, item->mark.epoch);
    buf_put_uvarint(out, (uint64_t)item->mark.offset);
    buf_put_u8(out, (uint8_t)item->fault);
    if (item->fault != SINK_OK)
        return;
    buf_put_u8(out, (uint8_t)write->op);
    buf_put_u8(out, write->field.data != NULL);
    buf_put_uvarint(out, (uint64_t)write->ttl_ms);
    buf_put_lslice(out, write->key);
    buf_put_lslice(out, write->field);
    buf_put_lslice(out, write->op == KEY_WRITE_DEL ? SLICE_NONE : write->value);
}

bool sink_batch_head_get(struct reader *r, struct sink_batch_head *ret)
{
    ret->partition = reader_be32(r);
    ret->primary = ret->partition == SINK_TO_PRIMARY;
    if (ret->primary)
        ret->partition = PRIMARY_PARTITION;
    ret->topic_id = reader_be64(r);
    ret->topic = reader_lslice(r);
    ret->index = reader_be32(r);
    return !r->bad && ret->topic.len <= TOPO_STREAM_NAME_MAX;
}

bool sink_item_get(struct reader *r, struct sink_item *ret)
{
    struct key_write *write = &ret->write;
    bool has_field;

    *ret = (struct sink_item){.mark.epoch = reader_varint(r)};
    ret->mark.offset = (int64_t)reader_uvarint(r);
    ret->fault = reader_u8(r);
    if (ret->fault != SINK_OK)
        return !r->bad;
    write->op = reader_u8(r);
    has_field = reader_u8(r) != 0;
    write->ttl_ms = (int64_t)reader_uvarint(r);
    write->key = reader_lslice(r);
    write->field = reader_lslice(r);
    write->value = reader_lslice(r);
    if (!has_field)
        write->field = SLICE_NONE;
    return !r->bad && write->op <= KEY_WRITE_JSON_SET && write->ttl_ms >= 0 && write->ttl_ms <= TTL_MAX_MS;
}

void window_drop(struct window *w)
{
    for (uint32_t i = 0; w->batches != NULL && i < w->partitions; i++)
        buf_fini(&w->batches[i]);
    mem_free(w->batches);
    w->batches = NULL;
}

/* ---- reading ---- */

/* The log knows no epochs of remote records. */
static struct sink_mark mark_at(struct stream *s, const struct batch_header *batch, int64_t offset)
{
    int32_t epoch = log_epoch_at(stream_log(s), offset);

    return (struct sink_mark){offset < log_start(stream_log(s)) ? batch->leader_epoch : epoch, offset};
}

static int epoch_at(struct stream *s, int64_t offset, int64_t *ret)
{
    struct batch_header h = {.leader_epoch = log_epoch_at(stream_log(s), offset)};
    int err = 0;

    if (offset < log_start(stream_log(s)))
        err = stream_read_header(&(struct stream_reader){s, true, LOG_NOWHERE}, offset, INT64_MAX, &h,
                                 &(bool){false});
    *ret = h.leader_epoch;
    return err == ERR_OFFSET_RANGE ? ERR_AGAIN : err;
}

struct window_scan {
    struct window *window;
    struct stream *stream;
    size_t bytes;
};

static bool add_record(const struct record *r, const struct batch_header *batch, void *arg)
{
    struct window_scan *scan = arg;
    struct sink_item item = {.mark = mark_at(scan->stream, batch, r->offset)};

    if (scan->bytes >= WINDOW_BYTES_MAX)
        return false;
    scan->bytes += RECORD_OVERHEAD + r->key.len + r->value.len + r->headers.len;
    item.fault = read_record(r, scan->window, &item.write);
    add_item(scan->window, &item);
    return true;
}

/* A producer's compressed batch may never have been validated. If its CRC is correct but it cannot be
 * decoded, it is skipped for good. A batch that is corrupt on disk is retried. */
static int skip_bad_batch(struct window *w, struct stream *s, int64_t *offset, int why)
{
    struct log_span span = {.fd = -1};
    struct buf bytes = {0};
    struct batch_header h;

    if (why != ERR_CORRUPT && why != ERR_TOO_LARGE && why != ERR_UNSUPPORTED)
        return why;
    if ((log_read(stream_log(s), *offset, stream_last_stable(s), 1, false, &span) == 0 ||
         stream_read_remote(s, &(struct remote_read){*offset, INT64_MAX, 1, .may_wait = true}, &span) == 0) &&
        log_span_copy(&span, &bytes) == 0 && batch_header_read(bytes.data, bytes.len, &h) == 0 &&
        h.length <= bytes.len && batch_crc_ok(bytes.data, &h) && h.base_offset <= *offset &&
        *offset <= h.base_offset + h.last_offset_delta) {
        add_item(w, &(struct sink_item){.mark = mark_at(s, &h, *offset), .fault = SINK_UNREADABLE});
        *offset = h.base_offset + h.last_offset_delta + 1;
        why = 0;
    }
    log_span_release(&span);
    buf_fini(&bytes);
    return why;
}

/* The records before an error form a window of their own. */
static int scan(struct window *w, struct stream *s, int64_t *offset)
{
    struct window_scan scanned = {w, s, 0};
    int64_t from = *offset;
    unsigned i;
    int err = 0;

    for (i = 0; i < WINDOW_SCANS && scanned.bytes < WINDOW_BYTES && err == 0; i++) {
        if (*offset >= stream_last_stable(s))
            break;
        err = stream_scan(s, offset, true, add_record, &scanned);
        if (err != 0)
            err = skip_bad_batch(w, s, offset, err);
    }
    w->full = i == WINDOW_SCANS || scanned.bytes >= WINDOW_BYTES;
    return *offset > from ? 0 : err;
}

int64_t sink_resume_offset(struct stream *s, struct sink_mark next)
{
    int32_t epoch;
    int64_t end;

    if (next.offset < 0 || log_epoch_end(stream_log(s), (int32_t)next.epoch, &epoch, &end) != 0)
        return stream_start(s);
    return MIN_OF(next.offset, end);
}

int window_read(struct window *w, struct stream *s)
{
    bool is_behind = stream_is_behind_remote(s);
    int64_t start = stream_start(s), from = MAX_OF(sink_resume_offset(s, w->progress.next), start),
            offset = from;
    struct sink_mark next;
    uint32_t slot_version = partitions_slot_version(w->routing);
    int err;

    w->partitions = partitions_count(w->routing);
    w->batches = mem_calloc(w->partitions, sizeof(*w->batches));
    err = is_behind ? ERR_AGAIN : scan(w, s, &offset);
    next = (struct sink_mark){w->progress.next.epoch, offset};
    if (err == 0 &&
        (offset != w->progress.next.offset || offset > log_start(stream_log(s)) || offset == start))
        err = epoch_at(s, MAX_OF(offset - 1, start), &next.epoch);
    /* Retention ran concurrently: records may be missing without being counted, and epochs may be wrong. */
    if (err == 0 && stream_start(s) > from)
        err = ERR_AGAIN;
    /* A partition's mark must not pass a record that was routed to the previous owner of its slot. */
    if (err == 0 && (slot_version % 2 != 0 || slot_version != partitions_slot_version(w->routing)))
        err = ERR_AGAIN;
    if (err != 0) {
        window_drop(w);
        return err;
    }
    if (w->progress.next.offset >= 0 && w->progress.next.offset < start)
        w->progress.lost += (uint64_t)(start - w->progress.next.offset);
    w->progress.next = next;
    return 0;
}
