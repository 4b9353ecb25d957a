/* A stream consumer's reads on the leader: its start offset, and the records that pass its filter. */
#include "protocols/amqp/streams/stream_private.h"
#include "stream/read_committed.h"
#include "stream/committed_record_iterator.h"

enum {
    RESPONSE_MAX = 4 << 20, /* plus one record; a small batch may decompress to large records */
    LAST_STEPS_MAX = 1000,
};

struct response {
    struct slice filter;
    struct buf *out;
};

static bool add_record(const struct record *r, const struct batch_header *batch, void *arg)
{
    const struct response *response = arg;

    if (response->out->len >= RESPONSE_MAX)
        return false;
    if (stream_record_matches(r, response->filter))
        stream_record_put(response->out, r, batch->producer_id >= STREAM_OWN_PRODUCERS);
    return true;
}

int stream_scan_filtered(struct stream *s, int64_t *offset, struct slice filter, bool may_wait,
                         struct buf *out)
{
    return stream_scan(s, offset, may_wait, add_record, &(struct response){filter, out});
}

/* The beginning of the last batch with messages, as RabbitMQ's "last" is its last chunk. */
static int find_last(struct stream *s, int64_t end, int64_t *ret)
{
    struct stream_reader reader = {s, true, LOG_NOWHERE};
    int64_t at = end;

    for (unsigned i = 0; i < LAST_STEPS_MAX && at > stream_start(s); i++) {
        struct batch_header h;
        bool visible;
        int err = stream_read_header(&reader, --at, end, &h, &visible);

        if (err == ERR_OFFSET_RANGE || err == ERR_NOT_FOUND)
            continue;
        if (err == ERR_BUSY) /* the bucket does not answer; the consumer waits for this record */
            break;
        if (err != 0)
            return err;
        at = MIN_OF(at, h.base_offset);
        if (visible)
            break;
    }
    *ret = at;
    return 0;
}

int stream_scan_find(struct stream *s, enum stream_from from, int64_t value, int64_t *ret)
{
    int64_t end = stream_last_stable(s), time;
    int err;

    *ret = from == STREAM_FIRST ? stream_start(s) : from == STREAM_OFFSET ? value : end;
    if (from == STREAM_LAST)
        return find_last(s, end, ret);
    if (from != STREAM_TIME)
        return 0;
    err = stream_find_time(s, value, ret, &time);
    if (err == ERR_NOT_FOUND || *ret > end) /* uncommitted records may be replaced */
        *ret = end;
    return err == ERR_NOT_FOUND ? 0 : err;
}
