/* Offloads large commands to a background thread: large writes, transactions of them, and commands that
 * must copy a large value. Copying 200 MB into or out of the keyspace and log takes up to a second and would
 * stall the worker's other connections. So would a costly JSON command. The requesting connection blocks
 * meanwhile. Call on the session's worker. */
#ifndef GM_RESP_LARGE_COMMAND_OFFLOAD_H
#define GM_RESP_LARGE_COMMAND_OFFLOAD_H

#include "protocols/resp/exec.h"

#define OFFLOAD_BYTES (2u << 20) /* size threshold */

/* Whether the handler needs only the keyspace and no session. False if the command is already offloaded. */
bool offload_accepts(const struct exec *x);
/* Whether the session can wait for an offloaded command. */
bool offload_allowed(const struct exec *x);
/* Whether a command queued in a transaction needs only the keyspace. */
bool offload_accepts_queued(const struct command *c);
/* Call after all checks and before any change or output. The reply is sent later (EXEC_BLOCKED). Takes over
 * the input buffer of a large command. */
void offload_start(struct exec *x);
/* For a command that edits the string of `len` bytes at its key. Offloads it and returns true if it would first
 * have to copy a large value that a reply refers to. */
bool offload_if_shared(struct exec *x, uint64_t len);
/* As offload_start, for an EXEC whose n partitions are in w->indexes. Takes ownership of tx. */
void offload_start_transaction(struct exec *x, struct transaction *tx, uint32_t n);
/* Detaches a closing session. A write in progress continues. */
void offload_abandon(struct session *s);

#endif
