/* An RPC connection to any node of another cluster. It connects on demand and tries the addresses in turn.
 * Calls have no timeout of their own: they fail when the server's heartbeats stop. On one worker. */
#ifndef GM_CLUSTER_WAN_CLIENT_H
#define GM_CLUSTER_WAN_CLIENT_H

#include "cluster/bus/bus.h"
#include "cluster/wan/message.h"

/* Limits the bytes received by all clients that share it. Both members are atomic. */
struct wan_throttle {
    uint64_t rate;    /* per second; 0: no limit */
    uint64_t paid_us; /* no request is sent before this time */
};

struct wan_client_options {
    struct worker *worker;
    struct tls *tls;               /* borrowed */
    struct wan_throttle *throttle; /* borrowed; may be NULL */
    unsigned first_address;        /* modulo their number */
};

struct wan_client *wan_client_new(const struct wan_client_options *options);
/* Pending calls end with ERR_CANCELLED before it returns. Not from a `done`. NULL is fine. */
void wan_client_free(struct wan_client *c);

/* `addresses` is comma-separated, and applies from the next connection on. */
void wan_client_set_peer(struct wan_client *c, const char *addresses, const uint8_t own_id[16],
                         const uint8_t peer_id[16]);

/* The response size that a caller should not exceed. */
size_t wan_client_response_max(const struct wan_client *c);

/* Uses only call->done, and never calls it from here. A call waits while the expected sizes of the responses
 * in flight fill the window. */
void wan_call(struct wan_client *c, enum wan_type type, struct slice payload, size_t expected_bytes,
              struct bus_call *call);

#endif
