#include "kv/observer.h"

#include "kv/state.h"

void kv_set_observer(struct kv *kv, struct kv_observer *o)
{
    __atomic_store_n(&kv->observer, o, __ATOMIC_SEQ_CST);
}

void kv_observe_key(const struct kv *kv, uint32_t db, struct slice key)
{
    struct kv_observer *o = __atomic_load_n(&kv->observer, __ATOMIC_ACQUIRE);

    if (o != NULL && db < KV_DATABASES)
        o->key_changed(o, db, key);
}

void kv_observe_database(const struct kv *kv, uint32_t db)
{
    struct kv_observer *o = __atomic_load_n(&kv->observer, __ATOMIC_ACQUIRE);

    if (o != NULL && db < KV_DATABASES)
        o->database_replaced(o, db);
}

void kv_set_derived_bytes(struct kv *kv, uint64_t bytes)
{
    kv->derived_bytes = bytes;
}

uint64_t kv_derived_bytes(const struct kv *kv)
{
    return kv->derived_bytes;
}

uint64_t kv_bytes_with_derived(const struct kv *kv, uint32_t db, uint64_t bytes)
{
    uint64_t before = bytes + kv->first.bytes;

    if (db != 0 || kv->derived_bytes == 0 || bytes == 0)
        return bytes;
    return bytes + (uint64_t)((double)kv->derived_bytes * ((double)bytes / (double)before));
}
