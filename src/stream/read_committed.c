#include "stream/read_committed.h"

#include "base/check.h"
#include "base/err.h"
#include "stream/remote.h"

enum {
    INLINE_MAX = 1 << 20,  /* largest span that a worker copies inline */
    PLAIN_MAX = 150 << 20, /* decompressed batch size; near the bus's limit */
};

struct found_span {
    struct log_span span;
    bool is_remote;
    struct buf aborted; /* of a remote one */
};

struct abort_check {
    const struct batch_header *batch;
    bool aborted;
};

static void check_aborted(const struct stream_txn *t, void *arg)
{
    struct abort_check *j = arg;

    j->aborted |= t->producer_id == j->batch->producer_id && t->first <= j->batch->base_offset &&
                  j->batch->base_offset <= t->marker;
}

/* Returns 1, 0, or ERR_OFFSET_RANGE if retention has deleted the batch since it was read, along with its
 * aborted-transaction entry. */
static int is_visible(struct stream *s, const struct found_span *f, const struct batch_header *h)
{
    struct abort_check j = {.batch = h};

    if (h->attributes & BATCH_ATTR_CONTROL || h->record_count == 0)
        return 0;
    if (!(h->attributes & BATCH_ATTR_TRANSACTIONAL))
        return 1;
    for (size_t at = 0; at < f->aborted.len; at += sizeof(struct stream_txn))
        check_aborted((const void *)(f->aborted.data + at), &j);
    if (f->is_remote)
        return !j.aborted;
    stream_each_aborted(s, h->base_offset, h->base_offset + 1, check_aborted, &j);
    return h->base_offset + h->last_offset_delta < log_start(stream_log(s)) ? ERR_OFFSET_RANGE : !j.aborted;
}

static int emit_batch(const struct stream_reader *r, const uint8_t *data, const struct batch_header *h,
                      stream_batch_fn *fn, void *arg)
{
    struct slice records = slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    enum batch_codec codec = (enum batch_codec)(h->attributes & BATCH_ATTR_CODEC);
    struct buf plain = {0};
    int err;

    if (codec == BATCH_NONE)
        return h->length > PLAIN_MAX ? ERR_TOO_LARGE : fn(h, records, arg);
    if (!r->may_wait)
        return ERR_AGAIN;
    err = batch_decompress(codec, records, PLAIN_MAX, &plain);
    if (err == 0)
        err = fn(h, buf_slice(&plain), arg);
    buf_fini(&plain);
    return err;
}

static int emit_batches(struct stream_reader *r, const struct found_span *f, struct slice bytes,
                        int64_t *offset, stream_batch_fn *fn, void *arg)
{
    struct batch_header h;

    for (size_t at = 0; at < bytes.len; at += h.length) {
        const uint8_t *data = bytes.data + at;
        int err;

        if (batch_header_read(data, bytes.len - at, &h) != 0 || h.length > bytes.len - at ||
            !batch_crc_ok(data, &h) || (at != 0 && !f->is_remote && h.base_offset != *offset)) {
            log_doubt(stream_log(r->stream), *offset);
            return ERR_CORRUPT;
        }
        r->hint = (struct log_place){f->span.segment, f->span.pos + at, h.base_offset};
        err = is_visible(r->stream, f, &h);
        if (err == 1)
            err = emit_batch(r, data, &h, fn, arg);
        if (err != 0)
            return err;
        *offset = MAX_OF(*offset, h.base_offset + h.last_offset_delta + 1);
    }
    return 0;
}

static int find_span(const struct stream_reader *r, int64_t offset, int64_t end, size_t bytes,
                     struct found_span *ret)
{
    int err = (r->may_wait ? log_read_at : log_read_nowait)(stream_log(r->stream), offset, r->hint, end,
                                                            bytes, false, &ret->span);

    if (err != ERR_OFFSET_RANGE)
        return err;
    ret->is_remote = true;
    err = stream_read_remote(
        r->stream, &(struct remote_read){offset, end, bytes, false, r->may_wait, &ret->aborted, false},
        &ret->span);
    return err == ERR_BUSY && !r->may_wait ? ERR_AGAIN : err;
}

/* True: local retention has overtaken the read, which the remote tier may be able to continue. */
static bool release(struct found_span *f, struct buf *copy, int err)
{
    log_span_release(&f->span);
    buf_fini(&f->aborted);
    buf_fini(copy);
    return err == ERR_OFFSET_RANGE && !f->is_remote;
}

/* *ret points into the log's mapping or into `copy`. */
static int bytes_of(const struct stream_reader *r, const struct log_span *span, struct buf *copy,
                    struct slice *ret)
{
    int err;

    if (!r->may_wait && (span->len > INLINE_MAX || !log_span_is_warm(span)))
        return ERR_AGAIN;
    err = span->data != NULL ? 0 : log_span_copy(span, copy);
    *ret = slice_of(span->data != NULL ? span->data : copy->data, span->len);
    return err;
}

int stream_read_batches(struct stream_reader *r, int64_t *offset, int64_t end, size_t bytes,
                        stream_batch_fn *fn, void *arg)
{
    struct found_span f = {.span.fd = -1};
    struct buf copy = {0};
    struct slice data;
    int err;

    do {
        err = find_span(r, *offset, end, bytes, &f);
        if (err == 0 && f.span.len == 0)
            *offset = end; /* the range is a gap */
        else if (err == 0 && (err = bytes_of(r, &f.span, &copy, &data)) == 0)
            err = emit_batches(r, &f, data, offset, fn, arg);
    } while (release(&f, &copy, err));
    return err;
}

int stream_read_header(struct stream_reader *r, int64_t offset, int64_t end, struct batch_header *ret,
                       bool *ret_visible)
{
    struct found_span f = {.span.fd = -1};
    struct buf copy = {0};
    int err;

    do {
        struct log_span head;
        struct slice data;

        err = find_span(r, offset, end, 1, &f);
        head = f.span;
        head.len = BATCH_HEADER_SIZE;
        if (err == 0)
            err = f.span.len == 0 ? ERR_NOT_FOUND : bytes_of(r, &head, &copy, &data);
        if (err == 0)
            err = batch_header_read(data.data, data.len, ret);
        if (err == 0) {
            r->hint = (struct log_place){f.span.segment, f.span.pos, ret->base_offset};
            err = is_visible(r->stream, &f, ret);
        }
    } while (release(&f, &copy, err));
    *ret_visible = err == 1;
    return MIN_OF(err, 0);
}
