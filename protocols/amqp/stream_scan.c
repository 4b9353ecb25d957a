/* What of a topic partition's log a consumer is to get: records of any codec, and of Kafka's
 * transactions only those that are committed, as with read_committed. Offsets may have gaps. */
#include "protocols/amqp/stream_private.h"

enum {
    WINDOW = 128 << 10,    /* of the log, a read; at least one batch */
    INLINE_MAX = 1 << 20,  /* what a worker copies itself */
    ANSWER_MAX = 4 << 20,  /* and one record: a batch may be small and its records large */
    PLAIN_MAX = 150 << 20, /* of a batch's records; the bus carries little more */
    LAST_STEPS_MAX = 1000,
};

int64_t stream_scan_end(struct stream *s)
{
    return stream_last_stable(s);
}

struct judged {
    const struct batch_header *batch;
    bool aborted;
};

static void judge(const struct stream_txn *t, void *arg)
{
    struct judged *j = arg;

    j->aborted |= t->producer_id == j->batch->producer_id;
}

static bool is_for_consumers(struct stream *s, const struct batch_header *h)
{
    struct judged j = {.batch = h};

    if (h->attributes & BATCH_ATTR_CONTROL || h->record_count == 0)
        return false;
    if (!(h->attributes & BATCH_ATTR_TRANSACTIONAL))
        return true;
    stream_each_aborted(s, h->base_offset, h->base_offset + 1, judge, &j);
    /* Retention may have overtaken since it was read, and its transaction be forgotten. */
    return !j.aborted && h->base_offset + h->last_offset_delta >= stream_start(s);
}

static int scan_records(const struct batch_header *h, struct slice records, int64_t *offset,
                        struct slice filter, struct buf *out)
{
    struct record_iter it;
    struct record r;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &r)) == 1) {
        if (r.offset < *offset)
            continue;
        if (out->len >= ANSWER_MAX)
            return ERR_MORE;
        if (stream_record_matches(&r, filter))
            stream_record_put(out, &r, h->producer_id >= STREAM_OWN_PRODUCERS);
        *offset = r.offset + 1;
    }
    return got;
}

static int scan_batch(const uint8_t *data, const struct batch_header *h, int64_t *offset, struct slice filter,
                      bool may_wait, struct buf *out)
{
    struct slice records = slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    enum batch_codec codec = (enum batch_codec)(h->attributes & BATCH_ATTR_CODEC);
    struct buf plain = {0};
    int err;

    if (codec == BATCH_NONE)
        return h->length > PLAIN_MAX ? ERR_TOO_LARGE : scan_records(h, records, offset, filter, out);
    if (!may_wait)
        return ERR_AGAIN;
    err = batch_decompress(codec, records, PLAIN_MAX, &plain);
    if (err == 0)
        err = scan_records(h, buf_slice(&plain), offset, filter, out);
    buf_fini(&plain);
    return err;
}

static int scan_batches(struct stream *s, struct slice bytes, int64_t *offset, struct slice filter,
                        bool may_wait, struct buf *out)
{
    struct batch_header h;

    for (size_t at = 0; at < bytes.len && out->len < ANSWER_MAX; at += h.length) {
        const uint8_t *data = bytes.data + at;
        int err;

        if (batch_header_read(data, bytes.len - at, &h) != 0 || h.length > bytes.len - at ||
            !batch_crc_ok(data, &h) || (at != 0 && h.base_offset != *offset)) {
            log_doubt(stream_log(s), *offset);
            return ERR_CORRUPT;
        }
        err = is_for_consumers(s, &h) ? scan_batch(data, &h, offset, filter, may_wait, out) : 0;
        if (err != 0)
            return err;
        *offset = MAX_OF(*offset, h.base_offset + h.last_offset_delta + 1);
    }
    return 0;
}

int stream_scan(struct stream *s, int64_t *offset, struct slice filter, bool may_wait, struct buf *out)
{
    int64_t end = stream_scan_end(s), from;
    struct log_span span = {.fd = -1};
    struct buf bytes = {0};
    int err;

    from = *offset = MAX_OF(*offset, stream_start(s));
    if (from >= end)
        return 0;
    err = may_wait ? log_read(stream_log(s), from, end, WINDOW, false, &span)
                   : log_read_nowait(stream_log(s), from, LOG_NOWHERE, end, WINDOW, false, &span);
    if (err == 0 && !may_wait && (span.len > INLINE_MAX || !log_span_is_warm(&span)))
        err = ERR_AGAIN;
    if (err == 0 && span.len == 0)
        *offset = end; /* nothing but a hole */
    else if (err == 0 && (err = log_span_copy(&span, &bytes)) == 0)
        err = scan_batches(s, buf_slice(&bytes), offset, filter, may_wait, out);
    log_span_release(&span);
    buf_fini(&bytes);
    /* What stands before a batch that cannot be read is delivered first. Retention may have overtaken. */
    return *offset > from || err == ERR_OFFSET_RANGE ? 0 : err;
}

/* The beginning of the last batch with messages, as RabbitMQ's "last" is its last chunk. */
static int find_last(struct stream *s, int64_t end, int64_t *ret)
{
    int64_t at = end;

    for (unsigned i = 0; i < LAST_STEPS_MAX && at > stream_start(s); i++) {
        struct log_span span = {.fd = -1}, head;
        struct buf bytes = {0};
        struct batch_header h;
        int err = log_read(stream_log(s), --at, end, 1, false, &span);
        bool found = err == 0 && span.len != 0;

        head = span;
        head.len = BATCH_HEADER_SIZE;
        if (found && (err = log_span_copy(&head, &bytes)) == 0)
            err = batch_header_read(bytes.data, bytes.len, &h);
        log_span_release(&span);
        buf_fini(&bytes);
        if (err != 0 && err != ERR_OFFSET_RANGE)
            return err;
        if (!found || err != 0)
            continue;
        at = MIN_OF(at, h.base_offset);
        if (is_for_consumers(s, &h))
            break;
    }
    *ret = at;
    return 0;
}

int stream_scan_find(struct stream *s, enum stream_from from, int64_t value, int64_t *ret)
{
    int64_t end = stream_scan_end(s), time;
    int err;

    *ret = from == STREAM_FIRST ? stream_start(s) : from == STREAM_OFFSET ? value : end;
    if (from == STREAM_LAST)
        return find_last(s, end, ret);
    if (from != STREAM_TIME)
        return 0;
    err = stream_find_time(s, value, ret, &time);
    if (err == ERR_NOT_FOUND || *ret > end) /* what is not committed may be replaced */
        *ret = end;
    return err == ERR_NOT_FOUND ? 0 : err;
}
