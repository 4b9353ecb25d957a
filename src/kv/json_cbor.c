/* JSON values as CBOR (RFC 8949) with definite lengths, which logs and snapshots store. The reader also takes
 * the short floats and typed arrays (RFC 8746) in the RDB values of Redis 8.8. */
#include <math.h>

#include "base/check.h"
#include "base/err.h"
#include "base/utf8.h"
#include "kv/json_value.h"

enum major { UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE };
enum minor { IS_FALSE = 20, IS_TRUE, IS_NULL, WIDTH_1 = 24, WIDTH_2, WIDTH_4, WIDTH_8 };

static void put_wide(struct buf *out, enum major major, enum minor minor, uint64_t n)
{
    buf_put_u8(out, (uint8_t)(major << 5 | minor));
    for (unsigned i = 1U << (minor - WIDTH_1); i-- > 0;)
        buf_put_u8(out, (uint8_t)(n >> 8 * i));
}

static void put_head(struct buf *out, enum major major, uint64_t n)
{
    if (n < WIDTH_1)
        buf_put_u8(out, (uint8_t)(major << 5 | n));
    else
        put_wide(out, major, WIDTH_1 + (n > UINT8_MAX) + (n > UINT16_MAX) + (n > UINT32_MAX), n);
}

void doc_put_cbor(struct buf *out, const struct doc_value *v)
{
    if (v->type == DOC_NULL || v->type == DOC_BOOL) {
        put_head(out, SIMPLE, v->type == DOC_NULL ? IS_NULL : IS_FALSE + v->large);
    } else if (v->type == DOC_DOUBLE) {
        put_wide(out, SIMPLE, WIDTH_8, v->large);
    } else if (v->type == DOC_INT && v->integer < 0) {
        put_head(out, NEGATIVE, ~v->large);
    } else if (doc_is_number(v)) {
        put_head(out, UNSIGNED, v->large);
    } else if (v->type == DOC_STRING) {
        put_head(out, TEXT, v->len);
        buf_put_slice(out, doc_text(v));
    } else {
        put_head(out, v->type == DOC_ARRAY ? ARRAY : MAP, v->len);
        for (size_t i = 0, n = doc_item_count(v); i < n; i++)
            doc_put_cbor(out, &v->items[i]);
    }
}

static void stream_value(struct buf *out, const struct doc_value *v, void (*emit)(struct slice, void *),
                         void *arg)
{
    enum { PIECE_BYTES = 256 << 10 };
    bool is_long = v->type == DOC_STRING && v->len >= PIECE_BYTES;

    if (is_long || doc_is_container(v))
        put_head(out, is_long ? TEXT : v->type == DOC_ARRAY ? ARRAY : MAP, v->len);
    else
        doc_put_cbor(out, v);
    if (is_long || out->len >= PIECE_BYTES) {
        emit(buf_slice(out), arg);
        buf_clear(out);
    }
    if (is_long)
        emit(doc_text(v), arg);
    for (size_t i = 0, n = doc_is_container(v) ? doc_item_count(v) : 0; i < n; i++)
        stream_value(out, &v->items[i], emit, arg);
}

void doc_stream_cbor(struct buf *out, const struct doc_value *v, void (*emit)(struct slice, void *),
                     void *arg)
{
    stream_value(out, v, emit, arg);
    emit(buf_slice(out), arg);
    buf_clear(out);
}

/* ---- reading: after an error, *ret holds what was read ---- */

struct head {
    unsigned major, minor;
    uint64_t n;
};

static struct head read_head(struct reader *r)
{
    uint8_t first = reader_u8(r);
    struct head h = {first >> 5, first & 31U, 0};

    if (h.minor < WIDTH_1)
        h.n = h.minor;
    else if (h.minor > WIDTH_8)
        r->bad = 1;
    else
        for (unsigned i = 1U << (h.minor - WIDTH_1); i > 0; i--)
            h.n = h.n << 8 | reader_u8(r);
    return h;
}

static double half_to_double(uint64_t bits)
{
    unsigned exponent = bits >> 10 & 31;
    uint64_t fraction = bits & 1023;
    double v = (double)(exponent == 0 ? fraction : (fraction + 1024) << (exponent - 1)) * 0x1p-24;

    return exponent == 31 ? (double)INFINITY : bits & 0x8000 ? -v : v;
}

static int convert_float(uint64_t bits, unsigned width, struct doc_value *ret)
{
    float single;

    memcpy(&single, &(uint32_t){(uint32_t)bits}, sizeof(single));
    *ret = (struct doc_value){.type = DOC_DOUBLE, .large = bits};
    if (width < 8)
        ret->real = width == 2 ? half_to_double(bits) : (double)single;
    return isfinite(ret->real) ? 0 : ERR_MALFORMED;
}

/* All are little endian. The tag of bfloat16 is private to Redis. */
static const struct element_type {
    uint32_t tag, width;
    enum { AS_UNSIGNED, AS_SIGNED, AS_FLOAT, AS_BFLOAT } form;
} element_types[] = {
    {64, 1, AS_UNSIGNED}, {69, 2, AS_UNSIGNED}, {70, 4, AS_UNSIGNED}, {71, 8, AS_UNSIGNED},
    {72, 1, AS_SIGNED},   {77, 2, AS_SIGNED},   {78, 4, AS_SIGNED},   {79, 8, AS_SIGNED},
    {84, 2, AS_FLOAT},    {85, 4, AS_FLOAT},    {86, 8, AS_FLOAT},    {0x10000, 2, AS_BFLOAT},
};

static int convert_element(const struct element_type *t, const uint8_t *bytes, struct doc_value *ret)
{
    uint64_t bits = 0, sign = UINT64_C(1) << (8 * t->width - 1);

    memcpy(&bits, bytes, t->width);
    if (t->form == AS_FLOAT)
        return convert_float(bits, t->width, ret);
    if (t->form == AS_BFLOAT)
        return convert_float(bits << 16, 4, ret);
    *ret = t->form == AS_UNSIGNED ? doc_unsigned(bits)
                                  : (struct doc_value){.type = DOC_INT, .large = (bits ^ sign) - sign};
    return 0;
}

static int read_typed_array(struct reader *r, struct doc_meter *m, uint64_t tag, struct doc_value *ret)
{
    const struct element_type *t = NULL;
    struct head h = read_head(r);
    struct slice bytes = reader_slice(r, h.n);
    int err;

    for (size_t i = 0; i < ARRAY_LEN(element_types); i++)
        if (element_types[i].tag == tag)
            t = &element_types[i];
    if (t == NULL || r->bad || h.major != BYTES || bytes.len % t->width != 0)
        return ERR_MALFORMED;
    ret->type = DOC_ARRAY;
    err = doc_meter_add(m, bytes.len / t->width * sizeof(*ret));
    for (size_t at = 0; at < bytes.len && err == 0; at += t->width)
        err = convert_element(t, bytes.data + at, doc_array_push(ret));
    return err;
}

static int read_scalar(struct reader *r, struct doc_meter *m, struct head h, struct doc_value *ret)
{
    if (h.major == TEXT) {
        struct slice text = reader_slice(r, h.n);
        int err = r->bad || !utf8_is_valid(text) ? ERR_MALFORMED : doc_meter_add_text(m, text);

        if (err == 0)
            *ret = doc_string(text);
        return err;
    }
    if (h.major == SIMPLE && h.minor >= WIDTH_2)
        return convert_float(h.n, 1U << (h.minor - WIDTH_1), ret);
    if (h.major == UNSIGNED)
        *ret = doc_unsigned(h.n);
    else if (h.major == NEGATIVE && h.n <= INT64_MAX)
        *ret = (struct doc_value){.type = DOC_INT, .large = ~h.n};
    else if (h.major == SIMPLE && h.minor >= IS_FALSE && h.minor <= IS_NULL)
        *ret = (struct doc_value){.type = h.minor == IS_NULL ? DOC_NULL : DOC_BOOL,
                                  .integer = h.minor == IS_TRUE};
    else
        return ERR_MALFORMED;
    return 0;
}

static int read_value(struct reader *r, struct doc_meter *m, unsigned depth, struct doc_value *ret);

static int read_member(struct reader *r, struct doc_meter *m, unsigned depth, struct doc_value *object)
{
    struct doc_value name = {0}, *member;
    int err = read_value(r, m, depth, &name);

    if (err == 0 && name.type != DOC_STRING)
        err = ERR_MALFORMED;
    if (err == 0) {
        member = doc_object_put(object, doc_text(&name));
        doc_fini(member);
        err = read_value(r, m, depth, member);
    }
    doc_fini(&name);
    return err;
}

static int read_value(struct reader *r, struct doc_meter *m, unsigned depth, struct doc_value *ret)
{
    struct head h = read_head(r);
    int err = r->bad ? ERR_MALFORMED : doc_meter_add(m, sizeof(*ret));

    if (err != 0)
        return err;
    if (h.major != ARRAY && h.major != MAP && h.major != TAG)
        return read_scalar(r, m, h, ret);
    if (++depth > DOC_DEPTH_MAX)
        return ERR_MALFORMED;
    if (h.major == TAG)
        return read_typed_array(r, m, h.n, ret);
    ret->type = h.major == ARRAY ? DOC_ARRAY : DOC_OBJECT;
    for (uint64_t i = 0; i < h.n && err == 0; i++)
        err = h.major == ARRAY ? read_value(r, m, depth, doc_array_push(ret)) : read_member(r, m, depth, ret);
    return err;
}

int doc_read_cbor(struct reader *r, struct doc_meter *m, struct doc_value *ret)
{
    int err;

    *ret = (struct doc_value){0};
    err = read_value(r, m, 0, ret);
    if (err != 0)
        doc_fini(ret);
    return err;
}
