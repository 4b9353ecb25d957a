/* A thread that runs a worker's loop while a script is inside one long call of a Lua library (a pattern
 * that backtracks, a sort, the garbage collector), where Lua calls no hook.
 *
 * The script's thread releases the worker whenever it runs Lua code, and acquires it before it touches
 * anything but its interpreter. The watchdog sleeps on a timer of 2 ms, which releases restart at most once
 * per millisecond. If the timer expires while the worker is released, the watchdog acquires the worker and
 * serves its connections until the script asks for it again.
 *
 * All functions are for the worker's own thread. */
#ifndef GM_RESP_SCRIPTING_SCRIPT_WATCHDOG_H
#define GM_RESP_SCRIPTING_SCRIPT_WATCHDOG_H

struct lua_vm;
struct script_watchdog;

/* Both are idempotent, since a Lua error may skip a call. The first release starts the thread. */
void script_release_worker(struct lua_vm *h);
void script_acquire_worker(struct lua_vm *h);
/* No script may be running. NULL is allowed. */
void script_watchdog_free(struct script_watchdog *d);

#endif
