#include "encoding_builders.h"

#include <stdint.h>

static void put_le(struct buf *b, uint64_t v, size_t width)
{
    buf_put(b, &v, width);
}

static void set_u32(struct buf *b, size_t at, size_t v)
{
    uint32_t n = (uint32_t)v;

    memcpy(b->data + at, &n, 4);
}

static void put_whole(struct buf *b, struct buf *bytes)
{
    rdb_put_count(b, bytes->len);
    buf_put_slice(b, buf_slice(bytes));
    buf_fini(bytes);
}

/* ---- ziplist ---- */

static void ziplist_number(struct buf *b, int64_t n)
{
    if (n >= 0 && n <= 12) {
        buf_put_u8(b, (uint8_t)(0xf1 + n));
    } else if (n == (int8_t)n) {
        buf_put_u8(b, 0xfe);
        put_le(b, (uint64_t)n, 1);
    } else if (n == (int16_t)n) {
        buf_put_u8(b, 0xc0);
        put_le(b, (uint64_t)n, 2);
    } else if (n >= -(1 << 23) && n < 1 << 23) {
        buf_put_u8(b, 0xf0);
        put_le(b, (uint64_t)n, 3);
    } else {
        buf_put_u8(b, n == (int32_t)n ? 0xd0 : 0xe0);
        put_le(b, (uint64_t)n, n == (int32_t)n ? 4 : 8);
    }
}

static void ziplist_text(struct buf *b, struct slice s)
{
    if (s.len < 1 << 6) {
        buf_put_u8(b, (uint8_t)s.len);
    } else if (s.len < 1 << 14) {
        buf_put_be16(b, (uint16_t)(s.len | 0x4000));
    } else {
        buf_put_u8(b, 0x80);
        buf_put_be32(b, (uint32_t)s.len);
    }
    buf_put_slice(b, s);
}

void make_ziplist(struct buf *b, const char *const *words)
{
    struct buf z = {0};
    size_t before = 0, at = 0;
    uint16_t n = 0;
    int64_t v;

    put_le(&z, 0, 8);
    put_le(&z, 0, 2);
    for (; words[n] != NULL; n++) {
        at = z.len;
        buf_put_u8(&z, before < 254 ? (uint8_t)before : 254);
        if (before >= 254)
            put_le(&z, before, 4);
        if (slice_to_i64(slice_str(words[n]), &v))
            ziplist_number(&z, v);
        else
            ziplist_text(&z, slice_str(words[n]));
        before = z.len - at;
    }
    buf_put_u8(&z, 255);
    set_u32(&z, 0, z.len);
    set_u32(&z, 4, at);
    memcpy(z.data + 8, &n, 2);
    put_whole(b, &z);
}

/* ---- listpack ---- */

static void listpack_number(struct buf *b, int64_t n)
{
    static const uint8_t heads[] = {0, 0, 0xf1, 0xf2, 0xf3, 0, 0, 0, 0xf4};
    size_t width = n == (int16_t)n ? 2 : n >= -(1 << 23) && n < 1 << 23 ? 3 : n == (int32_t)n ? 4 : 8;

    if (n >= 0 && n < 128) {
        buf_put_u8(b, (uint8_t)n);
    } else if (n >= -4096 && n < 4096) {
        buf_put_be16(b, (uint16_t)((n & 0x1fff) | 0xc000));
    } else {
        buf_put_u8(b, heads[width]);
        put_le(b, (uint64_t)n, width);
    }
}

static void listpack_text(struct buf *b, struct slice s)
{
    if (s.len < 1 << 6) {
        buf_put_u8(b, (uint8_t)(s.len | 0x80));
    } else if (s.len < 1 << 12) {
        buf_put_be16(b, (uint16_t)(s.len | 0xe000));
    } else {
        buf_put_u8(b, 0xf0);
        put_le(b, s.len, 4);
    }
    buf_put_slice(b, s);
}

/* Read from its end: the last seven bits stand last, and a high bit says that more stand in front. */
static void listpack_back(struct buf *b, size_t n)
{
    int groups = n <= 127 ? 1 : n < 16383 ? 2 : n < 2097151 ? 3 : 4;

    for (int i = groups - 1; i >= 0; i--)
        buf_put_u8(b, (uint8_t)((n >> (7 * i) & 127) | (i == groups - 1 ? 0 : 128)));
}

void make_listpack(struct buf *b, const char *const *words)
{
    struct buf l = {0};
    uint16_t n = 0;
    int64_t v;

    put_le(&l, 0, 6);
    for (; words[n] != NULL; n++) {
        size_t at = l.len;

        if (slice_to_i64(slice_str(words[n]), &v))
            listpack_number(&l, v);
        else
            listpack_text(&l, slice_str(words[n]));
        listpack_back(&l, l.len - at);
    }
    buf_put_u8(&l, 255);
    set_u32(&l, 0, l.len);
    memcpy(l.data + 4, &n, 2);
    put_whole(b, &l);
}

/* ---- intset, zipmap, LZF ---- */

void make_intset(struct buf *b, const char *const *words)
{
    struct buf s = {0};
    size_t width = 2;
    uint32_t n = 0;
    int64_t v;

    for (; words[n] != NULL; n++)
        if (slice_to_i64(slice_str(words[n]), &v) && v != (int16_t)v)
            width = v == (int32_t)v && width < 8 ? 4 : 8;
    put_le(&s, width, 4);
    put_le(&s, n, 4);
    for (n = 0; words[n] != NULL; n++)
        if (slice_to_i64(slice_str(words[n]), &v))
            put_le(&s, (uint64_t)v, width);
    put_whole(b, &s);
}

static void zipmap_length(struct buf *b, size_t n)
{
    buf_put_u8(b, n < 254 ? (uint8_t)n : 254);
    if (n >= 254)
        put_le(b, n, 4);
}

void make_zipmap(struct buf *b, const char *const *words)
{
    struct buf z = {0};
    uint8_t n = 0;

    buf_put_u8(&z, 0);
    for (; words[n] != NULL; n++) {
        zipmap_length(&z, strlen(words[n]));
        if (n % 2 == 1)
            buf_put_u8(&z, 3); /* spare bytes behind the value */
        buf_put_str(&z, words[n]);
        if (n % 2 == 1)
            buf_put_str(&z, "...");
    }
    buf_put_u8(&z, 255);
    z.data[0] = n / 2;
    put_whole(b, &z);
}

void make_compressed(struct buf *b, struct slice text)
{
    struct buf z = {0};

    for (size_t i = 0; i < text.len;) {
        size_t same = 1;

        while (i + same < text.len && same < 264 && text.data[i + same] == text.data[i])
            same++;
        buf_put_u8(&z, 0);
        buf_put_u8(&z, text.data[i++]);
        if (--same < 3)
            continue;
        if (same < 9) {
            buf_put_u8(&z, (uint8_t)((same - 2) << 5));
        } else {
            buf_put_u8(&z, 7 << 5);
            buf_put_u8(&z, (uint8_t)(same - 9));
        }
        buf_put_u8(&z, 0); /* one back */
        i += same;
    }
    buf_put_u8(b, 0xc3);
    rdb_put_count(b, z.len);
    rdb_put_count(b, text.len);
    buf_put_slice(b, buf_slice(&z));
    buf_fini(&z);
}
