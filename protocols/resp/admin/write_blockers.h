/* Node-wide conditions that stop Redis writes, independent of partition state. Any thread. */
#ifndef GM_RESP_ADMIN_WRITE_BLOCKERS_H
#define GM_RESP_ADMIN_WRITE_BLOCKERS_H

#include <stdbool.h>

struct resp_front;

bool resp_is_out_of_memory(const struct resp_front *f); /* commands that add data get -OOM */
bool resp_is_paused(const struct resp_front *f);        /* by CLIENT PAUSE */

#endif
