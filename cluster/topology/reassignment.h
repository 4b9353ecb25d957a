/* A replica assignment that an administrator requested for a partition, in order of preference (rule 23,
 * reassignments). It is a topology setting, from level 3 on. The controller moves replicas until the
 * partition matches, and keeps it that way. It ignores the request while one of its nodes is lost or being
 * drained, or while the partition's replication factor differs. Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_REASSIGNMENT_H
#define GM_CLUSTER_TOPOLOGY_REASSIGNMENT_H

#include "base/features.h"
#include "cluster/topology/topology.h"

struct topo_reassignment {
    struct topo_replica_set replicas;
    struct topo_replica_set origin; /* restored if the reassignment is cancelled */
};

/* Replicas per partition: `asked` (0 means 3), limited to the number of nodes that can host one. */
unsigned topo_effective_factor(const struct topology *v, unsigned asked);
/* Whether the cluster has the nodes for more of the requested replicas than its replication factor gives.
 * Such a request is refused. Kafka and RabbitMQ also limit these settings to the number of nodes. */
bool topo_factor_is_below(const struct topology *v, int64_t replicas);
#define TOPO_FACTOR_TOO_LOW "exceeds cluster.replication_factor, which applies to this topic or queue"
/* The same for min.insync.replicas in a topic's configuration, unless it has its own factor. */
bool topo_factor_is_below_min_insync(const struct topology *v, const struct topo_topic *t);
/* Returns false if there is no request or the topology shows that it is ignored. `factor` is the cluster's. */
bool topo_reassignment_get(const struct topology *v, uint32_t partition, unsigned factor,
                           struct topo_reassignment *ret);
bool topo_reassignment_is_met(const struct topo_reassignment *w, const struct topo_partition *p);
void topo_cmd_reassignment(struct buf *out, uint32_t partition, const struct topo_reassignment *w);
void topo_cmd_reassignment_end(struct buf *out, uint32_t partition);
uint32_t topo_reassignment_partition(struct slice setting); /* UINT32_MAX: it is another setting */
/* u8 count | be32 nodes */
void topo_put_nodes(struct buf *out, const struct topo_replica_set *set);
void topo_read_nodes(struct reader *r, struct topo_replica_set *set);
bool topo_set_same_order(const struct topo_replica_set *a, const struct topo_replica_set *b);

#endif
