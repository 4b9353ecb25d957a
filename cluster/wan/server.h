/* Accepts RPC connections from another cluster. A connection takes no more requests while too many are
 * running or its output is full, so a slow client costs bounded memory. On the listener's worker. */
#ifndef GM_CLUSTER_WAN_SERVER_H
#define GM_CLUSTER_WAN_SERVER_H

#include "cluster/wan/message.h"
#include "io/conn.h"

/* May be copied. Each request is answered exactly once. */
struct wan_request {
    uint64_t conn_id, id;
    uint16_t type;
    uint8_t sender[16], receiver[16]; /* cluster ids */
};

/* The listener's argument. */
struct wan_server {
    void (*handle)(struct wan_server *s, const struct wan_request *q, struct slice payload);
    bool (*is_available)(struct wan_server *s); /* if not, clients are disconnected and try another node */
};

extern const struct conn_ops wan_server_ops;

void wan_respond(const struct wan_request *q, int err, struct slice payload);

#endif
