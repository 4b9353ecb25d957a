/* Node-wide conditions that stop Redis writes, independent of partition state. Any thread. */
#ifndef GM_RESP_ADMIN_WRITE_BLOCKERS_H
#define GM_RESP_ADMIN_WRITE_BLOCKERS_H

#include <stdbool.h>
#include <stdint.h>

struct exec;
struct resp_front;

/* Commands that add data to this database get -OOM. MEMORY_POOL_SHARED: to those without their own limit. */
bool resp_is_out_of_memory(const struct resp_front *f, uint32_t db);
bool resp_evicts_any_key(const struct resp_front *f); /* some allkeys policy has a limit */
bool resp_is_paused(const struct resp_front *f);      /* by CLIENT PAUSE */

/* Whether deleted values are still being freed in the background. */
bool resp_is_freeing(const struct resp_front *f);
/* Call before rejecting a command for resp_is_out_of_memory, whose measurements are up to 100 ms old, and
 * with no partition locked. Measures again. Returns true if the command is parked, because memory is still
 * short but is being freed. On the command's worker. */
bool resp_await_memory(struct exec *x, uint32_t db);

#endif
