/* Stores a large result over a similar value by logging only the difference, as in `SUNIONSTORE all all today`.
 *
 * Each function returns true when the key holds the result, without a TTL. False: the difference is not much
 * smaller than the result, or the key is captured; nothing has changed, and the caller replaces the key.
 *
 * Under the partition's lock. The caller has checked that the whole result fits the batch. */
#ifndef GM_KV_STORE_DIFF_H
#define GM_KV_STORE_DIFF_H

#include "kv/kv.h"

bool kv_patch_string(struct kv_ctx *c, struct slice key, struct slice value);
bool kv_patch_set(struct kv_ctx *c, struct slice key, const struct slice *members, size_t n); /* distinct */
/* `result` is the entry of another key, in any keyspace. */
bool kv_patch_elements(struct kv_ctx *c, struct slice key, const struct kv_entry *result);

#endif
