/* Runs the worker's event loop (worker_serve_others) from inside a long command that cannot be suspended: a
 * script, DEBUG SLEEP, or a slow command that runs in place (slow_command.h).
 *
 * The nested loop serves clients of other protocols. RESP commands on that worker wait, because they need
 * state that the long command is using. Once a script is busy (busy_script.h), the whole node reads RESP commands
 * and rejects most of them. A worker therefore runs at most one nested loop. Call on the session's worker. */
#ifndef GM_RESP_SCRIPTING_NESTED_LOOP_H
#define GM_RESP_SCRIPTING_NESTED_LOOP_H

#include "protocols/resp/exec.h"

/* x has all partitions that its session holds. */
void nested_loop_begin(struct exec *x);
/* Runs one iteration, waiting up to wait_ms for events. Afterwards the command holds only a reservation on
 * its partitions' keys (partition/suspend_with_locked_keys.h). Each of the next three functions retakes the locks. */
void nested_loop_serve(struct exec *x, unsigned wait_ms);
void nested_loop_lock(struct exec *x);
int nested_loop_leave(struct exec *x); /* as exec_leave */
void nested_loop_end(struct exec *x);

/* Calls fn on a background thread that may use the keyspaces of x's guards, but holds no lock. Runs the loop
 * until it has returned. It may be called within a nested loop of the same session. */
void nested_loop_run_unlocked(struct exec *x, void (*fn)(void *arg), void *arg);

/* DEBUG SLEEP outside of scripts: commands of the whole node wait meanwhile. */
void nested_loop_sleep(struct exec *x, uint64_t us);

/* How to handle a session's next commands while any worker is in a nested loop. */
enum nested_loop_verdict { NESTED_LOOP_RUN, NESTED_LOOP_WAIT, NESTED_LOOP_BUSY };
enum nested_loop_verdict nested_loop_verdict(const struct session *s);

/* For mail that assumes no command is running on the worker. If one is, returns true and redelivers the mail
 * after it. */
bool nested_loop_defers(struct resp_worker *w, struct mail *m);

#endif
