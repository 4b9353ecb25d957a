/* Accounts for a keyspace's memory by category: user keys, internal keys and the outbox. */
#include "kv/state.h"

uint64_t *kv_byte_counter(struct kv *kv, uint32_t db, struct slice key)
{
    const struct slice outbox = SLICE_LIT(KV_OUTBOX_PREFIX);

    kv->other_dbs |= UINT32_C(1) << db;
    if (db == KV_DB_INTERNAL && key.len >= outbox.len && slice_eq(slice_of(key.data, outbox.len), outbox))
        return &kv->outbox_bytes;
    return &kv->dbs[db].bytes;
}

bool kv_memory_changed(struct kv *kv, struct kv_memory *ret)
{
    uint64_t entries = kv->outbox_bytes;

    for (uint32_t dbs = kv->other_dbs | 1; dbs != 0; dbs &= dbs - 1)
        entries += kv->dbs[__builtin_ctz(dbs)].bytes;
    if (entries == kv->measured_bytes)
        return false;
    kv->measured_bytes = entries;
    *ret = (struct kv_memory){.outbox = kv->outbox_bytes};
    for (uint32_t dbs = kv->other_dbs | 1; dbs != 0; dbs &= dbs - 1) {
        const struct kv_db *d = &kv->dbs[__builtin_ctz(dbs)];

        *(d == &kv->dbs[KV_DB_INTERNAL] ? &ret->internal : &ret->keys) +=
            d->bytes + table_bytes(&d->keys) + table_bytes(&d->expires) + table_bytes(&d->timed);
    }
    return true;
}
