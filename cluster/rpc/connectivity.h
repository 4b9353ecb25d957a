/* Detects partial network partitions: two nodes that both stay active, because they reach the controller,
 * but of which one cannot connect to the other. Such a direction is a *cut*.
 *
 * Each node samples its own bus connections. While it has cuts, it reports them to the nodes that it
 * reaches. A report (BUS_CUTS) is a sequence of be32 from | be32 to, and expires unless it is repeated.
 *
 * Sampling runs on the control worker. Any thread may query; NULL (a standalone node) has no cuts. */
#ifndef GM_CLUSTER_RPC_CONNECTIVITY_H
#define GM_CLUSTER_RPC_CONNECTIVITY_H

#include "cluster/bus/bus.h"
#include "cluster/topology/topology.h"

enum { CONNECTIVITY_CUTS_MAX = 256 };

struct connectivity;

struct connectivity_options {
    struct worker *control; /* borrowed, as are the bus and the topology */
    struct bus *bus;
    struct topology_store *topology;
    bool (*has_lease)(void *arg); /* called on any thread */
    uint32_t (*failure_timeout_ms)(void *arg);
    void *arg;
};

struct network_cut {
    uint32_t from, to; /* node `from` cannot connect to node `to` */
};

/* On the main thread. Create it before bus_start, stop it before bus_close while the workers run, and
 * free it after they have stopped. */
struct connectivity *connectivity_new(const struct connectivity_options *options);
void connectivity_start(struct connectivity *c);
void connectivity_stop(struct connectivity *c);
void connectivity_free(struct connectivity *c);

/* Returns the number of cuts that this node has or was told of. */
unsigned connectivity_cuts(struct connectivity *c, struct network_cut ret[CONNECTIVITY_CUTS_MAX]);
/* Whether clients should use other nodes: this one is cut from a node that has no more cuts than itself.
 * One faulty node therefore does not affect its peers. Never true on the controller. */
bool connectivity_is_impaired(struct connectivity *c);

enum connectivity_direction { CONNECTIVITY_OUT, CONNECTIVITY_IN };
/* Whether requests to or from the node should fail instead of waiting for a failover: the cut has lasted,
 * or this node has been without a lease for long (then for every `node`, including 0). */
bool connectivity_is_lost(struct connectivity *c, uint32_t node, enum connectivity_direction direction);

#endif
