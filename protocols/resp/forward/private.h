/* State shared by relay.c (the node that accepts a client) and accept_on_primary.c (the primary). */
#ifndef GM_RESP_FORWARD_PRIVATE_H
#define GM_RESP_FORWARD_PRIVATE_H

#include <stdatomic.h>

#include "cluster/bus/client_tunnel.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/primary/primary.h"

/* Used only on its worker. */
struct forward_worker {
    struct forward *forward; /* borrowed */
    struct worker *worker;   /* borrowed */
    struct list waiting;     /* relays without a tunnel, oldest first */
    struct list established; /* relays with one */
    struct list finishing;   /* relays to a former primary */
    struct io_timer timer;   /* runs while there are relays */
    uint32_t target;         /* the node that established relays and dials lead to; 0: none */
    uint64_t last_tunnel_us; /* when the latest tunnel was established */
    unsigned dials;
    bool stopped; /* the bus may be closed */
};

struct forward {
    struct resp_front *front;       /* borrowed */
    struct bus *bus;                /* borrowed until forward_stop */
    struct forward_worker *workers; /* owned array: the workers that serve clients */
    unsigned workers_count;
    struct conn_ops session_ops;
    unsigned next_worker; /* gets the next tunnel; used on the control worker */
    _Atomic uint64_t outgoing, incoming, refused, interrupted;
    /* Reads from the tunnels of sessions that were handed over; those whose writes this replica has applied. */
    _Atomic uint64_t relayed_replies, confirmed_replies;
};

/* forward.c */
/* The node at the other end of a tunnel is not fenced, and the bus reaches it. */
bool forward_node_is_up(const struct forward_worker *w, uint32_t node_id);

/* relay.c */
void forward_relays_init(struct forward_worker *w);
void forward_relays_stop(struct forward_worker *w);
/* Pauses the session's input until the primary has the session, or until it goes on here. False: it cannot move. */
bool forward_start_handover(struct forward *fw, struct session *s);

/* accept_on_primary.c */
void forward_serve_init(struct forward *fw);
/* This node is the primary, or is opening the keys or handing them over. Commands wait in those states. */
bool forward_serves_here(const struct forward *fw);
/* Turns the connection into a session, as conn_switch does. */
int forward_serve(struct forward *fw, struct conn *c);

#endif
