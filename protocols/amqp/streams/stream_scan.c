/* What of a topic partition's log a consumer is to get: records of any codec, and of Kafka's
 * transactions only those that are committed, as with read_committed. Offsets may have gaps. */
#include "protocols/amqp/streams/stream_private.h"
#include "stream/read.h"

enum {
    WINDOW = 128 << 10,   /* of the log, a read; at least one batch */
    ANSWER_MAX = 4 << 20, /* and one record: a batch may be small and its records large */
    LAST_STEPS_MAX = 1000,
};

int64_t stream_scan_end(struct stream *s)
{
    return stream_last_stable(s);
}

struct scan {
    int64_t *offset;
    struct slice filter;
    struct buf *out;
};

static int scan_records(const struct batch_header *h, struct slice records, void *arg)
{
    const struct scan *scan = arg;
    struct record_iter it;
    struct record r;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &r)) == 1) {
        if (r.offset < *scan->offset)
            continue;
        if (scan->out->len >= ANSWER_MAX)
            return ERR_MORE;
        if (stream_record_matches(&r, scan->filter))
            stream_record_put(scan->out, &r, h->producer_id >= STREAM_OWN_PRODUCERS);
        *scan->offset = r.offset + 1;
    }
    return got;
}

int stream_scan(struct stream *s, int64_t *offset, struct slice filter, bool may_wait, struct buf *out)
{
    struct stream_reader reader = {s, may_wait, LOG_NOWHERE};
    int64_t end = stream_scan_end(s), from;
    int err;

    from = *offset = MAX_OF(*offset, stream_start(s));
    if (from >= end)
        return 0;
    err =
        stream_read_batches(&reader, offset, end, WINDOW, scan_records, &(struct scan){offset, filter, out});
    /* What stands before a batch that cannot be read is delivered first. Retention may have overtaken. */
    return *offset > from || err == ERR_OFFSET_RANGE || err == ERR_MORE ? 0 : err;
}

/* The beginning of the last batch with messages, as RabbitMQ's "last" is its last chunk. */
static int find_last(struct stream *s, int64_t end, int64_t *ret)
{
    struct stream_reader reader = {s, true, LOG_NOWHERE};
    int64_t at = end;

    for (unsigned i = 0; i < LAST_STEPS_MAX && at > stream_start(s); i++) {
        struct batch_header h;
        int err = stream_read_header(&reader, --at, end, &h);

        if (err == ERR_OFFSET_RANGE || err == ERR_NOT_FOUND)
            continue;
        if (err != 0)
            return err;
        at = MIN_OF(at, h.base_offset);
        if (stream_is_for_consumers(s, &h))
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
