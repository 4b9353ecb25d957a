#include "cluster/member/wire.h"

#include "base/err.h"

#define WIRE_VERSION 1

void heartbeat_put(struct buf *b, const struct heartbeat *h)
{
    buf_put_u8(b, WIRE_VERSION);
    buf_put_be32(b, h->node_id);
    buf_put_be64(b, h->node_epoch);
    buf_put_be64(b, h->applied);
    buf_put_be32(b, h->condition.sync_age_ms);
    buf_put_be32(b, h->condition.replication_age_ms);
    buf_put_be64(b, (uint64_t)h->wall_ms);
    buf_put_uvarint(b, h->refuse_count);
    for (unsigned i = 0; i < h->refuse_count; i++)
        buf_put_uvarint(b, h->refuses[i]);
    buf_put_u8(b, (uint8_t)(h->condition.disk_full | h->condition.lost_manifest << 1 | h->is_last << 2));
    buf_put_uvarint(b, h->condition.unapplied);
    buf_put_uvarint(b, h->condition.disk_free);
    if (h->load_report.len != 0)
        buf_put_lslice(b, h->load_report);
}

/* A newer build may add fields behind those that are known here: they are left unread. */
static int begin(struct reader *r)
{
    return reader_u8(r) >= WIRE_VERSION ? 0 : ERR_MALFORMED;
}

int heartbeat_get(struct slice in, struct heartbeat *ret)
{
    struct reader r = reader_of(in);
    uint64_t n;
    uint8_t flags;
    int err = begin(&r);

    ret->node_id = reader_be32(&r);
    ret->node_epoch = reader_be64(&r);
    ret->applied = reader_be64(&r);
    ret->condition = (struct member_condition){.sync_age_ms = reader_be32(&r)};
    ret->condition.replication_age_ms = reader_be32(&r);
    ret->wall_ms = (int64_t)reader_be64(&r);
    n = reader_uvarint(&r);
    if (n > REFUSED_MAX)
        return ERR_MALFORMED;
    ret->refuse_count = (unsigned)n;
    for (unsigned i = 0; i < ret->refuse_count; i++)
        ret->refuses[i] = (uint32_t)reader_uvarint(&r);
    flags = reader_u8(&r); /* unknown bits are ignored */
    ret->condition.disk_full = flags & 1;
    ret->condition.lost_manifest = flags >> 1 & 1;
    ret->is_last = flags >> 2 & 1;
    ret->condition.unapplied = reader_uvarint(&r);
    ret->condition.disk_free = reader_uvarint(&r);
    ret->load_report = reader_left(&r) != 0 ? reader_lslice(&r) : SLICE_NONE;
    return r.bad ? ERR_MALFORMED : err;
}

void heartbeat_answer_put(struct buf *b, const struct heartbeat_answer *a)
{
    buf_put_u8(b, WIRE_VERSION);
    buf_put_u8(b, a->granted);
    buf_put_be64(b, a->index);
}

int heartbeat_answer_get(struct slice in, struct heartbeat_answer *ret)
{
    struct reader r = reader_of(in);
    int err = begin(&r);

    ret->granted = reader_u8(&r) & 1;
    ret->index = reader_be64(&r);
    return r.bad ? ERR_MALFORMED : err;
}

void handover_put(struct buf *b, const struct handover *h)
{
    buf_put_u8(b, WIRE_VERSION);
    buf_put_be32(b, h->partition);
    buf_put_be32(b, (uint32_t)h->epoch);
    buf_put_be32(b, h->to);
}

int handover_get(struct slice in, struct handover *ret)
{
    struct reader r = reader_of(in);
    int err = begin(&r);

    ret->partition = reader_be32(&r);
    ret->epoch = (int32_t)reader_be32(&r);
    ret->to = reader_be32(&r);
    return r.bad ? ERR_MALFORMED : err;
}

void question_put(struct buf *b, enum question q)
{
    buf_put_u8(b, WIRE_VERSION);
    buf_put_u8(b, (uint8_t)q);
}

int question_get(struct reader *r, enum question *ret)
{
    int err = begin(r);

    *ret = (enum question)reader_u8(r);
    return r->bad ? ERR_MALFORMED : err;
}

void node_infos_put(struct buf *b, const struct member_node_info *infos, unsigned n)
{
    buf_put_uvarint(b, n);
    for (unsigned i = 0; i < n; i++) {
        buf_put_uvarint(b, infos[i].node_id);
        buf_put_varint(b, infos[i].heard_ms_ago);
        buf_put_uvarint(b, infos[i].condition.sync_age_ms);
        buf_put_uvarint(b, infos[i].condition.replication_age_ms);
        buf_put_varint(b, infos[i].clock_skew_ms);
    }
    for (unsigned i = 0; i < n; i++) {
        buf_put_uvarint(b, infos[i].condition.unapplied);
        buf_put_uvarint(b, infos[i].condition.disk_free);
    }
}

int node_infos_get(struct slice in, struct member_node_info *ret, unsigned max)
{
    struct reader r = reader_of(in);
    uint64_t all = reader_uvarint(&r), n = MIN_OF(all, (uint64_t)max);

    for (unsigned i = 0; i < n; i++) {
        ret[i] = (struct member_node_info){.node_id = (uint32_t)reader_uvarint(&r)};
        ret[i].heard_ms_ago = reader_varint(&r);
        ret[i].condition.sync_age_ms = (uint32_t)reader_uvarint(&r);
        ret[i].condition.replication_age_ms = (uint32_t)reader_uvarint(&r);
        ret[i].clock_skew_ms = reader_varint(&r);
    }
    for (unsigned i = 0; i < n && n == all; i++) {
        ret[i].condition.unapplied = reader_uvarint(&r);
        ret[i].condition.disk_free = reader_uvarint(&r);
    }
    return r.bad ? ERR_MALFORMED : (int)n;
}
