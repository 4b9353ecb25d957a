/* Handles long-running scripts and functions, which pass through these phases:
 *
 *   1. The script has exclusive use of its worker.
 *   2. After 250 us it runs the worker's event loop every 50 us (nested_loop.h, script_watchdog.h).
 *      It reserves its partitions' keys but locks them only for commands, so Kafka and AMQP continue.
 *   3. After resp.busy_reply_threshold it is busy: the whole node replies BUSY, except to the few
 *      commands that Redis allows. SCRIPT KILL or FUNCTION KILL stops it unless it has written.
 *   4. Once every worker has seen that, no client changes keys, and expiry and eviction stop. Until its
 *      first write, the script then releases its partitions for each loop iteration and reacquires them
 *      for its next command, so snapshots and leader changes proceed. It cannot do so inside EXEC,
 *      which owns the partitions.
 *
 * Call on the script's worker unless noted. */
#ifndef GM_RESP_SCRIPTING_BUSY_SCRIPT_H
#define GM_RESP_SCRIPTING_BUSY_SCRIPT_H

#include "protocols/resp/exec.h"

#define BUSY_SCRIPT "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
#define BUSY_LOST "ERR the script was aborted: its partition was lost while it ran. It has changed nothing"

struct busy;
struct lua_vm;

struct busy *busy_new(void);
void busy_free(struct busy *b);

/* Any thread. */
static inline bool busy_is_on(const struct resp_front *f)
{
    return __atomic_load_n(&f->busy_count, __ATOMIC_SEQ_CST) != 0;
}

/* Call periodically while a script runs. */
void busy_poll(struct lua_vm *h);
/* Runs one iteration of the worker's loop, waiting up to wait_ms. The watchdog thread also calls it. */
void busy_serve(struct lua_vm *h, unsigned wait_ms);
/* The error message for a killed script. */
const char *busy_why_killed(const struct lua_vm *h);
/* Call before each command of a script with a long_run. If it cannot reacquire its partitions, kills it and
 * returns false. */
bool busy_reacquire(struct lua_vm *h);
/* Call after such a script. Returns false if it lost its partitions; its result must then not be sent. */
bool busy_end(struct lua_vm *h);

/* For a command that came while a script was busy. True: BUSY was written. Any worker. */
bool busy_refuse(struct exec *x);
/* Replies with the busy function's name, command and duration, or null. Any worker. */
void busy_reply_running(struct exec *x);

#endif
