/* Reads and writes legacy Kafka message sets. See legacy_message_set.h. */
#include "log/legacy_message_set.h"

#include <string.h>
#include <zlib.h>

#include "base/check.h"
#include "base/err.h"

#define HEAD_SIZE 12 /* offset and size */

struct message {
    struct slice key, value;
    int64_t timestamp;
    int magic;
    enum batch_codec codec;
};

static struct slice read_nullable(struct reader *r)
{
    int32_t n = (int32_t)reader_be32(r);

    if (n == -1)
        return SLICE_NONE;
    if (n < 0 || (size_t)n > reader_left(r)) {
        r->bad = 1;
        return SLICE_NONE;
    }
    return reader_slice(r, (size_t)n);
}

static uint32_t crc_of(const uint8_t *data, size_t len)
{
    return (uint32_t)crc32(0, data, (uInt)len);
}

/* ERR_CORRUPT, ERR_MALFORMED. */
static int read_message(struct reader *r, struct message *ret)
{
    struct slice bytes;
    struct reader m;
    uint8_t attributes;
    uint32_t size, crc;

    (void)reader_be64(r); /* the server assigns offsets */
    size = reader_be32(r);
    if (r->bad || size > reader_left(r) || size < 4)
        return ERR_CORRUPT;
    bytes = reader_slice(r, size);
    m = reader_of(bytes);
    crc = reader_be32(&m);
    if (crc_of(bytes.data + 4, bytes.len - 4) != crc)
        return ERR_CORRUPT;
    ret->magic = reader_u8(&m);
    if (m.bad || ret->magic > 1)
        return ERR_MALFORMED;
    attributes = reader_u8(&m);
    ret->codec = (enum batch_codec)(attributes & BATCH_ATTR_CODEC);
    ret->timestamp = ret->magic == 0 ? -1 : (int64_t)reader_be64(&m);
    ret->key = read_nullable(&m);
    ret->value = read_nullable(&m);
    return m.bad || reader_left(&m) != 0 ? ERR_MALFORMED : 0;
}

static int read_set(struct slice set, struct batch_builder *b)
{
    struct reader r = reader_of(set);
    struct message m;

    while (reader_left(&r) != 0) {
        int err = read_message(&r, &m);

        if (err != 0)
            return err;
        if (m.codec != BATCH_NONE)
            return ERR_MALFORMED; /* nested compression */
        batch_add(b, m.timestamp, m.key, m.value);
    }
    return 0;
}

static int read_compressed(const struct message *m, size_t max_bytes, struct batch_builder *b)
{
    struct buf packed = {0}, set = {0};
    int err;

    if (m->codec > BATCH_LZ4 || m->value.data == NULL)
        return m->codec > BATCH_LZ4 ? ERR_UNSUPPORTED : ERR_MALFORMED;
    buf_put_slice(&packed, m->value);
    if (m->codec == BATCH_LZ4 && m->magic == 0)
        lz4_mend_header(packed.data, packed.len);
    err = batch_decompress(m->codec, buf_slice(&packed), max_bytes, &set);
    if (err == 0)
        err = read_set(buf_slice(&set), b);
    buf_fini(&packed);
    buf_fini(&set);
    return err;
}

int message_set_read(struct slice set, size_t max_bytes, struct batch_builder *b, enum batch_codec *ret_codec)
{
    struct reader r = reader_of(set);
    struct message m;
    int err = 0;

    *ret_codec = BATCH_NONE;
    while (err == 0 && reader_left(&r) != 0) {
        err = read_message(&r, &m);
        if (err != 0)
            break;
        if (b->count == 0)
            b->base_timestamp = b->max_timestamp = m.timestamp;
        if (m.codec == BATCH_NONE) {
            batch_add(b, m.timestamp, m.key, m.value);
        } else { /* the limit applies to their total */
            *ret_codec = m.codec;
            err = read_compressed(&m, max_bytes - MIN_OF(max_bytes, b->bytes.len), b);
        }
        if (b->bytes.len > BATCH_BYTES_MAX)
            err = ERR_TOO_LARGE;
    }
    return err == 0 && batch_is_empty(b) ? ERR_MALFORMED : err;
}

/* ---- down-conversion for old consumers ---- */

static void put_nullable(struct buf *out, struct slice s)
{
    buf_put_be32(out, s.data == NULL ? UINT32_MAX : (uint32_t)s.len);
    buf_put_slice(out, s);
}

static void write_message(const struct record *rec, int magic, bool append_time, struct buf *out)
{
    size_t at = out->len;

    buf_put_be64(out, (uint64_t)rec->offset);
    buf_put_be64(out, 0); /* size and CRC */
    buf_put_u8(out, (uint8_t)magic);
    buf_put_u8(out, magic > 0 && append_time ? BATCH_ATTR_LOG_APPEND_TIME : 0);
    if (magic > 0)
        buf_put_be64(out, (uint64_t)rec->timestamp);
    put_nullable(out, rec->key);
    put_nullable(out, rec->value);
    be32_put(out->data + at + 8, (uint32_t)(out->len - at - HEAD_SIZE));
    be32_put(out->data + at + 12, crc_of(out->data + at + 16, out->len - at - 16));
}

static int write_batch(const struct batch_header *h, struct slice records, int64_t offset, int magic,
                       struct buf *out)
{
    struct record_iter it;
    struct record rec;
    int got;

    record_iter_init(&it, h, records);
    while ((got = record_iter_next(&it, &rec)) == 1)
        if (rec.offset >= offset)
            write_message(&rec, magic, h->attributes & BATCH_ATTR_LOG_APPEND_TIME, out);
    return got;
}

int message_set_write(struct slice batches, int64_t offset, int magic, size_t max_bytes, struct buf *out)
{
    struct buf plain = {0};
    size_t at = out->len;
    int err = 0;

    while (err == 0 && batches.len != 0 && out->len - at <= max_bytes) {
        struct batch_header h;
        struct slice records;
        enum batch_codec codec;

        if (batch_header_read(batches.data, batches.len, &h) != 0 || h.length > batches.len) {
            err = ERR_CORRUPT;
            break;
        }
        records = slice_of(batches.data + BATCH_HEADER_SIZE, h.length - BATCH_HEADER_SIZE);
        batches = slice_of(batches.data + h.length, batches.len - h.length);
        codec = (enum batch_codec)(h.attributes & BATCH_ATTR_CODEC);
        if (codec != BATCH_NONE) {
            buf_clear(&plain);
            err = batch_decompress(codec, records, max_bytes, &plain);
            records = buf_slice(&plain);
        }
        if (err == 0 && !(h.attributes & BATCH_ATTR_CONTROL))
            err = write_batch(&h, records, offset, magic, out);
    }
    buf_fini(&plain);
    return err == ERR_TOO_LARGE && out->len != at ? 0 : err; /* the consumer fetches the rest later */
}
