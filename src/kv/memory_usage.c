/* Accounts for a keyspace's memory by category: user keys, internal keys and the outbox. */
#include "kv/state.h"

uint64_t *kv_byte_counter(struct kv *kv, uint32_t db, struct slice key)
{
    const struct slice outbox = SLICE_LIT(KV_OUTBOX_PREFIX);

    if (db == KV_DB_INTERNAL && key.len >= outbox.len && slice_eq(slice_of(key.data, outbox.len), outbox))
        return &kv->outbox_bytes;
    return &kv->dbs[db]->bytes;
}

static uint64_t bytes_of(const struct kv_db *d)
{
    return d->bytes + table_bytes(&d->keys) + table_bytes(&d->expires) + table_bytes(&d->timed);
}

struct kv_db_usage kv_db_usage(const struct kv *kv, uint32_t db)
{
    const struct kv_db *d = kv_db_at(kv, db);

    return (struct kv_db_usage){.bytes = bytes_of(d) + (db == 0 ? kv->derived_bytes : 0),
                                .keys = d->keys.count,
                                .expires = d->expires.count,
                                .evicted = d->evicted};
}

bool kv_memory_changed(struct kv *kv, struct kv_memory *ret)
{
    uint64_t entries = kv->outbox_bytes + kv->derived_bytes;

    for (const struct kv_db *d = &kv->first; d != NULL; d = d->next)
        entries += d->bytes;
    if (entries == kv->measured_bytes)
        return false;
    kv->measured_bytes = entries;
    *ret = (struct kv_memory){.keys = kv->derived_bytes, .outbox = kv->outbox_bytes};
    for (const struct kv_db *d = &kv->first; d != NULL; d = d->next)
        *(d->number == KV_DB_INTERNAL ? &ret->internal : &ret->keys) += bytes_of(d);
    return true;
}
