#include "log/batch.h"

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "log/imported_batch.h"

#define CRC_AT 17
#define CRC_FROM 21

int batch_header_read(const uint8_t *data, size_t len, struct batch_header *ret)
{
    uint32_t length;

    if (len < BATCH_HEADER_SIZE)
        return ERR_MORE;
    length = be32_get(data + 8);
    if (data[16] != 2 || length < BATCH_HEADER_SIZE - 12 || length > BATCH_BYTES_MAX - 12)
        return ERR_MALFORMED;
    ret->base_offset = (int64_t)be64_get(data);
    ret->length = length + 12;
    ret->leader_epoch = (int32_t)be32_get(data + 12);
    ret->crc = be32_get(data + CRC_AT);
    ret->attributes = be16_get(data + 21);
    ret->last_offset_delta = (int32_t)be32_get(data + 23);
    ret->base_timestamp = (int64_t)be64_get(data + 27);
    ret->max_timestamp = (int64_t)be64_get(data + 35);
    ret->producer_id = (int64_t)be64_get(data + 43);
    ret->producer_epoch = (int16_t)be16_get(data + 51);
    ret->base_sequence = (int32_t)be32_get(data + 53);
    ret->record_count = (int32_t)be32_get(data + 57);
    if (ret->base_offset < 0 || ret->last_offset_delta < 0 || ret->record_count < 0 ||
        ret->base_offset > INT64_MAX - 1 - ret->last_offset_delta)
        return ERR_MALFORMED;
    return 0;
}

bool batch_crc_ok(const uint8_t *data, const struct batch_header *h)
{
    return crc32c(0, data + CRC_FROM, h->length - CRC_FROM) == h->crc;
}

uint32_t batch_sum_by_header(uint32_t crc, const uint8_t *data, const struct batch_header *h)
{
    return crc32c_join(crc32c(crc, data, CRC_FROM), h->crc, h->length - CRC_FROM);
}

bool batches_are_sound(struct slice bytes)
{
    struct batch_header h;
    int64_t next = -1;

    for (size_t at = 0; at < bytes.len; at += h.length) {
        if (batch_header_read(bytes.data + at, bytes.len - at, &h) != 0 || h.length > bytes.len - at || !batch_crc_ok(bytes.data + at, &h) ||
            (at != 0 && h.base_offset != next))
            return false;
        next = h.base_offset + h.last_offset_delta + 1;
    }
    return true;
}

void batch_assign(uint8_t *data, int64_t base_offset, int32_t leader_epoch)
{
    be64_put(data, (uint64_t)base_offset);
    be32_put(data + 12, (uint32_t)leader_epoch);
}

/* ---- records ---------------------------------------------------------------------------------------------------- */

void record_iter_init(struct record_iter *it, const struct batch_header *h, struct slice records)
{
    it->r = reader_of(records);
    it->h = h;
    it->left = h->record_count;
}

/* reader_varint for the fields of records, which nearly all have one byte or two. */
static inline __attribute__((always_inline)) int64_t read_field(struct reader *r)
{
    const uint8_t *p = r->p;

    if (GM_LIKELY(p < r->end && p[0] < 0x80)) {
        r->p = p + 1;
        return zigzag_decode(p[0]);
    }
    if (GM_LIKELY(reader_left(r) >= 2 && p[1] < 0x80)) {
        r->p = p + 2;
        return zigzag_decode((p[0] & 0x7fu) | (unsigned)p[1] << 7);
    }
    if (reader_left(r) >= 3 && p[2] < 0x80) { /* offset deltas from 8,192 on */
        r->p = p + 3;
        return zigzag_decode((p[0] & 0x7fu) | (p[1] & 0x7fu) << 7 | (unsigned)p[2] << 14);
    }
    return reader_varint(r);
}

static inline __attribute__((always_inline)) struct slice read_nullable(struct reader *r)
{
    int64_t n = read_field(r);

    if (GM_UNLIKELY((uint64_t)n > reader_left(r))) {
        r->bad |= n != -1;
        return SLICE_NONE;
    }
    r->p += n;
    return slice_of(r->p - n, (size_t)n);
}

int record_iter_next(struct record_iter *it, struct record *ret)
{
    const struct batch_header *h = it->h;
    struct reader body = it->r;
    int64_t length, delta, headers;

    if (it->left == 0)
        return 0;
    length = read_field(&body);
    if (GM_UNLIKELY(body.bad || length < 1 || (uint64_t)length > reader_left(&body))) {
        it->r.bad = 1;
        return ERR_CORRUPT;
    }
    it->r.p = body.end = body.p + length;
    body.p++; /* attributes: unused in v2 */
    ret->timestamp = (int64_t)((uint64_t)h->base_timestamp + (uint64_t)read_field(&body));
    delta = read_field(&body);
    if (h->attributes & BATCH_ATTR_LOG_APPEND_TIME)
        ret->timestamp = h->max_timestamp;
    ret->key = read_nullable(&body);
    ret->value = read_nullable(&body);
    headers = read_field(&body);
    if (GM_UNLIKELY(body.bad || delta < 0 || delta > h->last_offset_delta || (uint64_t)headers > reader_left(&body) / 2))
        return ERR_CORRUPT;
    ret->offset = h->base_offset + delta;
    ret->header_count = (uint32_t)headers;
    ret->headers = slice_of(body.p, reader_left(&body));
    it->left--;
    return 1;
}

static bool headers_ok(const struct record *rec)
{
    struct reader r = reader_of(rec->headers);

    for (uint32_t i = 0; i < rec->header_count && !r.bad; i++) {
        int64_t n = reader_varint(&r);

        if (r.bad || n < 0 || (uint64_t)n > reader_left(&r)) /* a header's key is never null */
            return false;
        reader_slice(&r, (size_t)n);
        read_nullable(&r);
    }
    return !r.bad && reader_left(&r) == 0;
}

static int validate_records(const struct batch_header *h, struct slice records)
{
    struct record_iter it;
    struct record rec;
    int64_t expected = h->base_offset;
    int rc;

    record_iter_init(&it, h, records);
    while ((rc = record_iter_next(&it, &rec)) == 1) {
        if (!batch_accept_offset(h, rec.offset, &expected) || !headers_ok(&rec))
            return ERR_MALFORMED;
    }
    if (rc < 0 || reader_left(&it.r) != 0)
        return ERR_MALFORMED;
    return 0;
}

int batch_validate(const uint8_t *data, size_t len, size_t max_bytes, struct batch_header *ret)
{
    struct slice records;
    struct buf plain = {0};
    unsigned codec;
    int err = batch_header_read(data, len, ret);

    if (err == ERR_MORE)
        return ERR_MALFORMED;
    if (err != 0)
        return err;
    if (ret->length > len)
        return ERR_MALFORMED;
    if (!batch_crc_ok(data, ret))
        return ERR_CORRUPT;
    if (ret->record_count < 1 || ret->last_offset_delta != ret->record_count - 1)
        return ERR_MALFORMED;
    records = slice_of(data + BATCH_HEADER_SIZE, ret->length - BATCH_HEADER_SIZE);
    codec = ret->attributes & BATCH_ATTR_CODEC;
    if (codec == BATCH_NONE)
        return validate_records(ret, records);
    err = batch_decompress((enum batch_codec)codec, records, max_bytes, &plain);
    if (err == 0)
        err = validate_records(ret, buf_slice(&plain));
    buf_fini(&plain);
    return err;
}

/* Gives the records the offset deltas 0, 1, 2... ERR_MALFORMED. */
static int renumber(const struct batch_header *h, struct buf *records)
{
    struct reader r = reader_of(buf_slice(records));
    struct buf out = {0};

    for (int32_t i = 0; i < h->record_count && !r.bad; i++) {
        struct slice record = read_nullable(&r);
        struct reader body;
        size_t front;

        if (record.len == 0)
            break;
        body = reader_of(record);
        reader_u8(&body);     /* attributes */
        reader_varint(&body); /* timestamp delta */
        front = record.len - reader_left(&body);
        reader_varint(&body);
        r.bad |= body.bad;
        buf_put_varint(&out, (int64_t)(front + varint_len(i) + reader_left(&body)));
        buf_put(&out, record.data, front);
        buf_put_varint(&out, i);
        buf_put(&out, body.p, reader_left(&body));
    }
    r.bad |= reader_left(&r) != 0;
    buf_fini(records);
    *records = out;
    return r.bad ? ERR_MALFORMED : validate_records(h, buf_slice(records));
}

int batch_recode(const uint8_t *data, const struct batch_header *h, enum batch_codec codec, int level, size_t max_bytes, struct buf *out)
{
    struct slice records = slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    struct buf plain = {0};
    size_t at = out->len;
    int err = batch_decompress((enum batch_codec)(h->attributes & BATCH_ATTR_CODEC), records, max_bytes, &plain);

    if (err == 0)
        err = validate_records(h, buf_slice(&plain));
    if (err == ERR_MALFORMED && (h->attributes & BATCH_ATTR_CODEC) != BATCH_NONE && !batch_is_imported(h))
        err = renumber(h, &plain);
    buf_put(out, data, BATCH_HEADER_SIZE);
    if (err == 0)
        err = batch_compress(codec, level, buf_slice(&plain), out);
    buf_fini(&plain);
    if (err == 0 && out->len - at > BATCH_BYTES_MAX)
        err = ERR_TOO_LARGE;
    if (err != 0) {
        out->len = at;
        return err;
    }
    data = out->data + at;
    be32_put(out->data + at + 8, (uint32_t)(out->len - at - 12));
    be16_put(out->data + at + 21, (uint16_t)((h->attributes & ~BATCH_ATTR_CODEC) | codec));
    be32_put(out->data + at + CRC_AT, crc32c(0, data + CRC_FROM, out->len - at - CRC_FROM));
    return 0;
}

/* ---- building --------------------------------------------------------------------------------------------------- */

void batch_begin(struct batch_builder *b, int64_t timestamp_ms)
{
    buf_clear(&b->bytes);
    buf_reserve(&b->bytes, BATCH_HEADER_SIZE);
    buf_advance(&b->bytes, BATCH_HEADER_SIZE);
    b->count = 0;
    b->base_timestamp = b->max_timestamp = timestamp_ms;
    b->attributes = 0;
    b->producer_id = BATCH_NO_PRODUCER;
    b->producer_epoch = -1;
    b->base_sequence = -1;
}

void batch_set_producer(struct batch_builder *b, int64_t id, int16_t epoch, int32_t base_sequence)
{
    b->producer_id = id;
    b->producer_epoch = epoch;
    b->base_sequence = base_sequence;
}

/* Varints of a record: one byte, mostly. */
static inline size_t length_of(int64_t v)
{
    return GM_LIKELY(zigzag_encode(v) < 0x80) ? 1 : varint_len(v);
}

static inline uint8_t *put_varint(uint8_t *p, int64_t v)
{
    if (GM_UNLIKELY(zigzag_encode(v) >= 0x80))
        return p + varint_put(p, v);
    *p = (uint8_t)zigzag_encode(v);
    return p + 1;
}

/* A whole record but for the bytes of its value; returns their place. `value_len` -1: null. */
static inline __attribute__((always_inline)) uint8_t *add_record(struct batch_builder *b, int64_t timestamp_ms, struct slice key_a,
                                                                 struct slice key_b, int64_t value_len)
{
    int64_t ts_delta = (int64_t)((uint64_t)timestamp_ms - (uint64_t)b->base_timestamp); /* old clients send any two */
    int64_t key_len = key_a.data == NULL && key_b.data == NULL ? -1 : (int64_t)(key_a.len + key_b.len);
    int32_t delta = b->count;
    size_t value_bytes = value_len < 0 ? 0 : (size_t)value_len;
    size_t body = 1 + length_of(ts_delta) + length_of(delta) + length_of(key_len) + key_a.len + key_b.len + length_of(value_len) + value_bytes + 1;
    uint8_t *p;

    CHECK(b->bytes.len >= BATCH_HEADER_SIZE);
    if (timestamp_ms > b->max_timestamp || delta == 0)
        b->max_timestamp = timestamp_ms;
    b->count++;
    p = put_varint(buf_reserve(&b->bytes, VARINT_MAX + body), (int64_t)body);
    b->bytes.len = (size_t)(p - b->bytes.data) + body;
    *p++ = 0;
    p = put_varint(p, ts_delta);
    p = put_varint(p, delta);
    p = put_varint(p, key_len);
    p = slice_copy(slice_copy(p, key_a), key_b);
    p = put_varint(p, value_len);
    p[value_bytes] = 0; /* no headers */
    return p;
}

void batch_add_parts(struct batch_builder *b, int64_t timestamp_ms, struct slice key_a, struct slice key_b,
                     const struct slice *parts, size_t part_count)
{
    bool value_null = part_count == 0 || (part_count == 1 && parts[0].data == NULL);
    size_t value_len = 0;
    uint8_t *p;

    for (size_t i = 0; i < part_count; i++)
        value_len += parts[i].len;
    p = add_record(b, timestamp_ms, key_a, key_b, value_null ? -1 : (int64_t)value_len);
    for (size_t i = 0; i < part_count; i++)
        p = slice_copy(p, parts[i]);
}

uint8_t *batch_add_blank(struct batch_builder *b, int64_t timestamp_ms, const uint8_t key[2], size_t value_len)
{
    return add_record(b, timestamp_ms, slice_of(key, 2), SLICE_NONE, (int64_t)value_len);
}

void batch_add(struct batch_builder *b, int64_t timestamp_ms, struct slice key, struct slice value)
{
    batch_add_parts(b, timestamp_ms, key, SLICE_NONE, &value, 1);
}

struct slice batch_finish(struct batch_builder *b)
{
    uint8_t *p = b->bytes.data;

    CHECK(b->count > 0 && b->bytes.len <= BATCH_BYTES_MAX);
    be64_put(p, 0);
    be32_put(p + 8, (uint32_t)(b->bytes.len - 12));
    be32_put(p + 12, 0);
    p[16] = 2;
    be16_put(p + 21, b->attributes);
    be32_put(p + 23, (uint32_t)(b->count - 1));
    be64_put(p + 27, (uint64_t)b->base_timestamp);
    be64_put(p + 35, (uint64_t)b->max_timestamp);
    be64_put(p + 43, (uint64_t)b->producer_id);
    be16_put(p + 51, (uint16_t)b->producer_epoch);
    be32_put(p + 53, (uint32_t)b->base_sequence);
    be32_put(p + 57, (uint32_t)b->count);
    be32_put(p + CRC_AT, crc32c(0, p + CRC_FROM, b->bytes.len - CRC_FROM));
    return buf_slice(&b->bytes);
}

void batch_builder_fini(struct batch_builder *b)
{
    buf_fini(&b->bytes);
    *b = (struct batch_builder){0};
}
