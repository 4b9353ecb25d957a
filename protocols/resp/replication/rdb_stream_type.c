/* Converts values of Redis' stream type to and from the RDB format, for DUMP, RESTORE and SYNC. */
#include "base/err.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "rdb/stream.h"

static struct rdb_id to_rdb(struct kv_stream_id id)
{
    return (struct rdb_id){id.ms, id.seq};
}

static struct kv_stream_id to_kv(struct rdb_id id)
{
    return (struct kv_stream_id){id.ms, id.seq};
}

/* ---- writing ---- */

struct dumped {
    struct kv_ctx *kv;
    struct slice key, group;
    struct buf *out;
    struct rdb_stream_nodes nodes;
    struct buf fields;
};

static void put_entry(struct kv_stream_entry *e, void *arg)
{
    struct dumped *d = arg;
    struct slice name, value;
    uint64_t pairs = e->pairs;

    buf_clear(&d->fields);
    while (e->pairs > 0) {
        kv_stream_pair(e, &name, &value);
        buf_put_lslice(&d->fields, name);
        buf_put_lslice(&d->fields, value);
    }
    rdb_stream_entry(&d->nodes, to_rdb(e->id), pairs, buf_slice(&d->fields));
}

static bool put_pending(const struct kv_pending_info *p, void *arg)
{
    struct buf *out = arg;

    rdb_put_raw_id(out, to_rdb(p->id));
    rdb_put_time(out, p->delivered_ms);
    rdb_put_count(out, p->deliveries);
    return true;
}

static bool put_owned_id(const struct kv_pending_info *p, void *arg)
{
    rdb_put_raw_id(arg, to_rdb(p->id));
    return true;
}

static void put_consumer(const struct kv_consumer_info *c, void *arg)
{
    struct dumped *d = arg;

    rdb_put_string(d->out, c->name);
    rdb_put_time(d->out, c->seen_ms);
    rdb_put_count(d->out, c->pending);
    kv_pending_each(d->kv, d->key, d->group, c->name, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, put_owned_id,
                    d->out);
}

static void put_group(const struct kv_group_info *g, void *arg)
{
    struct dumped *d = arg;

    d->group = g->name;
    rdb_put_string(d->out, g->name);
    rdb_put_id(d->out, to_rdb(g->last_id));
    rdb_put_count(d->out, (uint64_t)g->entries_read);
    rdb_put_count(d->out, g->pending);
    kv_pending_each(d->kv, d->key, g->name, SLICE_NONE, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, put_pending,
                    d->out);
    rdb_put_count(d->out, g->consumers);
    kv_consumer_each(d->kv, d->key, g->name, put_consumer, d);
}

void dump_stream(struct kv_ctx *kv, struct slice key, struct buf *out)
{
    struct dumped d = {.kv = kv, .key = key, .out = out};
    struct kv_stream_info info;
    uint64_t n;

    CHECK(kv_stream_info(kv, key, &info) == 0);
    buf_put_u8(out, RDB_PUT_STREAM);
    kv_stream_range(kv, key, KV_STREAM_ID_MIN, KV_STREAM_ID_MAX, UINT64_MAX, false, put_entry, &d, &n);
    rdb_stream_end(&d.nodes, out);
    buf_fini(&d.fields);
    rdb_put_count(out, info.length);
    rdb_put_id(out, to_rdb(info.last_id));
    rdb_put_id(out, to_rdb(info.first));
    rdb_put_id(out, to_rdb(info.max_deleted));
    rdb_put_count(out, info.entries_added);
    rdb_put_count(out, info.groups);
    kv_group_each(kv, key, put_group, &d);
}

/* ---- reading ---- */

static int load(const struct rdb_stream_part *p, void *arg)
{
    struct kv_stream_load *l = arg;

    switch (p->what) {
    case RDB_ENTRY:
        return kv_stream_load_entry(l, to_kv(p->id), p->pairs, p->fields);
    case RDB_STATE:
        return kv_stream_load_state(l, to_kv(p->id), to_kv(p->max_deleted), p->entries_added);
    case RDB_GROUP:
        return kv_stream_load_group(l, p->name, to_kv(p->id), p->entries_read);
    case RDB_PENDING:
        return kv_stream_load_pending(l, to_kv(p->id), p->delivered_ms, p->deliveries);
    case RDB_CONSUMER:
        return kv_stream_load_consumer(l, p->name, p->seen_ms, p->active_ms);
    case RDB_CONSUMER_PENDING:
        return kv_stream_load_assign(l, to_kv(p->id));
    }
    return ERR_MALFORMED;
}

int restore_stream(struct kv *kv, struct reader *r, uint8_t type, struct kv_stream_load **ret)
{
    int err;

    *ret = kv_stream_load_new(kv);
    err = rdb_stream_each(r, type, load, *ret);
    return err != 0 ? err : kv_stream_load_end(*ret);
}
