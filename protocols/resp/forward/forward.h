/* The forwarding listener (resp.forward_listen). A connection becomes a session on the primary: directly if
 * this node is the primary, and otherwise through a tunnel (cluster/bus/client_tunnel.h). A replica's ordinary
 * listener uses a tunnel from a client's first write on (replica_clients.c).
 *
 * Life cycle, on the main thread: forward_new before the workers and the bus start, forward_stop before
 * bus_close, and forward_free after workers_stop. The last two accept NULL. */
#ifndef GM_RESP_FORWARD_FORWARD_H
#define GM_RESP_FORWARD_FORWARD_H

#include "protocols/resp/resp.h"

struct exec;
struct forward;
struct session;

/* Borrows both. `bus` is NULL on a standalone node. */
struct forward *forward_new(struct resp_front *front, struct bus *bus);
void forward_stop(struct forward *fw);
void forward_free(struct forward *fw);

/* For a listener whose `arg` is the struct forward. */
extern const struct conn_ops forward_listener_ops;

/* This node is standalone, or is the primary and has a lease. Any thread. */
bool forward_is_primary(const struct forward *fw);

/* ---- on the session's worker ---- */

/* In primary mode, before a command runs. True: it is parked, until its session is on the primary or until this
 * replica has the writes that it must see. */
bool forward_intercept(struct exec *x);
/* For a session that was handed over: true after answering a command that is meant for the client's node. */
bool forward_refuse_node_command(struct exec *x);
bool forward_has_accepted(const struct session *s); /* it came through a forwarding listener or a tunnel */
void forward_cancel_handover(struct session *s);    /* it closes */
void forward_note_primary(struct resp_front *f);    /* call several times a second */

#endif
