#include "server/tiering/object.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc32c.h"

#define INDEX_MAGIC 0x474d5431u

enum { NAME_FIELDS = 7, FIELD_DIGITS = 16, INDEX_OVERHEAD = 16, INDEX_ROW = 32, ABORTED_ROW = 24 };

void object_put_name(struct buf *out, const struct tier_object *o)
{
    const uint64_t fields[NAME_FIELDS] = {
        o->sequence, o->id, o->previous, (uint64_t)o->base, (uint64_t)o->next, (uint64_t)o->max_timestamp,
        o->blocks};

    for (size_t i = 0; i < NAME_FIELDS; i++)
        buf_printf(out, "%s%016" PRIx64, i == 0 ? "" : "-", fields[i]);
}

bool object_parse_name(const char *name, uint64_t bytes, struct tier_object *ret)
{
    uint64_t f[NAME_FIELDS];

    for (size_t i = 0; i < NAME_FIELDS; i++, name += FIELD_DIGITS + 1) {
        if (strspn(name, "0123456789abcdef") != FIELD_DIGITS ||
            name[FIELD_DIGITS] != (i + 1 < NAME_FIELDS ? '-' : '\0'))
            return false;
        f[i] = strtoull(name, NULL, 16);
    }
    *ret = (struct tier_object){.sequence = f[0],
                                .id = f[1],
                                .previous = f[2],
                                .base = (int64_t)f[3],
                                .next = (int64_t)f[4],
                                .max_timestamp = (int64_t)f[5],
                                .end = (int64_t)f[4],
                                .bytes = (uint32_t)bytes,
                                .blocks = (uint8_t)f[6]};
    return ret->base >= 0 && ret->base < ret->next && f[6] != 0 && f[6] <= BLOCKS_MAX &&
           bytes > object_index_bytes(ret) && bytes <= OBJECT_BYTES_MAX;
}

size_t object_index_bytes(const struct tier_object *o)
{
    return INDEX_OVERHEAD + (size_t)o->blocks * INDEX_ROW;
}

void object_put_index(struct buf *out, const struct tier_object *o, const struct tier_block *blocks)
{
    size_t at = out->len;

    buf_put_be32(out, INDEX_MAGIC);
    buf_put_be64(out, o->id);
    for (const struct tier_block *b = blocks; b < blocks + o->blocks; b++) {
        buf_put_be64(out, (uint64_t)b->next);
        buf_put_be64(out, (uint64_t)b->max_timestamp);
        buf_put_be32(out, b->pos);
        buf_put_be32(out, b->batch_bytes);
        buf_put_be32(out, b->bytes);
        buf_put_be32(out, b->crc);
    }
    buf_put_be32(out, crc32c(0, out->data + at, out->len - at));
    CHECK(out->len - at == object_index_bytes(o));
}

bool object_parse_index(struct slice index, const struct tier_object *o, struct tier_block ret[BLOCKS_MAX])
{
    struct reader r = reader_of(index);
    int64_t next = o->base;
    uint64_t pos = 0;

    if (index.len != object_index_bytes(o) || reader_be32(&r) != INDEX_MAGIC || reader_be64(&r) != o->id)
        return false;
    for (struct tier_block *b = ret; b < ret + o->blocks; b++) {
        b->next = (int64_t)reader_be64(&r);
        b->max_timestamp = (int64_t)reader_be64(&r);
        b->pos = reader_be32(&r);
        b->batch_bytes = reader_be32(&r);
        b->bytes = reader_be32(&r);
        b->crc = reader_be32(&r);
        if (b->next <= next || b->pos != pos || b->batch_bytes == 0 || b->batch_bytes > b->bytes)
            return false;
        next = b->next;
        pos += b->bytes;
    }
    return next == o->next && pos + index.len == o->bytes &&
           reader_be32(&r) == crc32c(0, index.data, index.len - 4);
}

void block_put_aborted(const struct stream_txn *t, void *out)
{
    buf_put_be64(out, (uint64_t)t->producer_id);
    buf_put_be64(out, (uint64_t)t->first);
    buf_put_be64(out, (uint64_t)t->marker);
}

void block_select_aborted(struct slice rows, int64_t from, int64_t to, struct buf *out)
{
    for (struct reader r = reader_of(rows); reader_left(&r) >= ABORTED_ROW;) {
        struct stream_txn t = {.producer_id = (int64_t)reader_be64(&r)};

        t.first = (int64_t)reader_be64(&r);
        t.marker = (int64_t)reader_be64(&r);
        if (t.first < to && t.marker >= from)
            buf_put(out, &t, sizeof(t));
    }
}
