/* Compact encodings that store a small collection in one string. Numbers are little endian.
 *
 *     ziplist   bytes u32, last u32, count u16, entry…, 255
 *               entry: previous entry's length (u8, or 254 and u32), header, text or number
 *     listpack  bytes u32, count u16, entry…, 255
 *               entry: header, text or number, entry length (1 to 5 bytes, for reverse traversal)
 *     intset    width u32 (2, 4 or 8), count u32, number…
 *     zipmap    count u8, (field length, field, value length, spare u8, value, spare bytes)…, 255 */
#include "base/check.h"
#include "base/err.h"
#include "rdb/decode.h"

/* A signed number of 1 to 8 bytes. */
static int64_t read_number(struct reader *r, unsigned width)
{
    const uint8_t *p = reader_take(r, width);
    uint64_t v = 0;

    if (p == NULL)
        return 0;
    for (unsigned i = 0; i < width; i++)
        v |= (uint64_t)p[i] << (8 * i);
    v <<= 64 - 8 * width;
    return (int64_t)v >> (64 - 8 * width);
}

static uint32_t read_u32(struct reader *r)
{
    return (uint32_t)read_number(r, 4);
}

/* Sign-extends a two's complement value of `bits` bits. */
static int64_t sign_extend(uint64_t v, unsigned bits)
{
    return (int64_t)(v << (64 - bits)) >> (64 - bits);
}

static int feed_read(struct feed *f, struct reader *r, size_t len)
{
    struct slice text = reader_slice(r, len);

    return r->bad ? ERR_MALFORMED : feed_text(f, text);
}

static int feed_read_number(struct feed *f, struct reader *r, unsigned width)
{
    int64_t n = read_number(r, width);

    return r->bad ? ERR_MALFORMED : feed_number(f, n);
}

/* Calls `entry` until the terminator, which must be the last byte. */
static int each_entry(struct feed *f, struct reader *r, int (*entry)(struct feed *f, struct reader *r))
{
    int err = 0;

    while (err == 0 && reader_left(r) > 0 && *r->p != 0xff)
        err = entry(f, r);
    return err != 0 ? err : reader_left(r) == 1 && !r->bad ? 0 : ERR_MALFORMED;
}

/* ---- ziplist ---- */

static int ziplist_entry(struct feed *f, struct reader *r)
{
    static const uint8_t widths[] = {2, 4, 8, 3}; /* heads 0xc0, 0xd0, 0xe0, 0xf0 */
    uint8_t head;

    if (reader_u8(r) == 254)
        reader_take(r, 4);
    head = reader_u8(r);
    if (head >> 6 == 0)
        return feed_read(f, r, head & 0x3f);
    if (head >> 6 == 1)
        return feed_read(f, r, (size_t)(head & 0x3f) << 8 | reader_u8(r));
    if (head >> 6 == 2)
        return feed_read(f, r, reader_be32(r));
    if (head == 0xfe)
        return feed_read_number(f, r, 1);
    if (head > 0xf0 && head != 0xff)
        return feed_number(f, (head & 15) - 1);
    return (head & 15) != 0 ? ERR_MALFORMED : feed_read_number(f, r, widths[head >> 4 & 3]);
}

int packed_ziplist(struct feed *f, struct slice bytes)
{
    struct reader r = reader_of(bytes);

    if (read_u32(&r) != bytes.len)
        return ERR_MALFORMED;
    reader_take(&r, 6);
    return each_entry(f, &r, ziplist_entry);
}

/* ---- listpack ---- */

/* Size of the backlen field after an entry of n bytes. */
static size_t backlen_size(size_t n)
{
    return n <= 127 ? 1 : n < 16383 ? 2 : n < 2097151 ? 3 : n < 268435455 ? 4 : 5;
}

static struct packed_item text_item(struct reader *r, size_t len)
{
    return (struct packed_item){.text = reader_slice(r, len)};
}

static struct packed_item number_item(int64_t n)
{
    return (struct packed_item){.is_number = true, .number = n};
}

static struct packed_item read_item(struct reader *r)
{
    static const uint8_t widths[] = {2, 3, 4, 8}; /* heads 0xf1 to 0xf4 */
    uint8_t head = reader_u8(r);

    if (head < 0x80)
        return number_item(head);
    if (head < 0xc0)
        return text_item(r, head & 0x3f);
    if (head < 0xe0)
        return number_item(sign_extend((uint64_t)(head & 0x1f) << 8 | reader_u8(r), 13));
    if (head < 0xf0)
        return text_item(r, (size_t)(head & 15) << 8 | reader_u8(r));
    if (head == 0xf0)
        return text_item(r, read_u32(r));
    if (head <= 0xf4)
        return number_item(read_number(r, widths[head - 0xf1]));
    r->bad = 1;
    return number_item(0);
}

int listpack_open(struct slice bytes, struct reader *ret)
{
    *ret = reader_of(bytes);
    if (read_u32(ret) != bytes.len)
        return ERR_MALFORMED;
    reader_take(ret, 2);
    return ret->bad ? ERR_MALFORMED : 0;
}

struct packed_item listpack_next(struct reader *r)
{
    const uint8_t *from = r->p;
    struct packed_item item = read_item(r);

    reader_take(r, backlen_size((size_t)(r->p - from)));
    return item;
}

static int listpack_entry(struct feed *f, struct reader *r)
{
    struct packed_item item = listpack_next(r);

    return r->bad ? ERR_MALFORMED : item.is_number ? feed_number(f, item.number) : feed_text(f, item.text);
}

int packed_listpack(struct feed *f, struct slice bytes)
{
    struct reader r;
    int err = listpack_open(bytes, &r);

    return err != 0 ? err : each_entry(f, &r, listpack_entry);
}

/* Appends the backlen of the entry that starts at `from`: seven bits per byte, with a continuation bit in all
 * bytes but the first. */
static void put_backlen(struct buf *b, size_t from)
{
    size_t len = b->len - from, width = backlen_size(len);

    for (size_t i = width; i-- > 0;)
        buf_put_u8(b, (uint8_t)((len >> (7 * i) & 127) | (i == width - 1 ? 0 : 128)));
}

void listpack_put_number(struct buf *b, int64_t n)
{
    size_t from = b->len, width = n == (int16_t)n ? 2 : n == (int32_t)n ? 4 : 8;

    if (n >= 0 && n < 128) {
        buf_put_u8(b, (uint8_t)n);
    } else if (n >= -4096 && n < 4096) {
        buf_put_be16(b, (uint16_t)((n & 0x1fff) | 0xc000));
    } else {
        buf_put_u8(b, width == 2 ? 0xf1 : width == 4 ? 0xf3 : 0xf4);
        buf_put(b, &n, width);
    }
    put_backlen(b, from);
}

void listpack_put_text(struct buf *b, struct slice s)
{
    size_t from = b->len;
    uint32_t len = (uint32_t)s.len;
    int64_t n;

    if (slice_to_i64(s, &n)) {
        listpack_put_number(b, n);
        return;
    }
    if (s.len < 1 << 6) {
        buf_put_u8(b, (uint8_t)(s.len | 0x80));
    } else if (s.len < 1 << 12) {
        buf_put_be16(b, (uint16_t)(s.len | 0xe000));
    } else {
        buf_put_u8(b, 0xf0);
        buf_put(b, &len, sizeof(len));
    }
    buf_put_slice(b, s);
    put_backlen(b, from);
}

/* ---- intset ---- */

int packed_intset(struct feed *f, struct slice bytes)
{
    struct reader r = reader_of(bytes);
    uint32_t width = read_u32(&r), n = read_u32(&r);
    int err = 0;

    if ((width != 2 && width != 4 && width != 8) || reader_left(&r) != (uint64_t)n * width)
        return ERR_MALFORMED;
    for (; n > 0 && err == 0; n--)
        err = feed_read_number(f, &r, width);
    return err;
}

/* ---- zipmap ---- */

static size_t zipmap_length(struct reader *r)
{
    uint8_t n = reader_u8(r);

    return n < 254 ? n : n == 254 ? read_u32(r) : SIZE_MAX;
}

static int zipmap_entry(struct feed *f, struct reader *r)
{
    int err = feed_read(f, r, zipmap_length(r));
    size_t len, spare;

    if (err != 0)
        return err;
    len = zipmap_length(r);
    spare = reader_u8(r);
    err = feed_read(f, r, len);
    reader_take(r, spare);
    return err;
}

int packed_zipmap(struct feed *f, struct slice bytes)
{
    struct reader r = reader_of(bytes);

    reader_u8(&r);
    return each_entry(f, &r, zipmap_entry);
}
