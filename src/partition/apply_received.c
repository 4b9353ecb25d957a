#include "partition/apply_received.h"

#include <string.h>

#include "partition/private.h"
#include "partition/replica_reads.h"

enum { KEPT_BYTES_MAX = 512 << 10 };

/* These are also idempotent, so partition_apply can repeat them after an error. */
static bool is_quick_effect(unsigned kind)
{
    switch (kind) {
    case EFFECT_PARTICIPANTS:
    case EFFECT_NOOP:
    case EFFECT_KEY_EVENT:
    case EFFECT_KV_DEL:
    case EFFECT_KV_DEL_MANY:
    case EFFECT_KV_EXPIRE:
    case EFFECT_KV_STRING_SET:
    case EFFECT_KV_HASH_SET:
    case EFFECT_KV_HASH_DEL:
    case EFFECT_KV_HASH_TIMES:
    case EFFECT_KV_LIST_PUT:
    case EFFECT_KV_SET_ADD:
    case EFFECT_KV_SET_REM:
    case EFFECT_KV_ZSET_ADD:
    case EFFECT_KV_ZSET_REM:
    case EFFECT_KV_STREAM_ADD:
    case EFFECT_KV_STREAM_STATE:
    case EFFECT_KV_STREAM_GROUP:
    case EFFECT_KV_STREAM_CONSUMER:
    case EFFECT_KV_STREAM_PENDING:
    case EFFECT_KV_STREAM_ACK:
        return true;
    default:
        return false;
    }
}

static bool is_quick_batch(const struct batch_header *h, const uint8_t *batch)
{
    struct record_iter it;
    struct record rec;
    int more;

    if (h->base_sequence <= CACHE_STUB || (h->attributes & BATCH_ATTR_CODEC) != 0)
        return false; /* cache mode has its own backlog */
    record_iter_init(&it, h, slice_of(batch + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    while ((more = record_iter_next(&it, &rec)) == 1)
        if (rec.key.len == 0 || !is_quick_effect(rec.key.data[0]))
            return false;
    return more == 0;
}

void partition_keep_received(struct partition *p, struct received_batches *r, struct slice batches)
{
    uint32_t cuts = ALOAD(&p->cuts);

    if (r->cuts != cuts)
        buf_fini(&r->batches);
    r->cuts = cuts;
    if (r->batches.len + batches.len <= KEPT_BYTES_MAX)
        buf_put_slice(&r->batches, batches);
}

static bool header_at(const struct buf *b, size_t at, struct batch_header *ret)
{
    return at < b->len && batch_header_read(b->data + at, b->len - at, ret) == 0 &&
           ret->length <= b->len - at;
}

static void drop_front(struct buf *b, size_t len)
{
    if (len == b->len) {
        buf_fini(b);
    } else if (len != 0) {
        memmove(b->data, b->data + len, b->len - len);
        b->len -= len;
    }
}

static void drop_below(struct buf *b, int64_t offset)
{
    struct batch_header h;
    size_t len = 0;

    while (header_at(b, len, &h) && h.base_offset < offset)
        len += h.length;
    drop_front(b, len);
}

static bool try_apply(struct partition *p, uint32_t cuts, struct slice batches, int64_t from,
                      int64_t end) NO_THREAD_SAFETY_ANALYSIS
{
    struct kv_replay replay = {.kv = p->kv};
    bool applied = false;

    if (!futex_lock_try(&p->lock))
        return false;
    if (!keys_are_reserved(p) && partition_state(p) == PARTITION_OPEN && !partition_writes(p) &&
        ALOADX(&p->applied) == from && ALOAD(&p->cuts) == cuts) {
        partition_begin_apply(p);
        applied = replay_batches(p, &replay, batches, end) == 0;
        if (applied)
            ASTORE(&p->applied, end);
        partition_end_apply(p);
        partition_note_counts(p);
    }
    partition_unlock(p);
    return applied;
}

void partition_apply_received(struct partition *p, struct received_batches *r, int64_t to)
{
    struct buf *b = &r->batches;
    int64_t from = ALOAD(&p->applied), end = from;
    struct batch_header h;
    size_t len = 0;

    drop_below(b, from);
    while (header_at(b, len, &h) && h.base_offset == end && end + h.last_offset_delta < to &&
           is_quick_batch(&h, b->data + len)) {
        end += h.last_offset_delta + 1;
        len += h.length;
    }
    if (len != 0 && try_apply(p, r->cuts, slice_of(b->data, len), from, end)) {
        drop_front(b, len);
        replay_fini(&p->apply); /* its cursor is behind now */
    }
    drop_below(b, to); /* left to partition_apply */
}
