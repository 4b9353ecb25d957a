/* Decodes and skips RDB values by type byte, and frames DUMP payloads. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "rdb/crc64.h"
#include "rdb/decode.h"
#include "rdb/lzf.h"

/* ---- types ---- */

enum layout {
    NONE,
    STRINGS,       /* count N, then N strings (2N for a hash) */
    ONE_STRING,    /* a string */
    TEXT_SCORES,   /* count N, then N members with text scores */
    BINARY_SCORES, /* the same with scores of 8 bytes */
    PACKED,        /* a string that packed_encodings.c reads */
    NODES,         /* count N, then N ziplists */
    TAGGED_NODES,  /* the same with a tag each: 1 string, 2 listpack */
    STREAM,
    MODULE,
    ARRAY,
    FIELD_TIMES,        /* a hash whose fields have times to live */
    FIELD_TIMES_PACKED, /* the same as a listpack */
    FIELD_TIMES_VALKEY, /* Valkey's: count N, then N x field, value, time */
};

enum { VALKEY_TIMED_HASH = 22 };

/* By type byte: RDB_TYPE_* in Redis' rdb.h. */
static const struct form {
    enum rdb_kind kind;
    enum layout layout;
    int (*packed)(struct feed *f, struct slice bytes);
} encodings[] = {
    [0] = {RDB_STRING, ONE_STRING, NULL},
    [1] = {RDB_LIST, STRINGS, NULL},
    [2] = {RDB_SET, STRINGS, NULL},
    [3] = {RDB_ZSET, TEXT_SCORES, NULL},
    [4] = {RDB_HASH, STRINGS, NULL},
    [5] = {RDB_ZSET, BINARY_SCORES, NULL},
    [7] = {RDB_MODULE, MODULE, NULL},
    [9] = {RDB_HASH, PACKED, packed_zipmap},
    [10] = {RDB_LIST, PACKED, packed_ziplist},
    [11] = {RDB_SET, PACKED, packed_intset},
    [12] = {RDB_ZSET, PACKED, packed_ziplist},
    [13] = {RDB_HASH, PACKED, packed_ziplist},
    [14] = {RDB_LIST, NODES, packed_ziplist},
    [15] = {RDB_STREAM, STREAM, NULL},
    [16] = {RDB_HASH, PACKED, packed_listpack},
    [17] = {RDB_ZSET, PACKED, packed_listpack},
    [18] = {RDB_LIST, TAGGED_NODES, packed_listpack},
    [19] = {RDB_STREAM, STREAM, NULL},
    [20] = {RDB_SET, PACKED, packed_listpack},
    [21] = {RDB_STREAM, STREAM, NULL},
    [VALKEY_TIMED_HASH] = {RDB_HASH, FIELD_TIMES_VALKEY, NULL},
    [24] = {RDB_HASH, FIELD_TIMES, NULL},
    [25] = {RDB_HASH, FIELD_TIMES_PACKED, NULL},
    [26] = {RDB_STREAM, STREAM, NULL},
    [27] = {RDB_STREAM, STREAM, NULL},
    [28] = {RDB_ARRAY, ARRAY, NULL},
};

static const struct form *encoding_of(uint8_t type)
{
    return type < ARRAY_LEN(encodings) && encodings[type].layout != NONE ? &encodings[type] : NULL;
}

bool rdb_type_is_foreign(uint8_t type, int version)
{
    if (version == RDB_VERSION_VALKEY)
        return type > VALKEY_TIMED_HASH && encoding_of(type) != NULL;
    return type == VALKEY_TIMED_HASH;
}

int rdb_kind_of(uint8_t type, enum rdb_kind *ret)
{
    const struct form *form = encoding_of(type);

    if (form == NULL)
        return ERR_UNSUPPORTED;
    *ret = form->kind;
    return 0;
}

bool rdb_has_field_times(uint8_t type)
{
    const struct form *form = encoding_of(type);

    return form != NULL && (form->layout == FIELD_TIMES || form->layout == FIELD_TIMES_PACKED ||
                            form->layout == FIELD_TIMES_VALKEY);
}

const char *rdb_kind_name(enum rdb_kind k)
{
    static const char *const names[RDB_KINDS] = {"string", "list",   "set",    "zset",
                                                 "hash",   "stream", "module", "array"};

    return names[k];
}

/* ---- lengths and strings ---- */

enum { AS_NUMBER = 2 /* and below: of 1, 2 or 4 bytes */, COMPRESSED = 3, PLAIN = -1 };

/* The first byte's two high bits select: 0 a 6-bit length, 1 a 14-bit length, 2 a following 32- or 64-bit
 * length, 3 a special string encoding given by the other bits. */
static uint64_t read_length(struct reader *r, int *ret_form)
{
    uint8_t head = reader_u8(r);

    *ret_form = PLAIN;
    switch (head >> 6) {
    case 0:
        return head;
    case 1:
        return (uint64_t)(head & 0x3f) << 8 | reader_u8(r);
    case 2:
        if (head == 0x80)
            return reader_be32(r);
        if (head == 0x81)
            return reader_be64(r);
        break;
    default:
        *ret_form = head & 0x3f;
        if (*ret_form <= COMPRESSED)
            return 0;
    }
    r->bad = 1;
    r->p = r->end;
    return 0;
}

uint64_t rdb_read_length(struct reader *r)
{
    int form;
    uint64_t n = read_length(r, &form);

    if (form != PLAIN)
        r->bad = 1;
    return r->bad ? 0 : n;
}

/* Each item takes at least one byte, so a count above the remaining bytes is invalid. */
uint64_t rdb_read_count(struct reader *r)
{
    uint64_t n = rdb_read_length(r);

    if (n <= reader_left(r))
        return n;
    r->bad = 1;
    return 0;
}

static unsigned strings_of(const struct form *form)
{
    return form->kind == RDB_HASH ? 2 : 1;
}

/* Reads a string without decoding it. *ret_len is its decoded length. */
static struct slice read_raw(struct reader *r, int *ret_form, uint64_t *ret_len)
{
    uint64_t n = read_length(r, ret_form);

    if (*ret_form == COMPRESSED) {
        n = rdb_read_length(r);
        *ret_len = rdb_read_length(r);
        if (*ret_len / LZF_GROWTH_MAX > n)
            r->bad = 1;
    } else if (*ret_form != PLAIN) {
        n = (uint64_t)1 << *ret_form;
        *ret_len = 11; /* at most */
    } else {
        *ret_len = n;
    }
    return n > reader_left(r) ? reader_slice(r, SIZE_MAX) : reader_slice(r, (size_t)n);
}

static int32_t number_of(struct slice raw)
{
    uint32_t v = 0;

    for (size_t i = 0; i < raw.len; i++)
        v |= (uint32_t)raw.data[i] << (8 * i);
    return raw.len == 1 ? (int8_t)v : raw.len == 2 ? (int16_t)v : (int32_t)v;
}

int rdb_read_string(struct reader *r, struct buf *room, uint8_t digits[24], struct slice *ret)
{
    int form;
    uint64_t len;
    struct slice raw = read_raw(r, &form, &len);

    if (r->bad)
        return ERR_MALFORMED;
    *ret = raw;
    if (form == PLAIN)
        return 0;
    if (form <= AS_NUMBER) {
        *ret = slice_of(digits, (size_t)snprintf((char *)digits, 24, "%d", number_of(raw)));
        return 0;
    }
    buf_clear(room);
    if (lzf_expand(raw, (size_t)len, room) != 0)
        return ERR_MALFORMED;
    *ret = buf_slice(room);
    return 0;
}

/* ---- elements ---- */

#define TIME_MAX (INT64_C(1) << 48)

static int emit_element(struct feed *f)
{
    f->half = f->whole = false;
    f->elements++;
    return f->fn(&f->e, f->arg);
}

static int feed_score(struct feed *f, double score)
{
    if (isnan(score))
        return ERR_MALFORMED;
    f->e.score = score;
    return emit_element(f);
}

int feed_text(struct feed *f, struct slice text)
{
    double score;

    if (f->whole)
        return ERR_MALFORMED;
    if (!f->half) {
        f->e.name = text;
        f->half = f->kind == RDB_HASH || f->kind == RDB_ZSET;
        return f->half ? 0 : emit_element(f);
    }
    if (f->kind == RDB_ZSET)
        return slice_to_double(text, &score) ? feed_score(f, score) : ERR_MALFORMED;
    f->e.value = text;
    f->whole = f->timed;
    return f->whole ? 0 : emit_element(f);
}

int feed_number(struct feed *f, int64_t n)
{
    char *digits = (char *)f->digits[f->half];

    if (f->whole) {
        f->e.expire_at_ms = n;
        return n < 0 || n > TIME_MAX ? ERR_MALFORMED : emit_element(f);
    }
    if (f->half && f->kind == RDB_ZSET)
        return feed_score(f, (double)n);
    return feed_text(f,
                     slice_of(digits, (size_t)snprintf(digits, sizeof(f->digits[0]), "%lld", (long long)n)));
}

/* ---- reading ---- */

/* A u8 length and digits. Lengths above 252 mean NaN, +inf and -inf. */
static int read_text_score(struct reader *r, double *ret)
{
    uint8_t n = reader_u8(r);
    struct slice text;

    if (n >= 253) {
        *ret = n == 253 ? (double)NAN : n == 254 ? (double)INFINITY : -(double)INFINITY;
        return 0;
    }
    text = reader_slice(r, n);
    return !r->bad && slice_to_double(text, ret) ? 0 : ERR_MALFORMED;
}

static int read_binary_score(struct reader *r, double *ret)
{
    const uint8_t *p = reader_take(r, 8);

    if (p == NULL)
        return ERR_MALFORMED;
    memcpy(ret, p, 8);
    return 0;
}

struct scratch {
    struct buf of[2]; /* for strings that were compressed */
};

static int read_strings(struct feed *f, struct reader *r, struct scratch *scratch, uint64_t n)
{
    struct slice text;
    int err = 0;

    for (; n > 0 && err == 0; n--) {
        err = rdb_read_string(r, &scratch->of[f->half], f->digits[f->half], &text);
        if (err == 0)
            err = feed_text(f, text);
    }
    return err;
}

static int read_scored(struct feed *f, struct reader *r, struct scratch *scratch, bool binary)
{
    double score;
    int err = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        err = read_strings(f, r, scratch, 1);
        if (err == 0)
            err = binary ? read_binary_score(r, &score) : read_text_score(r, &score);
        if (err == 0)
            err = feed_score(f, score);
    }
    return err;
}

/* Reads one packed string. List elements never span two, so the scratch buffer can be reused. */
static int read_packed(struct feed *f, struct reader *r, struct scratch *scratch,
                       int (*packed)(struct feed *f, struct slice bytes))
{
    uint8_t digits[24];
    struct slice bytes;
    int err = rdb_read_string(r, &scratch->of[0], digits, &bytes);

    return err != 0 ? err : packed(f, bytes);
}

static int read_field_times(struct feed *f, struct reader *r, struct scratch *scratch)
{
    const uint8_t *p = reader_take(r, 8);
    uint64_t first = 0;
    int err = 0;

    if (p != NULL)
        memcpy(&first, p, sizeof(first));
    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        uint64_t after = rdb_read_length(r); /* time since `first`, plus one; 0: never */

        if (after != 0 && (first > TIME_MAX || after > TIME_MAX))
            return ERR_MALFORMED;
        f->e.expire_at_ms = after == 0 ? 0 : (int64_t)(first + after - 1);
        err = read_strings(f, r, scratch, 2);
    }
    return err;
}

static int read_valkey_times(struct feed *f, struct reader *r, struct scratch *scratch)
{
    int err = 0;

    f->timed = true;
    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        const uint8_t *p;
        int64_t at; /* -1: never */

        err = read_strings(f, r, scratch, 2);
        p = reader_take(r, sizeof(at));
        if (err != 0 || p == NULL)
            return err;
        memcpy(&at, p, sizeof(at));
        err = feed_number(f, at == -1 ? 0 : at == 0 ? 1 : MIN_OF(at, TIME_MAX - 1));
    }
    return err;
}

static int read_nodes(struct feed *f, struct reader *r, struct scratch *scratch, const struct form *form)
{
    int err = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && err == 0; n--) {
        uint64_t tag = form->layout == TAGGED_NODES ? rdb_read_length(r) : 2;

        if (tag == 1)
            err = read_strings(f, r, scratch, 1);
        else
            err = tag == 2 ? read_packed(f, r, scratch, form->packed) : ERR_MALFORMED;
    }
    return err;
}

int rdb_value_each(struct reader *r, uint8_t type, rdb_element_fn *fn, void *arg)
{
    const struct form *form = encoding_of(type);
    struct feed f = {.fn = fn, .arg = arg};
    struct scratch scratch = {0};
    int err = ERR_UNSUPPORTED;

    if (form == NULL)
        return ERR_UNSUPPORTED;
    f.kind = form->kind;
    switch (form->layout) {
    case ONE_STRING:
        err = read_strings(&f, r, &scratch, 1);
        break;
    case STRINGS:
        err = read_strings(&f, r, &scratch, rdb_read_count(r) * strings_of(form));
        break;
    case TEXT_SCORES:
    case BINARY_SCORES:
        err = read_scored(&f, r, &scratch, form->layout == BINARY_SCORES);
        break;
    case PACKED:
        err = read_packed(&f, r, &scratch, form->packed);
        break;
    case NODES:
    case TAGGED_NODES:
        err = read_nodes(&f, r, &scratch, form);
        break;
    case NONE:
    case STREAM: /* stream.h */
    case MODULE:
    case ARRAY:
        break;
    case FIELD_TIMES_VALKEY:
        err = read_valkey_times(&f, r, &scratch);
        break;
    case FIELD_TIMES:
        err = read_field_times(&f, r, &scratch);
        break;
    case FIELD_TIMES_PACKED:
        f.timed = true;
        reader_take(r, 8);
        err = read_packed(&f, r, &scratch, packed_listpack);
        break;
    }
    buf_fini(&scratch.of[0]);
    buf_fini(&scratch.of[1]);
    return err != 0 ? err : r->bad || f.half || f.whole || f.elements == 0 ? ERR_MALFORMED : 0;
}

/* ---- skipping ---- */

static uint64_t skip_strings(struct reader *r, uint64_t n)
{
    uint64_t bytes = 0, len;
    int form;

    for (; n > 0 && !r->bad; n--) {
        read_raw(r, &form, &len);
        bytes += len;
    }
    return bytes;
}

static void skip_lengths(struct reader *r, unsigned n)
{
    for (; n > 0; n--)
        rdb_read_length(r);
}

/* Layout: two settings, the producers (each with its idempotent ids and their entry ids), two counters. */
void rdb_skip_producers(struct reader *r)
{
    skip_lengths(r, 2);
    for (uint64_t producers = rdb_read_count(r); producers > 0 && !r->bad; producers--) {
        skip_strings(r, 1);
        for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
            skip_strings(r, 1);
            skip_lengths(r, 2);
        }
    }
    skip_lengths(r, 2);
}

/* stream.h has the layout. */
static uint64_t skip_stream(struct reader *r, uint8_t type)
{
    enum { ID = 16, TIME = 8 };
    uint64_t bytes = skip_strings(r, 2 * rdb_read_count(r));

    skip_lengths(r, type == 15 ? 3 : 8);
    for (uint64_t groups = rdb_read_count(r); groups > 0 && !r->bad; groups--) {
        bytes += skip_strings(r, 1);
        skip_lengths(r, type == 15 ? 2 : 3);
        for (uint64_t pending = rdb_read_count(r); pending > 0 && !r->bad; pending--) {
            reader_take(r, ID + TIME);
            skip_lengths(r, 1);
        }
        for (uint64_t consumers = rdb_read_count(r); consumers > 0 && !r->bad; consumers--) {
            bytes += skip_strings(r, 1);
            reader_take(r, type >= 21 ? 2 * TIME : TIME);
            for (uint64_t pending = rdb_read_count(r); pending > 0 && !r->bad; pending--)
                reader_take(r, ID);
        }
        if (type >= 27)
            reader_take(r, ID * rdb_read_count(r));
    }
    if (type >= 26)
        rdb_skip_producers(r);
    return bytes;
}

/* Layout: tagged fields, terminated by tag 0. */
static uint64_t skip_module(struct reader *r)
{
    uint64_t bytes = 0;

    for (uint64_t tag = rdb_read_length(r); tag != 0 && !r->bad; tag = rdb_read_length(r)) {
        if (tag <= 2)
            rdb_read_length(r);
        else if (tag <= 4)
            reader_take(r, tag == 3 ? 4 : 8);
        else if (tag == 5)
            bytes += skip_strings(r, 1);
        else
            r->bad = 1;
    }
    return bytes;
}

/* Layout: a count, then for each item a 4-byte class and module fields. */
void rdb_skip_key_meta(struct reader *r)
{
    for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
        reader_take(r, 4);
        skip_module(r);
    }
}

/* Layout: count N, a flag and the optional last insert index, then N x index, tag, element. Tags 1 and 2
 * precede an 8-byte number; 0 and 3 precede a string. */
static uint64_t skip_array(struct reader *r)
{
    uint64_t bytes = 0, n = rdb_read_count(r);

    if (rdb_read_length(r) != 0)
        rdb_read_length(r);
    for (; n > 0 && !r->bad; n--) {
        uint64_t tag;

        rdb_read_length(r);
        tag = rdb_read_length(r);
        if (tag == 1 || tag == 2)
            reader_take(r, 8);
        else if (tag <= 3)
            bytes += skip_strings(r, 1);
        else
            r->bad = 1;
    }
    return bytes;
}

static uint64_t skip_valkey_times(struct reader *r)
{
    uint64_t bytes = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
        bytes += skip_strings(r, 2);
        reader_take(r, 8);
    }
    return bytes;
}

static uint64_t skip_field_times(struct reader *r)
{
    uint64_t bytes = 0;

    reader_take(r, 8); /* the earliest expiry time */
    for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
        rdb_read_length(r);
        bytes += skip_strings(r, 2);
    }
    return bytes;
}

static uint64_t skip_scored(struct reader *r, bool binary)
{
    uint64_t bytes = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
        uint8_t len;

        bytes += skip_strings(r, 1) + 8;
        len = binary ? 8 : reader_u8(r);
        reader_take(r, len >= 253 ? 0 : len);
    }
    return bytes;
}

static uint64_t skip_nodes(struct reader *r, bool tagged)
{
    uint64_t bytes = 0;

    for (uint64_t n = rdb_read_count(r); n > 0 && !r->bad; n--) {
        if (tagged)
            rdb_read_length(r);
        bytes += skip_strings(r, 1);
    }
    return bytes;
}

int rdb_value_skip(struct reader *r, uint8_t type, uint64_t *ret_bytes)
{
    const struct form *form = encoding_of(type);

    *ret_bytes = 0;
    if (form == NULL)
        return ERR_UNSUPPORTED;
    switch (form->layout) {
    case NONE:
        break;
    case STRINGS:
        *ret_bytes = skip_strings(r, rdb_read_count(r) * strings_of(form));
        break;
    case FIELD_TIMES_PACKED:
        reader_take(r, 8);
        *ret_bytes = skip_strings(r, 1);
        break;
    case ONE_STRING:
    case PACKED:
        *ret_bytes = skip_strings(r, 1);
        break;
    case TEXT_SCORES:
    case BINARY_SCORES:
        *ret_bytes = skip_scored(r, form->layout == BINARY_SCORES);
        break;
    case NODES:
    case TAGGED_NODES:
        *ret_bytes = skip_nodes(r, form->layout == TAGGED_NODES);
        break;
    case STREAM:
        *ret_bytes = skip_stream(r, type);
        break;
    case MODULE:
        rdb_read_length(r); /* its id */
        *ret_bytes = skip_module(r);
        break;
    case ARRAY:
        *ret_bytes = skip_array(r);
        break;
    case FIELD_TIMES_VALKEY:
        *ret_bytes = skip_valkey_times(r);
        break;
    case FIELD_TIMES:
        *ret_bytes = skip_field_times(r);
        break;
    }
    return r->bad ? ERR_MALFORMED : 0;
}

/* ---- payloads ---- */

enum { FOOTER = 10 };

int rdb_payload_open(struct slice payload, uint8_t *ret_type, struct reader *ret)
{
    const uint8_t *end = payload.data + payload.len;
    uint64_t sum;
    int version;

    if (payload.len <= FOOTER)
        return ERR_MALFORMED;
    version = end[-10] | end[-9] << 8;
    if (version > RDB_VERSION_MAX && version != RDB_VERSION_VALKEY)
        return ERR_MALFORMED;
    memcpy(&sum, end - 8, 8);
    if (crc64(0, payload.data, payload.len - 8) != sum)
        return ERR_MALFORMED;
    *ret = reader_of(slice_of(payload.data, payload.len - FOOTER));
    *ret_type = reader_u8(ret);
    if (*ret_type == RDB_KEY_META && version != RDB_VERSION_VALKEY) {
        rdb_skip_key_meta(ret);
        *ret_type = reader_u8(ret);
    }
    return ret->bad || rdb_type_is_foreign(*ret_type, version) ? ERR_MALFORMED : 0;
}

void rdb_payload_end(struct buf *b, size_t from)
{
    uint8_t type = b->len > from ? b->data[from] : RDB_PUT_STRING; /* an empty function dump has no type */
    uint64_t sum;

    buf_put_u8(b, type == VALKEY_TIMED_HASH   ? RDB_VERSION_VALKEY
                  : rdb_has_field_times(type) ? RDB_VERSION_TIMED
                                              : RDB_VERSION_WRITTEN);
    buf_put_u8(b, 0);
    sum = crc64(0, b->data + from, b->len - from);
    buf_put(b, &sum, 8);
}
