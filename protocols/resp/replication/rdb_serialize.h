/* RDB serialization of single values (cmd_dump.c) and of the whole keyspace (cmd_sync.c). */
#ifndef GM_RESP_REPLICATION_RDB_SERIALIZE_H
#define GM_RESP_REPLICATION_RDB_SERIALIZE_H

#include "kv/rdb_dump.h"
#include "kv/stream.h"
#include "protocols/resp/session.h"

/* Reads an RDB stream value from `r`. Always creates *ret, which the caller frees. Fails with ERR_MALFORMED
 * or ERR_TOO_LARGE. */
int restore_stream(struct kv *kv, struct reader *r, uint8_t type, struct kv_stream_load **ret);

/* Cancels the SYNC of a closing session. Call on the session's worker. */
void sync_abandon(struct session *s);

#endif
