#include "cluster/bucket/object.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/rand.h"
#include "cluster/topology/identity.h"
#include "s3/s3.h"

#define INDEX_MAGIC 0x474d5431u

enum { NAME_FIELDS = 7, FIELD_DIGITS = 16, INDEX_OVERHEAD = 16, INDEX_ROW = 32, ABORTED_ROW = 24 };

uint64_t tier_random_id(void)
{
    uint64_t id;

    rand_secure(&id, sizeof(id));
    return id >> 1 | 1;
}

const char *tier_cluster_directory(const uint8_t cluster_id[16], struct buf *out)
{
    char hex[33];

    identity_hex(cluster_id, hex);
    buf_clear(out);
    buf_printf(out, TOPICS_DIRECTORY "%s/", hex);
    return s3_text(out);
}

static void object_put_name(struct buf *out, const struct tier_object *o)
{
    const uint64_t fields[NAME_FIELDS] = {
        o->sequence, o->id, o->previous, (uint64_t)o->base, (uint64_t)o->next, (uint64_t)o->max_timestamp,
        o->blocks};

    for (size_t i = 0; i < NAME_FIELDS; i++)
        buf_printf(out, "%s%016" PRIx64, i == 0 ? "" : "-", fields[i]);
}

const char *object_key(const struct tier_place *p, unsigned owner, const struct tier_object *o,
                       struct buf *out)
{
    struct slice name = p->state->name[0] != '\0' ? slice_str(p->state->name) : p->topic;

    CHECK(owner < p->state->owner_count);
    (void)tier_cluster_directory(p->state->owners[owner], out);
    buf_put(out, name.data, MIN_OF(name.len, (size_t)TIER_NAME_MAX));
    buf_printf(out, "-%u-%016" PRIx64 "/", p->index, p->state->generation);
    if (o != NULL)
        object_put_name(out, o);
    return s3_text(out);
}

uint64_t tier_directory_generation(const char *name)
{
    size_t len = strlen(name);
    const char *digits = name + len - MIN_OF(len, (size_t)FIELD_DIGITS + 1);

    if (strspn(digits, "0123456789abcdef") != FIELD_DIGITS || digits[0] >= '8' || name[len - 1] != '/')
        return 0;
    return strtoull(digits, NULL, 16);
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
    return f[6] <= BLOCKS_MAX && bytes <= OBJECT_BYTES_MAX && object_is_plausible(ret);
}

bool object_is_plausible(const struct tier_object *o)
{
    return o->id != 0 && o->id <= INT64_MAX && o->base >= 0 && o->base < o->next && o->blocks != 0 &&
           o->blocks <= BLOCKS_MAX && o->bytes > object_index_bytes(o) && o->bytes <= OBJECT_BYTES_MAX;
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

bool object_is_intact(struct slice data, const struct tier_object *o, struct tier_block ret[BLOCKS_MAX])
{
    size_t index_bytes = object_index_bytes(o);

    if (data.len != o->bytes || (o->crc != 0 && crc32c(0, data.data, data.len) != o->crc) ||
        !object_parse_index(slice_of(data.data + data.len - index_bytes, index_bytes), o, ret))
        return false;
    for (const struct tier_block *b = ret; o->crc == 0 && b < ret + o->blocks; b++)
        if (crc32c(0, data.data + b->pos, b->bytes) != b->crc)
            return false;
    return true;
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
