/* Serializes the value of a key in Redis' RDB format, for DUMP, MIGRATE, SYNC and the restore of keys from a
 * backup. Any thread that may read the keyspace. JSON documents and Bloom filters are module values:
 *
 *     ReJSON-RL 3   JSON text; written, because Redis 8.0 and Redis Stack read nothing newer
 *     ReJSON-RL 4   CBOR
 *     MBbloom-- 4   items, layers, options, expansion; per layer: capacity, error rate, hashes, bits per item,
 *                   bits, bits_log, data, items */
#ifndef GM_KV_RDB_DUMP_H
#define GM_KV_RDB_DUMP_H

#include "kv/kv.h"

enum { JSON_AS_TEXT = 3, JSON_AS_CBOR = 4, BLOOM_VERSION = 4 };

/* Like kv_key_type, but KV_NONE for a hash whose fields have all expired: readers reject an empty value. */
enum kv_type dump_type(struct kv_ctx *kv, struct slice key);
/* Appends a key's type byte and value; `type` is from dump_type. */
void dump_value(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);
/* The same without hash field TTLs, which Redis 7.2 cannot read. */
void dump_value_untimed(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);

#endif
