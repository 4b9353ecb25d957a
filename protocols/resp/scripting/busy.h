/* Scripts and functions that run long. One goes through these phases:
 *
 *   1. It has its worker to itself.
 *   2. After 250 us the worker's loop turns from within it every 50 us (nested_loop.h, script_watchdog.h). It keeps
 *      the keys of its partitions, but their locks only for its commands, so Kafka and AMQP go on.
 *   3. After resp.busy_reply_threshold it is busy: commands of the whole node are answered BUSY, but for the
 *      few that Redis allows then. SCRIPT KILL or FUNCTION KILL ends it unless it has written.
 *   4. Once every worker knows that, no client changes keys any more; expiry and eviction rest. While the script
 *      has written nothing it then leaves its partitions for each turn and enters them again for its next
 *      command, so that snapshots and changes of leader go on. Not within EXEC, whose partitions they are.
 *
 * On the script's worker, unless said otherwise. */
#ifndef GM_RESP_SCRIPTING_BUSY_H
#define GM_RESP_SCRIPTING_BUSY_H

#include "protocols/resp/exec.h"

#define BUSY_SCRIPT "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
#define BUSY_LOST "ERR the script was aborted: its partition was lost while it ran. It has changed nothing"

struct busy;
struct lua_home;

struct busy *busy_new(void);
void busy_free(struct busy *b);

/* Any thread. */
static inline bool busy_is_on(const struct resp_front *f)
{
    return __atomic_load_n(&f->busy_count, __ATOMIC_SEQ_CST) != 0;
}

/* Now and then while a script runs. */
void busy_look(struct lua_home *h);
/* A turn of the worker's loop that waits so long for events. Also on the watchdog's thread. */
void busy_serve(struct lua_home *h, unsigned wait_ms);
/* The error of one that was killed. */
const char *busy_why_killed(const struct lua_home *h);
/* Before a command of a script that has a long_run. False: it has not got its partitions again, and is killed. */
bool busy_hold(struct lua_home *h);
/* Behind such a script. False: its partitions were lost, and what it has read must not be answered. */
bool busy_end(struct lua_home *h);

/* For a command that came while a script was busy. True: BUSY was written. Any worker. */
bool busy_refuse(struct exec *x);
/* A function that is busy: name, command and time; null without. Any worker. */
void busy_reply_running(struct exec *x);

#endif
