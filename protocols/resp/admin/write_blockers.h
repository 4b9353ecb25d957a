/* Node-wide conditions that stop Redis writes, independent of partition state. Any thread. */
#ifndef GM_RESP_ADMIN_WRITE_BLOCKERS_H
#define GM_RESP_ADMIN_WRITE_BLOCKERS_H

#include <stdbool.h>

struct exec;
struct resp_front;

bool resp_is_out_of_memory(const struct resp_front *f); /* commands that add data get -OOM */
bool resp_evicts_any_key(const struct resp_front *f);   /* an allkeys policy and a limit are set */
bool resp_is_paused(const struct resp_front *f);        /* by CLIENT PAUSE */

/* Whether deleted values are still being freed in the background. */
bool resp_is_freeing(const struct resp_front *f);
/* Call before rejecting a command for resp_is_out_of_memory, whose measurements are up to 100 ms old, and
 * with no partition locked. Measures again. Returns true if the command is parked, because memory is still
 * short but is being freed. On the command's worker. */
bool resp_await_memory(struct exec *x);

#endif
