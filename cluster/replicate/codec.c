#include "cluster/replicate/codec.h"

#include "base/err.h"
#include "cluster/bus/shards.h"

#define OFFSET_MAX (INT64_MAX / 2)
#define WITH_SENDERS 0x80u
#define WITH_FSYNC_TO 0x40u
#define AWAITS_APPLIED 0x20u
#define PROGRESS_ONLY 0x80u
#define WITH_UNAPPLIED 0x40u
#define HAS_READERS 0x20u

static int64_t offset_get(struct reader *r)
{
    uint64_t v = reader_uvarint(r);

    if (v > OFFSET_MAX)
        r->bad = 1;
    return r->bad ? 0 : (int64_t)v;
}

static int32_t epoch_get(struct reader *r)
{
    int64_t v = reader_varint(r);

    if (v < -1 || v > INT32_MAX)
        r->bad = 1;
    return r->bad ? -1 : (int32_t)v;
}

static uint32_t u32_get(struct reader *r)
{
    uint64_t v = reader_uvarint(r);

    if (v > UINT32_MAX)
        r->bad = 1;
    return r->bad ? 0 : (uint32_t)v;
}

static int verdict_of(const struct reader *r)
{
    return r->bad ? ERR_MALFORMED : 0;
}

static void identity_put(struct buf *b, const struct log_key *k)
{
    buf_put_u8(b, k->kind);
    buf_put_uvarint(b, k->id);
    buf_put_uvarint(b, k->index);
}

static void identity_get_after_kind(struct reader *r, unsigned kind, struct log_key *ret)
{
    ret->kind = (uint8_t)kind;
    ret->id = reader_uvarint(r);
    ret->index = u32_get(r);
    if (ret->kind > LOG_TOPIC)
        r->bad = 1;
}

static void identity_get(struct reader *r, struct log_key *ret)
{
    identity_get_after_kind(r, reader_u8(r), ret);
}

void log_key_put(struct buf *b, const struct log_key *k)
{
    buf_put_uvarint(b, k->partition);
    identity_put(b, k);
}

int log_key_get(struct reader *r, struct log_key *ret)
{
    ret->partition = u32_get(r);
    identity_get(r, ret);
    return verdict_of(r);
}

enum { ANSWER_UNKNOWN_SESSION = 1, ANSWER_SHARDS = 2 };

static void shard_put(struct buf *b, struct fetch_shard s)
{
    buf_put_u8(b, (uint8_t)s.index);
    buf_put_u8(b, (uint8_t)s.count);
}

static unsigned shard_count_get(struct reader *r)
{
    unsigned count = reader_u8(r);

    if (count == 0 || count > BUS_SHARDS_MAX)
        r->bad = 1;
    return count;
}

static void shard_get(struct reader *r, struct fetch_shard *ret)
{
    ret->index = reader_u8(r);
    ret->count = shard_count_get(r);
    if (ret->index >= ret->count)
        r->bad = 1;
}

void fetch_request_put(struct buf *b, const struct fetch_request *q)
{
    bool sharded = q->follower.count > 1 || q->leader.count > 1;

    buf_put_u8(b, (sharded ? FETCH_SHARDS_VERSION : FETCH_VERSION) | (q->machine != 0 ? FETCH_HAS_MACHINE : 0) |
                      (q->is_stopping ? FETCH_STOPPING : 0));
    if (q->machine != 0)
        buf_put_be64(b, q->machine);
    if (sharded) {
        shard_put(b, q->follower);
        shard_put(b, q->leader);
    }
    buf_put_be64(b, q->session);
    buf_put_uvarint(b, q->wait_ms);
    buf_put_uvarint(b, q->max_bytes);
    buf_put_uvarint(b, q->parts);
}

int fetch_request_get(struct reader *r, struct fetch_request *ret)
{
    uint8_t version = reader_u8(r);

    ret->machine = version & FETCH_HAS_MACHINE ? reader_be64(r) : 0;
    ret->is_stopping = version & FETCH_STOPPING;
    version &= (uint8_t)~(FETCH_HAS_MACHINE | FETCH_STOPPING);
    ret->follower = ret->leader = (struct fetch_shard){0, 1};
    if (version == FETCH_SHARDS_VERSION) {
        shard_get(r, &ret->follower);
        shard_get(r, &ret->leader);
    } else if (version != FETCH_VERSION) {
        r->bad = 1;
    }
    ret->session = reader_be64(r);
    ret->wait_ms = u32_get(r);
    ret->max_bytes = u32_get(r);
    ret->parts = reader_uvarint(r);
    return verdict_of(r);
}

void fetch_part_put(struct buf *b, uint32_t partition, unsigned flags, int32_t epoch)
{
    buf_put_uvarint(b, partition);
    buf_put_u8(b, (uint8_t)flags);
    buf_put_varint(b, epoch);
}

int fetch_part_get(struct reader *r, uint32_t *ret_partition, unsigned *ret_flags, int32_t *ret_epoch)
{
    *ret_partition = u32_get(r);
    *ret_flags = reader_u8(r);
    *ret_epoch = epoch_get(r);
    return verdict_of(r);
}

void fetch_position_put(struct buf *b, const struct fetch_position *p)
{
    struct log_key key = p->key;

    key.kind |= (p->progress_only ? PROGRESS_ONLY : 0) | (p->unapplied != 0 ? WITH_UNAPPLIED : 0) | (p->has_readers ? HAS_READERS : 0);
    log_key_put(b, &key);
    buf_put_uvarint(b, (uint64_t)p->end);
    buf_put_varint(b, p->epoch);
    buf_put_uvarint(b, (uint64_t)p->durable);
    if (p->unapplied != 0)
        buf_put_uvarint(b, (uint64_t)p->unapplied);
}

int fetch_position_get(struct reader *r, struct fetch_position *ret)
{
    unsigned kind;

    ret->key.partition = u32_get(r);
    kind = reader_u8(r);
    ret->progress_only = (kind & PROGRESS_ONLY) != 0;
    ret->has_readers = (kind & HAS_READERS) != 0;
    identity_get_after_kind(r, kind & ~(PROGRESS_ONLY | WITH_UNAPPLIED | HAS_READERS), &ret->key);
    ret->end = offset_get(r);
    ret->epoch = epoch_get(r);
    ret->durable = offset_get(r);
    ret->unapplied = kind & WITH_UNAPPLIED ? offset_get(r) : 0;
    if (ret->unapplied > ret->end)
        r->bad = 1;
    return verdict_of(r);
}

void fetch_answer_put(struct buf *b, const struct fetch_answer *a)
{
    buf_put_u8(b, FETCH_VERSION);
    buf_put_u8(b, (a->unknown_session ? ANSWER_UNKNOWN_SESSION : 0) | (a->leader_shards != 0 ? ANSWER_SHARDS : 0));
    if (a->leader_shards != 0)
        buf_put_u8(b, (uint8_t)a->leader_shards);
    buf_put_be64(b, a->session);
    buf_put_uvarint(b, a->parts);
}

int fetch_answer_get(struct reader *r, struct fetch_answer *ret)
{
    uint8_t flags;

    if (reader_u8(r) != FETCH_VERSION)
        r->bad = 1;
    flags = reader_u8(r);
    ret->unknown_session = (flags & ANSWER_UNKNOWN_SESSION) != 0;
    ret->leader_shards = (flags & ANSWER_SHARDS) != 0 ? shard_count_get(r) : 0;
    ret->session = reader_be64(r);
    ret->parts = reader_uvarint(r);
    return verdict_of(r);
}

void fetch_verdict_put(struct buf *b, uint32_t partition, enum fetch_verdict verdict, int32_t epoch)
{
    buf_put_uvarint(b, partition);
    buf_put_u8(b, (uint8_t)verdict);
    buf_put_varint(b, epoch);
}

int fetch_verdict_get(struct reader *r, uint32_t *ret_partition, enum fetch_verdict *ret, int32_t *ret_epoch)
{
    unsigned v;

    *ret_partition = u32_get(r);
    v = reader_u8(r);
    *ret_epoch = epoch_get(r);
    if (v > FETCH_AHEAD)
        r->bad = 1;
    *ret = (enum fetch_verdict)v;
    return verdict_of(r);
}

void fetch_log_put(struct buf *b, const struct fetch_log *l)
{
    buf_put_uvarint(b, l->key.partition);
    buf_put_varint(b, l->epoch);
    identity_put(b, &l->key);
    buf_put_u8(b, (uint8_t)(l->status | (l->senders.len != 0 ? WITH_SENDERS : 0) | (l->fsync_to != 0 ? WITH_FSYNC_TO : 0) | (l->awaits_applied ? AWAITS_APPLIED : 0)));
    buf_put_uvarint(b, (uint64_t)l->start);
    buf_put_uvarint(b, (uint64_t)l->hw);
    if (l->senders.len != 0)
        buf_put_lslice(b, l->senders);
    if (l->fsync_to != 0)
        buf_put_uvarint(b, (uint64_t)l->fsync_to);
    if (l->status == FETCH_DIVERGED)
        buf_put_varint(b, l->diverged_epoch);
    if (l->status == FETCH_DIVERGED || l->status == FETCH_RANGE)
        buf_put_uvarint(b, (uint64_t)l->end);
    if (l->status == FETCH_LONG) {
        buf_put_be64(b, l->handle);
        buf_put_lslice(b, l->data);
    }
}

int fetch_log_get(struct reader *r, struct fetch_log *ret)
{
    unsigned told, status;

    *ret = (struct fetch_log){.key.partition = u32_get(r)};
    ret->epoch = epoch_get(r);
    identity_get(r, &ret->key);
    told = reader_u8(r);
    status = told & ~(WITH_SENDERS | WITH_FSYNC_TO | AWAITS_APPLIED);
    ret->awaits_applied = (told & AWAITS_APPLIED) != 0;
    if (status > FETCH_LONG)
        r->bad = 1;
    ret->status = (enum fetch_status)status;
    ret->start = offset_get(r);
    ret->hw = offset_get(r);
    if (told & WITH_SENDERS)
        ret->senders = reader_lslice(r);
    if (told & WITH_FSYNC_TO)
        ret->fsync_to = offset_get(r);
    if (status == FETCH_DIVERGED)
        ret->diverged_epoch = epoch_get(r);
    if (status == FETCH_DIVERGED || status == FETCH_RANGE)
        ret->end = offset_get(r);
    if (status == FETCH_LONG)
        ret->handle = reader_be64(r);
    if (status == FETCH_DATA || status == FETCH_LONG)
        ret->data = reader_lslice(r);
    if (status == FETCH_LONG && ret->data.len != BATCH_HEADER_SIZE)
        r->bad = 1;
    return verdict_of(r);
}

void log_end_put(struct buf *b, const struct log_end_entry *e)
{
    identity_put(b, &e->key);
    buf_put_uvarint(b, (uint64_t)e->start);
    buf_put_uvarint(b, (uint64_t)e->end);
    buf_put_varint(b, e->epoch);
}

int log_end_get(struct reader *r, uint32_t partition, struct log_end_entry *ret)
{
    *ret = (struct log_end_entry){.key.partition = partition};
    identity_get(r, &ret->key);
    ret->start = offset_get(r);
    ret->end = offset_get(r);
    ret->epoch = epoch_get(r);
    return verdict_of(r);
}
