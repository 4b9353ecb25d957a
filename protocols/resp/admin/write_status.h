/* What keeps Redis clients of this node from writing, beside partitions. Any thread. */
#ifndef GM_RESP_ADMIN_WRITE_STATUS_H
#define GM_RESP_ADMIN_WRITE_STATUS_H

#include <stdbool.h>

struct resp_front;

bool resp_is_out_of_memory(const struct resp_front *f); /* what adds data gets -OOM */
bool resp_is_paused(const struct resp_front *f);        /* by CLIENT PAUSE */

#endif
