/* The forwarding listener (resp.forward_listen). A connection becomes a session on the primary: directly if
 * this node is the primary, and otherwise through a tunnel (cluster/bus/client_tunnel.h).
 *
 * Life cycle, on the main thread: forward_new before the workers and the bus start, forward_stop before
 * bus_close, and forward_free after workers_stop. The last two accept NULL. */
#ifndef GM_RESP_FORWARD_FORWARD_H
#define GM_RESP_FORWARD_FORWARD_H

#include "protocols/resp/resp.h"

struct forward;

/* Borrows both. `bus` is NULL on a standalone node. */
struct forward *forward_new(struct resp_front *front, struct bus *bus);
void forward_stop(struct forward *fw);
void forward_free(struct forward *fw);

/* For a listener whose `arg` is the struct forward. */
extern const struct conn_ops forward_listener_ops;

/* This node is standalone, or is the primary and has a lease. Any thread. */
bool forward_is_primary(const struct forward *fw);

#endif
