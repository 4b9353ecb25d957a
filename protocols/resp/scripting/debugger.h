/* The Lua debugger: SCRIPT DEBUG, as used by `redis-cli --ldb`.
 *
 *   1. SCRIPT DEBUG YES or SYNC marks the connection. Its next EVAL starts a debugging session.
 *   2. With YES, the process forks after locking the script's partitions. The child has the connection
 *      and a copy of the keys, and never appends. With SYNC, it is a long-running script (busy_script.h).
 *   3. The script stops in a line hook. The reply to each debugger command is one array of lines.
 *   4. The line <endsession> and the script's reply follow, and the connection closes.
 *
 * Runs on the script's worker. */
#ifndef GM_RESP_SCRIPTING_DEBUGGER_H
#define GM_RESP_SCRIPTING_DEBUGGER_H

#include "protocols/resp/scripting/lua_sandbox.h"

enum debug_mode { DEBUG_OFF, DEBUG_FORKED, DEBUG_SYNC, DEBUG_REFUSED };

/* Records that SCRIPT DEBUG was rejected, for example by an ACL. redis-cli hides the error and sends its
 * EVAL, which must then fail instead of running for real. */
void debugger_refused(struct exec *x);

/* Wraps EVAL and EVALSHA on a marked connection. The script runs only under the debugger. */
void debugger_eval(struct exec *x, void (*eval)(struct exec *x));
/* Call with the script's partitions locked. Returns false if a child runs the script or an error was
 * written. */
bool debugger_begin(struct exec *x, struct lua_vm *h);
/* Call after writing the script's reply. Does not return in a child. */
void debugger_end(struct exec *x, struct lua_vm *h);

/* CLIENT KILL calls this for each connection of a worker. If c watches a forked session that matches `user`
 * (empty: any) and `ids` (none: any), kills the session and returns true. */
bool debugger_kill(struct conn *c, struct slice user, const uint64_t *ids, uint32_t ids_count);

/* The remaining functions require a script that is being debugged. */
bool debugger_is_forked(const struct debugger *d);
bool debugger_is_child_process(void);
/* The hook raises an error at every line now. */
bool debugger_is_raising(const struct debugger *d);
/* Returns true if it wrote a reply for the script's command, which then must not run. */
bool debugger_intercept(const struct debugger *d, struct exec *x);
void debugger_log_command(struct debugger *d, const struct slice *argv, uint32_t argc);
void debugger_log_error(struct debugger *d, const char *why);
void debugger_log_reply(struct debugger *d, struct slice reply);
/* redis.debug, with the values on the stack, and redis.breakpoint. */
void debugger_log_values(struct debugger *d, lua_State *L);
void debugger_break(struct debugger *d);

#endif
