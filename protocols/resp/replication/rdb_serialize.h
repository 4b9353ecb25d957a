/* RDB serialization of single values (cmd_dump.c) and of the whole keyspace (cmd_sync.c). */
#ifndef GM_RESP_REPLICATION_RDB_SERIALIZE_H
#define GM_RESP_REPLICATION_RDB_SERIALIZE_H

#include "kv/stream.h"
#include "protocols/resp/session.h"

/* Like kv_key_type, but KV_NONE for a hash whose fields have all expired: readers reject an empty value. */
enum kv_type dump_type(struct kv_ctx *kv, struct slice key);
/* Appends a key's type byte and value; `type` is from dump_type. Any thread, like the stream functions. */
void dump_value(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);
/* The same without hash field TTLs, which Redis 7.2 cannot read. */
void dump_value_untimed(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);
void dump_stream(struct kv_ctx *kv, struct slice key, struct buf *out);
/* Reads an RDB stream value from `r`. Always creates *ret, which the caller frees. Fails with ERR_MALFORMED
 * or ERR_TOO_LARGE. */
int restore_stream(struct kv *kv, struct reader *r, uint8_t type, struct kv_stream_load **ret);

/* Cancels the SYNC of a closing session. Call on the session's worker. */
void sync_abandon(struct session *s);

#endif
