/* Reads values of Redis' stream type from the RDB format, for RESTORE. */
#include "base/err.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "rdb/stream.h"

static struct kv_stream_id to_kv(struct rdb_id id)
{
    return (struct kv_stream_id){id.ms, id.seq};
}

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
