/* Long commands that add data, transactions of them, GET of a long string and DUMP of a large value run beside the worker, on a
 * background thread: to copy 200 MB into keyspace and log, or out of it, takes up to a second, in which the
 * worker's other connections would wait. The connection that asked waits as for its turn. On the session's
 * worker. */
#ifndef GM_RESP_OFFLOAD_H
#define GM_RESP_OFFLOAD_H

#include "protocols/resp/exec.h"

#define OFFLOAD_BYTES (2u << 20) /* from here on */

/* True for a command whose handler needs the keyspace alone, no session; false when it runs aside already. */
bool offload_takes(const struct exec *x);
/* The session may wait for a command that runs aside. */
bool offload_may(const struct exec *x);
/* As one of a transaction: the keyspace is all that its handler needs. */
bool offload_takes_queued(const struct command *c);
/* Behind all checks, and before anything is done or answered: the reply comes later (EXEC_BLOCKED). A long
 * command's input is taken with it. */
void offload_start(struct exec *x);
/* The same for an EXEC, of whose partitions w->indexes has n. Takes tx. */
void offload_start_transaction(struct exec *x, struct transaction *tx, uint32_t n);
/* The session goes away; a write that is under way goes on. */
void offload_abandon(struct session *s);

#endif
