/* See txn_offsets.h. */
#include "stream/txn_offsets.h"

#define OFFSETS "txn-offsets:"
#define UNSTABLE "txn-unstable:"
#define ENDED "txn-ended:"

/* producer_id -1: of the group as a whole. */
static struct slice key_of(struct buf *b, const char *prefix, int64_t producer_id, struct slice group)
{
    buf_clear(b);
    buf_put_str(b, prefix);
    if (producer_id >= 0)
        buf_put_be64(b, (uint64_t)producer_id);
    buf_put_slice(b, group);
    return buf_slice(b);
}

static struct slice field_of(struct buf *b, struct slice topic, uint32_t index)
{
    buf_put_be32(b, index);
    buf_put_slice(b, topic);
    return buf_slice(b);
}

/* A number that is not there is 0. */
static int64_t number_at(struct kv_ctx *c, struct slice key, struct slice field)
{
    struct slice value;

    return kv_hash_get(c, key, field, &value) == 0 && value.len == 8 ? (int64_t)be64_get(value.data) : 0;
}

static void set_number(struct kv_ctx *c, struct slice key, struct slice field, int64_t n)
{
    uint8_t value[8];
    uint64_t changed;

    be64_put(value, (uint64_t)n);
    if (n > 0)
        (void)kv_hash_set(c, key, (struct slice[]){field, slice_of(value, sizeof(value))}, 1, &changed);
    else
        (void)kv_hash_del(c, key, &field, 1, &changed);
}

static void count_unstable(struct kv_ctx *c, struct slice group, struct slice field, int by)
{
    struct buf b = {0};
    struct slice key = key_of(&b, UNSTABLE, -1, group);

    set_number(c, key, field, number_at(c, key, field) + by);
    buf_fini(&b);
}

static int64_t last_decision(struct kv_ctx *c, struct slice group, int64_t producer_id)
{
    struct buf key = {0};
    int64_t ms = number_at(c, key_of(&key, ENDED, producer_id, group), SLICE_LIT("d"));

    buf_fini(&key);
    return ms;
}

bool txn_offsets_vouched(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t voucher)
{
    return last_decision(c, group, producer_id) <= voucher;
}

void txn_offsets_put(struct kv_ctx *c, struct slice group, int64_t producer_id, struct slice topic,
                     uint32_t index, const struct group_offset *o)
{
    struct buf key = {0}, field = {0}, value = {0};
    uint64_t added = 0;

    group_offset_encode(o, &value);
    (void)kv_hash_set(c, key_of(&key, OFFSETS, producer_id, group),
                      (struct slice[]){field_of(&field, topic, index), buf_slice(&value)}, 1, &added);
    if (added != 0)
        count_unstable(c, group, buf_slice(&field), 1);
    buf_fini(&key);
    buf_fini(&field);
    buf_fini(&value);
}

bool txn_offsets_unstable(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index)
{
    struct buf key = {0}, field = {0};
    bool unstable = number_at(c, key_of(&key, UNSTABLE, -1, group), field_of(&field, topic, index)) > 0;

    buf_fini(&key);
    buf_fini(&field);
    return unstable;
}

static void gather_offset(struct slice field, struct slice value, void *all)
{
    buf_put_lslice(all, field);
    buf_put_lslice(all, value);
}

static void commit_offset(struct kv_ctx *c, struct slice group, struct slice field, struct slice value)
{
    struct slice topic = slice_of(field.data + 4, field.len - 4);
    uint32_t index = be32_get(field.data);
    struct group_offset o, has;

    if (group_offset_decode(value, &o) &&
        !(group_offset_get(c, group, topic, index, &has) && has.commit_ms > o.commit_ms))
        group_offset_put(c, group, topic, index, &o);
}

void txn_offsets_end(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t decided_ms,
                     bool commit)
{
    struct buf key = {0}, all = {0};

    if (decided_ms <= last_decision(c, group, producer_id))
        return;
    set_number(c, key_of(&key, ENDED, producer_id, group), SLICE_LIT("d"), decided_ms);
    (void)kv_hash_each(c, key_of(&key, OFFSETS, producer_id, group), gather_offset, &all);
    (void)kv_key_del(c, buf_slice(&key));
    for (struct reader r = reader_of(buf_slice(&all)); reader_left(&r) != 0;) {
        struct slice field = reader_lslice(&r), value = reader_lslice(&r);

        count_unstable(c, group, field, -1);
        if (commit)
            commit_offset(c, group, field, value);
    }
    buf_fini(&key);
    buf_fini(&all);
}

static void gather_ended(struct slice key, enum kv_type type, void *keys)
{
    if (type == KV_HASH && key.len > sizeof(ENDED) && memcmp(key.data, ENDED, sizeof(ENDED) - 1) == 0)
        buf_put_lslice(keys, key);
}

uint64_t txn_offsets_forget(struct kv_ctx *c, uint64_t cursor, int64_t before_ms)
{
    struct buf keys = {0};

    cursor = kv_scan(c, cursor, 200, gather_ended, &keys);
    for (struct reader r = reader_of(buf_slice(&keys)); reader_left(&r) != 0;) {
        struct slice key = reader_lslice(&r);

        if (number_at(c, key, SLICE_LIT("d")) < before_ms)
            (void)kv_key_del(c, key);
    }
    buf_fini(&keys);
    return cursor;
}
