/* A thread that runs a worker's loop while a script is inside one long call of a Lua library (a pattern
 * that backtracks, a sort, the garbage collector), where Lua calls no hook.
 *
 * The script's thread releases the worker whenever it runs Lua code, and acquires it before it touches
 * anything but its interpreter. When the worker stays released for a millisecond, the watchdog acquires it
 * and serves its connections until the script asks for it again. It sleeps while no scripts run.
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
