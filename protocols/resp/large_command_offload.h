/* Offloads commands and transactions to a background thread: those with large arguments, those that must copy
 * a large value, and slow commands (slow_command.h). The thread locks the partitions only to reserve the keys and
 * to append the effects. The requesting connection blocks meanwhile. Call on the session's worker. */
#ifndef GM_RESP_LARGE_COMMAND_OFFLOAD_H
#define GM_RESP_LARGE_COMMAND_OFFLOAD_H

#include "protocols/resp/exec.h"

#define OFFLOAD_BYTES (2u << 20) /* size threshold */

/* Whether to offload a command because of the size and number of its arguments. */
bool offload_accepts_large(const struct exec *x, uint64_t request_bytes);
/* Whether the session can wait for an offloaded command. */
bool offload_allowed(const struct exec *x);
/* Whether the handler needs only the keyspace and no session. */
bool offload_needs_only_keys(const struct command *c, const struct slice *argv, uint32_t argc);
/* Call after all checks and before any change or output. The reply is sent later (EXEC_BLOCKED). Takes over
 * the input buffer of a large command. */
void offload_start(struct exec *x);
/* Whether x has just been offloaded, and is counted when it ends. */
bool offload_will_count(const struct exec *x);
/* As offload_start, for an EXEC whose n partitions are in w->indexes. Takes ownership of tx. */
void offload_start_transaction(struct exec *x, struct transaction *tx, uint32_t n, bool writes);
/* Appends a struct slice for each key. False: the command that x is about to run needs all keys of its partitions. */
bool offload_list_keys(const struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                       struct buf *keys);
/* Detaches a closing session. A write in progress continues. */
void offload_abandon(struct session *s);

#endif
