/* Writes RDB files and values. */
#include "rdb/crc64.h"
#include "rdb/rdb.h"

enum { SELECT = 254, EXPIRES_MS = 252, END = 255 };

static void put_le(struct buf *b, uint64_t v, size_t width)
{
    buf_put(b, &v, width); /* configure rejects big-endian machines */
}

void rdb_put_count(struct buf *b, uint64_t n)
{
    if (n < 1 << 6) {
        buf_put_u8(b, (uint8_t)n);
    } else if (n < 1 << 14) {
        buf_put_be16(b, (uint16_t)(n | 0x4000));
    } else if (n <= UINT32_MAX) {
        buf_put_u8(b, 0x80);
        buf_put_be32(b, (uint32_t)n);
    } else {
        buf_put_u8(b, 0x81);
        buf_put_be64(b, n);
    }
}

void rdb_put_string(struct buf *b, struct slice s)
{
    int64_t n;

    if (s.len <= 11 && slice_to_i64(s, &n) && n == (int32_t)n) {
        unsigned form = n == (int8_t)n ? 0 : n == (int16_t)n ? 1 : 2;

        buf_put_u8(b, (uint8_t)(0xc0 | form));
        put_le(b, (uint64_t)n, (size_t)1 << form);
        return;
    }
    rdb_put_count(b, s.len);
    buf_put_slice(b, s);
}

void rdb_put_score(struct buf *b, double score)
{
    buf_put(b, &score, sizeof(score));
}

void rdb_put_time(struct buf *b, int64_t ms)
{
    put_le(b, (uint64_t)ms, 8);
}

void rdb_put_time_after(struct buf *b, int64_t first_ms, int64_t at_ms)
{
    rdb_put_count(b, at_ms == 0 ? 0 : (uint64_t)(at_ms - first_ms) + 1);
}

void rdb_put_head(struct buf *b)
{
    buf_printf(b, "REDIS%04d", RDB_VERSION_WRITTEN);
}

void rdb_put_database(struct buf *b, uint32_t db)
{
    buf_put_u8(b, SELECT);
    rdb_put_count(b, db);
}

void rdb_put_key(struct buf *b, struct slice key, int64_t expire_at_ms, struct slice value)
{
    if (expire_at_ms != 0) {
        buf_put_u8(b, EXPIRES_MS);
        put_le(b, (uint64_t)expire_at_ms, 8);
    }
    buf_put_u8(b, value.data[0]);
    rdb_put_string(b, key);
    buf_put(b, value.data + 1, value.len - 1);
}

void rdb_put_end(struct buf *b, uint64_t crc)
{
    static const uint8_t end = END;

    buf_put_u8(b, end);
    put_le(b, crc64(crc, &end, 1), 8);
}
