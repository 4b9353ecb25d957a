/* Between the session, which reads bytes, and the executor, which runs commands. */
#ifndef GM_RESP_RUN_H
#define GM_RESP_RUN_H

#include "protocols/resp/exec.h"

/* Runs requests in order, consecutive ones of a partition under one acquisition. Returns how many were
 * consumed: fewer than n when one is parked, blocks, the connection closes or its output is full. */
uint32_t run_batch(struct session *s, const struct request *q, uint32_t n, enum exec_outcome *ret_outcome);
/* One request of any kind. */
enum exec_outcome run_one(struct session *s, const struct request *q, const struct command *cmd);

/* ---- between the executor's files ---- */

#define LARGE_COMMAND (64u << 10) /* from here on it is looked at whether the log takes it */

/* Everything that is refused before a handler runs (precheck.c). True: an error was written, or the command
 * is parked. */
bool exec_refuse(struct exec *x);
/* As exec_refuse_large, for a command whose keys and size are known (size_limits.c). */
bool exec_refuse_bytes(struct exec *x, const struct command_keys *keys, uint64_t bytes);

#endif
