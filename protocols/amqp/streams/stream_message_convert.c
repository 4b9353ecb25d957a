#include "protocols/amqp/streams/stream_message_convert.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/utf8.h"
#include "sasl/base64.h"
#include "stream/committed_record_iterator.h"

#define ENVELOPE "x-amqp"
#define KEY "x-stream-key"
#define OFFSET "x-stream-offset"
#define PARTITION "x-stream-partition"

enum { ENVELOPE_VERSION = 1, SHORT_MAX = 255, PROPERTIES_ROOM = 2048 /* upper bound, without headers */ };

/* Properties that become Kafka headers. */
static const struct {
    const char *header;
    uint16_t flag;
    size_t at;
} plain[] = {
#define ROW(header, field)                                                                                   \
    {                                                                                                        \
        header, AMQP_HAS_##field, offsetof(struct amqp_properties, field)                                    \
    }
    ROW("content-type", content_type),
    ROW("content-encoding", content_encoding),
    ROW("correlation-id", correlation_id),
    ROW("reply-to", reply_to),
    ROW("message-id", message_id),
    ROW("type", type),
    ROW("app-id", app_id),
#undef ROW
};

static struct slice *property(struct amqp_properties *p, size_t row)
{
    return (struct slice *)(void *)((char *)p + plain[row].at);
}

static void put_short(struct buf *out, struct slice s)
{
    buf_put_u8(out, (uint8_t)s.len);
    buf_put_slice(out, s);
}

/* ---- writing ---- */

static void put_nullable(struct buf *out, struct slice s)
{
    buf_put_varint(out, s.data == NULL ? -1 : (int64_t)s.len);
    buf_put_slice(out, s);
}

static struct slice not_null(struct slice s)
{
    return s.data == NULL ? SLICE_LIT("") : s;
}

/* False: tables, arrays and decimals have no plain form. */
static bool plain_value(const struct amqp_value *v, char text[32], struct slice *ret)
{
    text[0] = '\0';
    if (v->type == 't')
        snprintf(text, 32, "%s", v->i != 0 ? "true" : "false");
    else if (amqp_value_is_integer(v) || v->type == 'T')
        snprintf(text, 32, "%" PRId64, v->i);
    else if (v->type == 'f' || v->type == 'd')
        snprintf(text, 32, "%.*g", v->type == 'f' ? 9 : 17, v->f);
    else if (v->type != 'S' && v->type != 'x' && v->type != 'V')
        return false;
    *ret = v->type == 'V' ? SLICE_NONE : text[0] != '\0' ? slice_str(text) : not_null(v->bytes);
    return true;
}

struct slice stream_record_prepare(const struct stream_message *m, struct buf *headers, struct buf *scratch)
{
    struct slice key = m->exchange.len == 0 ? SLICE_NONE : not_null(m->routing_key), name, value;
    struct amqp_properties p;
    struct amqp_table_iter it;
    struct amqp_value v;
    uint32_t count = 1;
    char text[32];

    if (amqp_properties_read(m->properties, &p) != 0)
        p = (struct amqp_properties){0};
    buf_clear(headers);
    buf_put_be32(headers, 0);
    for (amqp_table_iter_init(&it, p.headers); amqp_table_next(&it, &name, &v);) {
        if (slice_eq(name, SLICE_LIT(KEY)) && (v.type == 'S' || v.type == 'x')) {
            key = not_null(v.bytes);
        } else if (!slice_eq(name, SLICE_LIT(ENVELOPE)) && plain_value(&v, text, &value)) {
            put_nullable(headers, not_null(name));
            put_nullable(headers, value);
            count++;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(plain); i++) {
        if (!(p.flags & plain[i].flag))
            continue;
        put_nullable(headers, slice_str(plain[i].header));
        put_nullable(headers, not_null(*property(&p, i)));
        count++;
    }
    buf_clear(scratch);
    buf_put_u8(scratch, ENVELOPE_VERSION);
    put_short(scratch, m->exchange);
    put_short(scratch, m->routing_key);
    buf_put_slice(scratch, m->properties);
    put_nullable(headers, SLICE_LIT(ENVELOPE));
    buf_put_varint(headers, (int64_t)((scratch->len + 2) / 3 * 4));
    base64_put(headers, buf_slice(scratch));
    be32_put(headers->data, count);
    return key;
}

static size_t nullable_len(struct slice s)
{
    return varint_len(s.data == NULL ? -1 : (int64_t)s.len) + s.len;
}

void stream_record_add(struct batch_builder *b, int64_t now_ms, struct slice key, struct slice value,
                       struct slice headers)
{
    stream_record_add_nullable(b, now_ms, key, not_null(value), headers); /* an empty body is no tombstone */
}

void stream_record_add_nullable(struct batch_builder *b, int64_t now_ms, struct slice key, struct slice value,
                                struct slice headers)
{
    int64_t delta = now_ms - b->base_timestamp, count = be32_get(headers.data);
    size_t len;

    len = 1 + varint_len(delta) + varint_len(b->count) + nullable_len(key) + nullable_len(value) +
          varint_len(count) + headers.len - 4;
    buf_reserve(&b->bytes, VARINT_MAX + len);
    buf_put_varint(&b->bytes, (int64_t)len);
    buf_put_u8(&b->bytes, 0);
    buf_put_varint(&b->bytes, delta);
    buf_put_varint(&b->bytes, b->count++);
    put_nullable(&b->bytes, key);
    put_nullable(&b->bytes, value);
    buf_put_varint(&b->bytes, count);
    buf_put(&b->bytes, headers.data + 4, headers.len - 4);
    b->max_timestamp = MAX_OF(b->max_timestamp, now_ms);
}

/* MurmurHash2 with Kafka's seed. */
uint32_t stream_record_partition(struct slice key, uint32_t partitions)
{
    const uint32_t factor = 0x5bd1e995;
    uint32_t h = 0x9747b28c ^ (uint32_t)key.len;

    if (partitions == 1 || key.data == NULL)
        return 0;
    for (size_t at = 0; at < key.len; at += 4) {
        size_t n = MIN_OF(key.len - at, (size_t)4);
        uint32_t word = 0;

        for (size_t i = 0; i < n; i++)
            word |= (uint32_t)key.data[at + i] << 8 * i;
        if (n == 4) {
            word *= factor;
            h = (h * factor) ^ ((word ^ word >> 24) * factor);
        } else {
            h = (h ^ word) * factor;
        }
    }
    h = (h ^ h >> 13) * factor;
    return ((h ^ h >> 15) & INT32_MAX) % partitions;
}

/* ---- reading ---- */

static struct slice find_header(const struct record *r, struct slice wanted)
{
    struct reader in = reader_of(r->headers);
    struct slice name, value;

    while (stream_record_next_header(&in, &name, &value))
        if (slice_eq(name, wanted))
            return value;
    return SLICE_NONE;
}

bool stream_record_matches(const struct record *r, struct slice filter)
{
    struct reader in = reader_of(filter);
    struct slice value;
    bool unfiltered;

    if (filter.len == 0)
        return true;
    unfiltered = reader_u8(&in) != 0;
    value = find_header(r, SLICE_LIT("x-stream-filter-value"));
    if (value.data == NULL)
        return unfiltered;
    while (reader_left(&in) != 0 && !in.bad)
        if (slice_eq(reader_lslice(&in), value))
            return true;
    return false;
}

static bool open_envelope(const struct record *r, struct buf *bytes, struct stream_message *m,
                          struct amqp_properties *p)
{
    struct reader in;

    buf_clear(bytes);
    if (!base64_read(bytes, find_header(r, SLICE_LIT(ENVELOPE)), BASE64_PADDED) || bytes->len == 0)
        return false;
    in = reader_of(buf_slice(bytes));
    if (reader_u8(&in) != ENVELOPE_VERSION)
        return false;
    m->exchange = reader_slice(&in, reader_u8(&in));
    m->routing_key = reader_slice(&in, reader_u8(&in));
    return !in.bad && amqp_properties_read(reader_slice(&in, reader_left(&in)), p) == 0;
}

static bool is_short_text(struct slice s)
{
    return s.data != NULL && s.len <= SHORT_MAX && utf8_is_valid(s);
}

static void put_foreign(struct stream_reading *how, struct slice name, struct slice value)
{
    struct buf *out = &how->headers;

    if (!is_short_text(name) || out->len + name.len + value.len + PROPERTIES_ROOM > how->frame_max)
        return;
    put_short(out, name);
    if (value.data == NULL) {
        buf_put_u8(out, 'V');
        return;
    }
    buf_put_u8(out, utf8_is_valid(value) ? 'S' : 'x');
    buf_put_be32(out, (uint32_t)value.len);
    buf_put_slice(out, value);
}

static bool take_property(struct amqp_properties *p, struct slice name, struct slice value)
{
    for (size_t i = 0; i < ARRAY_LEN(plain); i++) {
        if (slice_eq(name, slice_str(plain[i].header)) && is_short_text(value)) {
            p->flags |= plain[i].flag;
            *property(p, i) = value;
            return true;
        }
    }
    return false;
}

static bool is_reserved(struct slice name)
{
    return slice_eq(name, SLICE_LIT(ENVELOPE)) || slice_eq(name, SLICE_LIT(KEY)) ||
           slice_eq(name, SLICE_LIT(OFFSET)) || slice_eq(name, SLICE_LIT(PARTITION));
}

static void read_foreign(const struct record *r, struct stream_reading *how, struct amqp_properties *p)
{
    struct reader in = reader_of(r->headers);
    struct slice name, value;

    *p = (struct amqp_properties){.flags = AMQP_HAS_delivery_mode, .delivery_mode = 2};
    if (r->timestamp >= 0) {
        p->flags |= AMQP_HAS_timestamp;
        p->timestamp = (uint64_t)r->timestamp / 1000;
    }
    if (r->key.data != NULL)
        put_foreign(how, SLICE_LIT(KEY), r->key);
    while (stream_record_next_header(&in, &name, &value))
        if (!is_reserved(name) && !take_property(p, name, value))
            put_foreign(how, name, value);
}

void stream_record_read(const struct record *r, bool ours, struct stream_reading *how,
                        struct stream_message *ret)
{
    struct amqp_properties p;

    buf_clear(&how->headers);
    if (!ours || !open_envelope(r, &how->envelope, ret, &p)) {
        ret->exchange = SLICE_LIT("");
        ret->routing_key = how->queue;
        read_foreign(r, how, &p);
    } else if (p.headers.len != 0 && how->partition < 0) {
        amqp_table_copy_without(&how->headers, p.headers, OFFSET);
    } else if (p.headers.len != 0) {
        buf_clear(&how->properties);
        amqp_table_copy_without(&how->properties, p.headers, OFFSET);
        amqp_table_copy_without(&how->headers, buf_slice(&how->properties), PARTITION);
    }
    amqp_table_put_i64(&how->headers, OFFSET, r->offset);
    if (how->partition >= 0)
        amqp_table_put_i64(&how->headers, PARTITION, how->partition);
    p.flags |= AMQP_HAS_headers;
    p.headers = buf_slice(&how->headers);
    buf_clear(&how->properties);
    amqp_properties_write(&p, &how->properties);
    ret->properties = buf_slice(&how->properties);
    ret->body = not_null(r->value);
}

/* ---- between nodes ---- */

void stream_record_put(struct buf *out, const struct record *r, bool ours)
{
    buf_put_uvarint(out, (uint64_t)r->offset);
    buf_put_varint(out, r->timestamp);
    buf_put_u8(out, (uint8_t)(ours | (r->key.data != NULL) << 1 | (r->value.data == NULL) << 2));
    buf_put_lslice(out, r->key);
    buf_put_lslice(out, r->value);
    buf_put_lslice(out, r->headers);
}

bool stream_record_get(struct reader *in, struct record *ret, bool *ret_ours)
{
    uint8_t flags;

    *ret = (struct record){.offset = (int64_t)reader_uvarint(in)};
    ret->timestamp = reader_varint(in);
    flags = reader_u8(in);
    ret->key = not_null(reader_lslice(in));
    if (!(flags & 2))
        ret->key = SLICE_NONE;
    ret->value = reader_lslice(in);
    if (flags & 4)
        ret->value = SLICE_NONE;
    ret->headers = reader_lslice(in);
    *ret_ours = flags & 1;
    return !in->bad;
}
