/* The header of a tunnel (client_tunnel.h) identifies its client. Pure; any thread.
 *
 *   u8 flags | 16 bytes IP address | peer address | local address | certificate name
 *
 * The flags are 1: local, 2: TLS and 4: has a session. The three strings have a uvarint length. The node id
 * comes from the hello. */
#ifndef GM_CLUSTER_BUS_TUNNEL_HEADER_H
#define GM_CLUSTER_BUS_TUNNEL_HEADER_H

#include "io/conn_relay.h"

void tunnel_header_put(struct buf *out, const struct conn_origin *origin);
int tunnel_header_get(struct slice header, struct conn_origin *ret); /* 0 or ERR_MALFORMED */

#endif
