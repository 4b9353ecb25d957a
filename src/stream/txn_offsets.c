/* Stores pending transactional offsets, and applies or drops them when the marker arrives. */
#include "stream/txn_offsets.h"

#define OFFSETS "txn-offsets:"
#define UNSTABLE "txn-unstable:"
#define ENDED "txn-ended:"

/* With producer_id -1, builds the group-wide key. */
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

/* Returns 0 if the field is missing. */
static int64_t number_at(struct kv_ctx *c, struct slice key, struct slice field)
{
    struct slice value;

    return kv_hash_get(c, key, field, &value) == 0 && value.len == 8 ? (int64_t)be64_get(value.data) : 0;
}

enum claim_change {
    CLAIM_ADDED,     /* becomes the latest claim */
    CLAIM_DROPPED,   /* by an abort */
    CLAIM_COMMITTED, /* also invalidates earlier claims */
};

/* Returns whether the producer had a claim to this offset. */
static bool change_claim(struct kv_ctx *c, struct slice group, struct slice field, int64_t producer_id,
                         enum claim_change change)
{
    struct buf b = {0}, claims = {0};
    struct slice key = key_of(&b, UNSTABLE, -1, group), was = SLICE_NONE;
    uint64_t changed;
    bool had = false;

    (void)kv_hash_get(c, key, field, &was);
    for (size_t at = 0; at + 8 <= was.len; at += 8) {
        if ((int64_t)be64_get(was.data + at) != producer_id) {
            buf_put(&claims, was.data + at, 8);
            continue;
        }
        had = true;
        if (change == CLAIM_COMMITTED)
            buf_clear(&claims);
    }
    if (change == CLAIM_ADDED)
        buf_put_be64(&claims, (uint64_t)producer_id);
    if (claims.len != 0)
        (void)kv_hash_set(c, key, (struct slice[]){field, buf_slice(&claims)}, 1, &changed);
    else
        (void)kv_hash_del(c, key, &field, 1, &changed);
    buf_fini(&b);
    buf_fini(&claims);
    return had;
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
    uint64_t added;

    group_offset_encode(o, &value);
    (void)kv_hash_set(c, key_of(&key, OFFSETS, producer_id, group),
                      (struct slice[]){field_of(&field, topic, index), buf_slice(&value)}, 1, &added);
    (void)change_claim(c, group, buf_slice(&field), producer_id, CLAIM_ADDED);
    buf_fini(&key);
    buf_fini(&field);
    buf_fini(&value);
}

bool txn_offsets_unstable(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index)
{
    struct buf key = {0}, field = {0};
    struct slice claims;
    int err = kv_hash_get(c, key_of(&key, UNSTABLE, -1, group), field_of(&field, topic, index), &claims);

    buf_fini(&key);
    buf_fini(&field);
    return err == 0;
}

bool txn_offsets_any(struct kv_ctx *c, struct slice group)
{
    struct buf key = {0};
    bool any = kv_key_type(c, key_of(&key, UNSTABLE, -1, group)) == KV_HASH;

    buf_fini(&key);
    return any;
}

void txn_offsets_invalidate(struct kv_ctx *c, struct slice group, struct slice topic, uint32_t index)
{
    struct buf key = {0}, b = {0};
    struct slice field = field_of(&b, topic, index);
    uint64_t removed;

    (void)kv_hash_del(c, key_of(&key, UNSTABLE, -1, group), &field, 1, &removed);
    buf_fini(&key);
    buf_fini(&b);
}

void txn_offsets_invalidate_all(struct kv_ctx *c, struct slice group)
{
    struct buf key = {0};

    (void)kv_key_del(c, key_of(&key, UNSTABLE, -1, group));
    buf_fini(&key);
}

static void collect_offset(struct slice field, struct slice value, void *all)
{
    buf_put_lslice(all, field);
    buf_put_lslice(all, value);
}

static void commit_offset(struct kv_ctx *c, struct slice group, struct slice field, struct slice value)
{
    struct slice topic = slice_of(field.data + 4, field.len - 4);
    uint32_t index = be32_get(field.data);
    struct group_offset o;

    if (group_offset_decode(value, &o))
        group_offset_put(c, group, topic, index, &o);
}

void txn_offsets_end(struct kv_ctx *c, struct slice group, int64_t producer_id, int64_t decided_ms,
                     bool commit)
{
    struct buf key = {0}, all = {0};
    uint8_t decided[8];
    uint64_t added;

    if (decided_ms <= last_decision(c, group, producer_id))
        return;
    be64_put(decided, (uint64_t)decided_ms);
    (void)kv_hash_set(c, key_of(&key, ENDED, producer_id, group),
                      (struct slice[]){SLICE_LIT("d"), slice_of(decided, sizeof(decided))}, 1, &added);
    (void)kv_hash_each(c, key_of(&key, OFFSETS, producer_id, group), collect_offset, &all);
    (void)kv_key_del(c, buf_slice(&key));
    for (struct reader r = reader_of(buf_slice(&all)); reader_left(&r) != 0;) {
        struct slice field = reader_lslice(&r), value = reader_lslice(&r);

        if (change_claim(c, group, field, producer_id, commit ? CLAIM_COMMITTED : CLAIM_DROPPED) && commit)
            commit_offset(c, group, field, value);
    }
    buf_fini(&key);
    buf_fini(&all);
}

static void collect_ended(struct slice key, enum kv_type type, void *keys)
{
    if (type == KV_HASH && key.len > sizeof(ENDED) && memcmp(key.data, ENDED, sizeof(ENDED) - 1) == 0)
        buf_put_lslice(keys, key);
}

uint64_t txn_offsets_expire(struct kv_ctx *c, uint64_t cursor, int64_t before_ms)
{
    struct buf keys = {0};

    cursor = kv_scan(c, cursor, 200, collect_ended, &keys);
    for (struct reader r = reader_of(buf_slice(&keys)); reader_left(&r) != 0;) {
        struct slice key = reader_lslice(&r);

        if (number_at(c, key, SLICE_LIT("d")) < before_ms)
            (void)kv_key_del(c, key);
    }
    buf_fini(&keys);
    return cursor;
}
