/* Tunnels: separate connections to a peer's bus port, each of which carries one client's byte stream. They use
 * the TLS settings and the secret of the bus, but share no socket or buffer with replication.
 *
 *   dialer     FRAME_TUNNEL   its hello
 *   acceptor   FRAME_HELLO    its hello
 *   dialer     FRAME_PROOF    its proof, then the header (tunnel_header.h)
 *   acceptor   FRAME_PROOF    its proof; or it closes the connection to decline
 *
 * Unframed bytes follow. Both proofs cover the header, as a suffix of the dialer's hello. The acceptor's
 * handshake is in link.c and runs on the control worker. It accepts only members of its cluster. */
#ifndef GM_CLUSTER_BUS_CLIENT_TUNNEL_H
#define GM_CLUSTER_BUS_CLIENT_TUNNEL_H

#include "cluster/bus/bus.h"
#include "io/conn_relay.h"

/* Runs on the control worker and takes `socket`. To accept the tunnel, write `greeting` to it first. `origin`
 * and `greeting` are valid during the call. */
typedef void bus_tunnel_handler(void *arg, struct conn_socket socket, const struct conn_origin *origin,
                                struct slice greeting);
void bus_handle_tunnels(struct bus *b, bus_tunnel_handler *fn, void *arg); /* before bus_start */

/* At least one bus connection to this node is up. Any thread. */
bool bus_reaches(struct bus *b, uint32_t node_id);

struct bus_tunnel_dial;

struct bus_tunnel_options {
    uint32_t node_id;
    struct conn_origin origin;
    bool former_secret; /* use cluster.former_secret, if it is set */
    /* Takes over the established tunnel (conn_switch). Its `open` must succeed. */
    const struct conn_ops *ops;
    void (*failed)(void *arg);
    void *arg;
};

/* On `w`. Returns NULL if the node is not connected. Otherwise `open` or `failed` runs later and ends the dial.
 * The caller enforces a timeout, and cancels its dials before bus_close. */
struct bus_tunnel_dial *bus_tunnel_dial(struct bus *b, struct worker *w,
                                        const struct bus_tunnel_options *options);
void bus_tunnel_cancel(struct bus_tunnel_dial *d);

#endif
