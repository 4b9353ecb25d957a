/* The debugger of scripts: SCRIPT DEBUG, as `redis-cli --ldb` uses it.
 *
 *   1. SCRIPT DEBUG YES or SYNC marks the connection. Its next EVAL is a session.
 *   2. With YES the process forks once the script has its partitions. The child has the connection
 *      and a copy of the keys, and never appends. With SYNC the script runs as a long one (busy.h).
 *   3. The script stops in a line hook. Each command of the client gets one array of lines.
 *   4. The line <endsession> and the script's reply follow, and the connection ends.
 *
 * On the script's worker. */
#ifndef GM_RESP_SCRIPTING_DEBUGGER_H
#define GM_RESP_SCRIPTING_DEBUGGER_H

#include "protocols/resp/scripting/lua_state.h"

enum debug_mode { DEBUG_OFF, DEBUG_FORKED, DEBUG_SYNC, DEBUG_REFUSED };

/* SCRIPT DEBUG was refused, by a user's rules for one. redis-cli hides that and sends its EVAL, which
 * then fails instead of running for real. */
void debugger_refused(struct exec *x);

/* Around EVAL and EVALSHA of a marked connection. The script does not run unless it is debugged. */
void debugger_eval(struct exec *x, void (*eval)(struct exec *x));
/* The script has its partitions. False: it does not run here; a child runs it, or an error was written. */
bool debugger_begin(struct exec *x, struct lua_home *h);
/* The script's reply was written. A child does not return. */
void debugger_end(struct exec *x, struct lua_home *h);

/* CLIENT KILL, for each connection of a worker. True: it stands for a forked session of this user (empty: any)
 * and one of these clients (none: any), which ends. */
bool debugger_kill(struct conn *c, struct slice user, const uint64_t *ids, uint32_t ids_count);

/* The rest is for a script that has a debugger. */
bool debugger_is_forked(const struct debugger *d);
/* The hook raises an error at every line now. */
bool debugger_is_raising(const struct debugger *d);
/* True: the command of the script is answered and must not run. */
bool debugger_answers(const struct debugger *d, struct exec *x);
void debugger_note_command(struct debugger *d, const struct slice *argv, uint32_t argc);
void debugger_note_refusal(struct debugger *d, const char *why);
void debugger_note_reply(struct debugger *d, struct slice reply);
/* redis.debug, with the values on the stack, and redis.breakpoint. */
void debugger_note_values(struct debugger *d, lua_State *L);
void debugger_break(struct debugger *d);

#endif
