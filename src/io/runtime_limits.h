/* Limits that change while listeners and connections are open. */
#ifndef GM_IO_RUNTIME_LIMITS_H
#define GM_IO_RUNTIME_LIMITS_H

#include "io/listener.h"

/* Applies to new connections. Any thread. */
void listener_set_max_connections(struct listener *l, uint32_t max);
/* Overrides conn_ops.output_hard_max for one connection; 0 restores it. On the connection's worker. */
void conn_set_output_hard_max(struct conn *c, size_t bytes);
/* conn_output_pending without a file that is being sent. On the connection's worker. */
size_t conn_output_in_memory(struct conn *conn);

#endif
