/* Support for relaying a client to another node: the client's identity on the receiving side, half-close, and
 * replacing the callbacks of a connection. On the connection's worker, unless noted. */
#ifndef GM_IO_CONN_RELAY_H
#define GM_IO_CONN_RELAY_H

#include "base/listener_policy.h"
#include "io/conn.h"

#define CONN_ORIGIN_CONSOLE "console:0" /* as conn_origin.local */

/* A client, as the node that accepted its connection sees it. */
struct conn_origin {
    uint32_t node_id;              /* that node */
    uint8_t ip[16];                /* conn_peer_ip */
    bool is_local, is_tls;         /* conn_peer_is_loopback, conn_is_tls */
    char peer[128];                /* conn_peer_text */
    char local[128];               /* conn_local_text */
    char certificate[256];         /* conn_peer_certificate_name; "" if there is none */
    bool has_session;              /* that node has served it so far, and sends the session's state first */
    struct listener_policy policy; /* with a session: of the listener that accepted it */
};

/* A relayed client may use an id that it got on another node, which must not name a stranger here. Call before
 * the workers start. */
void conn_randomize_redis_ids(uint32_t random);

/* Fills in everything but node_id. */
void conn_describe_origin(const struct conn *c, struct conn_origin *ret);
/* From now on, the functions named above describe this client instead of the socket. Copies `origin`. */
void conn_set_origin(struct conn *c, const struct conn_origin *origin);
const struct conn_origin *conn_get_origin(const struct conn *c); /* borrowed; NULL if not set */

/* Replaces the callbacks with others of the same protocol, and runs their `open`. The old `closed` is not
 * called. If `open` fails, returns its error and keeps the old callbacks. */
int conn_switch(struct conn *c, const struct conn_ops *ops, void *arg);

/* The end of the peer's input calls `hangup`, perhaps repeatedly, and leaves the connection open. `input` must always consume
 * everything. */
void conn_allow_half_close(struct conn *c);
/* Shuts down the sending side after the pending output. Input continues. */
void conn_end_output(struct conn *c);

/* Counts a client's socket that no listener counts against sockets_max. False if none is left. Any thread. */
bool workers_acquire_socket(struct workers *ws);
void workers_release_socket(struct workers *ws);
/* Makes the close of the socket send a reset, and no close_notify before it. */
void conn_reset_on_close(struct conn *c);

#endif
