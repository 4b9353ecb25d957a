/* An administrator's wish for the replicas of a partition, in their order of preference (rule 23,
 * reassignments). It is a setting of the topology, from level 3 on. The controller moves replicas
 * until the partition is as wished, and leaves it so. It passes over a wish for as long as one of its
 * nodes is lost or to be emptied, or the cluster's factor is another. Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_REASSIGNMENT_H
#define GM_CLUSTER_TOPOLOGY_REASSIGNMENT_H

#include "base/features.h"
#include "cluster/topology/topology.h"

struct topo_reassignment {
    struct topo_replica_set replicas;
    struct topo_replica_set origin; /* where a move that is cancelled goes back to */
};

/* How many replicas each partition has: as `asked` (0: 3), or as there are nodes that may have one. */
unsigned topo_effective_factor(const struct topology *v, unsigned asked);
/* False: there is none, or the topology shows that it is passed over. */
bool topo_reassignment_get(const struct topology *v, uint32_t partition, unsigned factor,
                           struct topo_reassignment *ret);
bool topo_reassignment_is_met(const struct topo_reassignment *w, const struct topo_partition *p);
void topo_cmd_reassignment(struct buf *out, uint32_t partition, const struct topo_reassignment *w);
bool topo_set_same_order(const struct topo_replica_set *a, const struct topo_replica_set *b);

#endif
