/* See offsets_topic_records.h. */
#include "protocols/kafka/coordinator/offsets_topic_records.h"

#include "base/check.h"
#include "protocols/kafka/message.h"

enum { COMMIT_KEY = 1, GROUP_KEY = 2, COMMIT_VALUE = 3, GROUP_VALUE_DYNAMIC = 1, GROUP_VALUE_STATIC = 3 };

static void begin(struct buf *out, uint16_t version)
{
    buf_clear(out);
    buf_put_be16(out, version);
}

static void put_string(struct buf *out, struct slice s)
{
    kafka_put_string(out, s.len == 0 ? SLICE_LIT("") : slice_of(s.data, MIN_OF(s.len, (size_t)INT16_MAX)),
                     false);
}

static void put_nullable(struct buf *out, const char *s)
{
    if (s == NULL)
        kafka_put_string(out, SLICE_NONE, false);
    else
        put_string(out, slice_str(s));
}

static void put_bytes(struct buf *out, struct slice s)
{
    buf_put_be32(out, (uint32_t)s.len);
    buf_put_slice(out, s);
}

struct slice offsets_record_commit_prefix(struct buf *out, struct slice group)
{
    begin(out, COMMIT_KEY);
    put_string(out, group);
    return buf_slice(out);
}

struct slice offsets_record_commit_key(struct buf *out, struct slice group, struct slice topic,
                                       uint32_t index)
{
    (void)offsets_record_commit_prefix(out, group);
    put_string(out, topic);
    buf_put_be32(out, index);
    return buf_slice(out);
}

struct slice offsets_record_commit_value(struct buf *out, const struct group_offset *o)
{
    begin(out, COMMIT_VALUE);
    buf_put_be64(out, (uint64_t)o->offset);
    buf_put_be32(out, (uint32_t)o->leader_epoch);
    put_string(out, o->metadata);
    buf_put_be64(out, (uint64_t)o->commit_ms);
    return buf_slice(out);
}

struct slice offsets_record_group_key(struct buf *out, struct slice group)
{
    begin(out, GROUP_KEY);
    put_string(out, group);
    return buf_slice(out);
}

static bool has_static_member(const struct group *g)
{
    LIST_FOREACH (n, &g->members)
        if (LIST_ENTRY(n, struct group_member, node)->instance != NULL)
            return true;
    return false;
}

/* Uses the oldest version that can describe the members, because Burrow 1.2 skips version 3. */
struct slice offsets_record_group_value(struct buf *out, const struct group *g)
{
    bool is_static = has_static_member(g);

    begin(out, is_static ? GROUP_VALUE_STATIC : GROUP_VALUE_DYNAMIC);
    put_string(out, slice_str(g->protocol_type));
    buf_put_be32(out, (uint32_t)g->generation);
    put_nullable(out, g->protocol);
    put_nullable(out, g->leader);
    if (is_static)
        buf_put_be64(out, UINT64_MAX); /* unknown */
    buf_put_be32(out, g->member_count);
    LIST_FOREACH (n, &g->members) {
        const struct group_member *m = LIST_ENTRY(n, struct group_member, node);

        put_string(out, slice_str(m->id));
        if (is_static)
            put_nullable(out, m->instance);
        put_string(out, slice_str(m->client_id));
        put_string(out, slice_str(m->client_host));
        buf_put_be32(out, (uint32_t)m->rebalance_timeout_ms);
        buf_put_be32(out, (uint32_t)m->session_timeout_ms);
        put_bytes(out, group_member_metadata(g, m));
        put_bytes(out, buf_slice(&m->assignment));
    }
    return buf_slice(out);
}

struct slice offsets_record_group_of(struct slice key)
{
    struct reader r = reader_of(key);

    (void)reader_be16(&r);
    return kafka_read_string(&r, false);
}
