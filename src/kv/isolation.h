/* Divides a keyspace in two, so that a slow command can work on one part without the partition's lock while
 * other threads use the other part under it. Neither way copies a value.
 *
 *   isolated keys   The command gets a private keyspace with its keys. Nobody else may use those keys, walk the
 *                   client databases, expire or evict. Other keys can be read and written.
 *   internal apart  The command keeps the keyspace. Others get one that has only KV_DB_INTERNAL.
 *
 * Call under the partition's lock. */
#ifndef GM_KV_ISOLATION_H
#define GM_KV_ISOLATION_H

#include "kv/kv.h"

struct kv_isolation;

/* False while change capture follows the keyspace. */
bool kv_allows_isolation(const struct kv *kv);
/* Whether blocked clients wait for the key. Such a key cannot be isolated. */
bool kv_key_is_awaited(const struct kv *kv, uint32_t db, struct slice key);

struct kv_isolation *kv_isolation_new(struct kv *kv, uint32_t db);
void kv_isolation_add(struct kv_isolation *i, struct slice key); /* it may be missing, or added already */
bool kv_isolation_has(const struct kv_isolation *i, struct slice key);
/* The private keyspace. The command may use only the added keys in it. */
struct kv *kv_isolation_keyspace(const struct kv_isolation *i);
/* Returns the keys, notifies watchers, tracking clients and indexes of the changed ones, and frees `i`. */
void kv_isolation_end(struct kv_isolation *i);

/* Returns the keyspace for the others. Before a look-up in the internal database of `kv`, needs_internal is
 * called, and must end the division. */
struct kv *kv_split_internal(struct kv *kv, void (*needs_internal)(void *arg), void *arg);
void kv_join_internal(struct kv *kv, struct kv *internal); /* frees `internal` */

/* The size of a value, for estimates of work. It is no use of the key. `bytes` is 0 only if the key is missing. */
struct kv_value_size {
    uint64_t bytes, elements;
};
struct kv_value_size kv_value_size(struct kv_ctx *c, struct slice key);

#endif
