/* Tells derived data, such as a search index, which keys to read again. Unlike a tap (change_hook.h), it also
 * hears of replayed effects, and it cannot refuse a change. */
#ifndef GM_KV_OBSERVER_H
#define GM_KV_OBSERVER_H

#include "kv/kv.h"

/* The callbacks run before or after the change, under the partition's lock. They must not use the keyspace. */
struct kv_observer {
    void (*key_changed)(struct kv_observer *o, uint32_t db, struct slice key);
    void (*database_replaced)(struct kv_observer *o, uint32_t db); /* flushed, swapped or cleared */
};

/* Any thread, without the lock. NULL: none. An observer stays valid as long as the keyspace changes. */
void kv_set_observer(struct kv *kv, struct kv_observer *o);
/* The size of the derived data, which counts as memory of the keys. */
void kv_set_derived_bytes(struct kv *kv, uint64_t bytes);
/* That size, less an estimate for the keys that were evicted since it was set. */
uint64_t kv_derived_bytes(const struct kv *kv);

#endif
