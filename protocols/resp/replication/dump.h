/* Values in Redis' own form (cmd_dump.c), and the file of all of them (cmd_sync.c). */
#ifndef GM_RESP_REPLICATION_DUMP_H
#define GM_RESP_REPLICATION_DUMP_H

#include "kv/stream.h"
#include "protocols/resp/session.h"

/* As kv_key_type, but KV_NONE for a hash whose fields have all expired: no reader takes an empty value. */
enum kv_type dump_type(struct kv_ctx *kv, struct slice key);
/* Appends the type byte, by dump_type, and the value of a key. Any thread, as those of streams. */
void dump_value(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);
/* The same without the times of a hash's fields, which Redis 7.2 does not read. */
void dump_value_untimed(struct kv_ctx *kv, struct slice key, enum kv_type type, struct buf *out);
void dump_stream(struct kv_ctx *kv, struct slice key, struct buf *out);
/* A stream in a form of Redis, at `r`. *ret is made in any case, and the caller's. ERR_MALFORMED,
 * ERR_TOO_LARGE. */
int restore_stream(struct kv *kv, struct reader *r, uint8_t type, struct kv_stream_load **ret);

/* The session goes away: its SYNC ends. On the session's worker. */
void sync_abandon(struct session *s);

#endif
