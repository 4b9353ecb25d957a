#include "stream/committed_record_iterator.h"

#include "base/check.h"
#include "base/err.h"
#include "stream/read_committed.h"

enum { SCAN_BYTES = 128 << 10 };

struct scan {
    int64_t *offset;
    stream_scan_fn *fn;
    void *arg;
};

static int scan_batch(const struct batch_header *h, struct slice records, void *arg)
{
    const struct scan *scan = arg;
    struct record_iter it;
    struct record r;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &r)) == 1) {
        if (r.offset < *scan->offset)
            continue;
        *scan->offset = r.offset;
        if (!scan->fn(&r, h, scan->arg))
            return ERR_MORE;
        ++*scan->offset;
    }
    return got;
}

int stream_scan(struct stream *s, int64_t *offset, bool may_wait, stream_scan_fn *fn, void *arg)
{
    struct stream_reader reader = {s, may_wait, LOG_NOWHERE};
    int64_t end = stream_last_stable(s), from;
    int err;

    from = *offset = MAX_OF(*offset, stream_start(s));
    if (from >= end)
        return 0;
    err = stream_read_batches(&reader, offset, end, SCAN_BYTES, scan_batch, &(struct scan){offset, fn, arg});
    /* ERR_OFFSET_RANGE: retention removed the offset, and the next scan begins at the new start. */
    return *offset > from || err == ERR_OFFSET_RANGE || err == ERR_MORE ? 0 : err;
}

static struct slice get_nullable(struct reader *r)
{
    int64_t n = reader_varint(r);

    return n < 0 ? SLICE_NONE : reader_slice(r, (size_t)n);
}

bool stream_record_next_header(struct reader *r, struct slice *ret_name, struct slice *ret_value)
{
    if (reader_left(r) == 0)
        return false;
    *ret_name = get_nullable(r);
    *ret_value = get_nullable(r);
    return !r->bad;
}
