/* RPC messages between two clusters: the frames of cluster/bus/wire.h over TLS, LZ4-compressed where that
 * pays. A request's payload begins with the ids of the sending and the receiving cluster. Pure.
 *
 * src/server/link/private.h and cluster/replicate/link_source.c describe the rest of each payload. */
#ifndef GM_CLUSTER_WAN_MESSAGE_H
#define GM_CLUSTER_WAN_MESSAGE_H

#include "base/buf.h"

enum { WAN_MESSAGE_MAX = 160 << 20, WAN_FRAME_MAX = WAN_MESSAGE_MAX + 1024 };

/* The numbers are on the wire. */
enum wan_type {
    WAN_HEARTBEAT, /* from the server, once per second */
    WAN_STATUS,
    WAN_ATTACH,
    WAN_POINT,
    WAN_DEMOTE,
    WAN_PROMOTION_POINT,
    WAN_LOG,
};

struct wan_message {
    uint16_t type;
    uint64_t id; /* a response has its request's */
    int err;     /* of a response, whose payload is then a text */
    struct slice payload;
};

void wan_message_put(struct buf *out, const struct wan_message *m);
/* As frame_decode. The payload points into `in` or `scratch`. */
int wan_message_get(struct slice in, struct buf *scratch, struct wan_message *ret, size_t *ret_used);

#endif
