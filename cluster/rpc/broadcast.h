/* One request to several nodes, and their replies.
 *
 * The owner zeroes the struct, sets the options, adds nodes and calls broadcast_send. From then until
 * `done` or broadcast_cancel, only the sending worker may use it. */
#ifndef GM_CLUSTER_RPC_BROADCAST_H
#define GM_CLUSTER_RPC_BROADCAST_H

#include "cluster/bus/bus.h"
#include "cluster/topology/topology.h"

struct broadcast_target {
    uint32_t node_id;
    uint64_t node_epoch;
    bool answered;
    struct buf reply; /* owned; empty unless answered */
    /* private */
    struct broadcast *broadcast;
    struct bus_call call;
    uint64_t retry_us; /* 0: a call is in flight */
    bool finished;
};

struct broadcast {
    struct bus *bus; /* borrowed */
    enum bus_type type;
    struct buf request;  /* owned */
    uint32_t timeout_ms; /* of one call */
    /* Polled for each node that has not answered. Failed calls are retried until it returns false,
     * which also abandons a call in flight. NULL: each node is called once. */
    bool (*keep_trying)(struct broadcast *b, const struct broadcast_target *t);
    void (*done)(struct broadcast *b); /* never from within broadcast_send; may free the broadcast */
    /* read-only for the owner */
    struct broadcast_target *targets; /* owned */
    unsigned count, pending;
    struct io_timer timer;
};

void broadcast_add(struct broadcast *b, const struct topo_node *n);
/* Adds all nodes that are not fenced, except `self`. */
void broadcast_add_peers(struct broadcast *b, const struct topology *v, uint32_t self);
/* On worker `w`. False: there are no targets, and `done` will not run. */
bool broadcast_send(struct broadcast *b, struct worker *w);
void broadcast_cancel(struct broadcast *b); /* in any state; `done` will not run */
void broadcast_fini(struct broadcast *b);   /* with no call pending; zeroes it */

#endif
