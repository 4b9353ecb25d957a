/* Topology checks that retention and compaction make before they remove a topic's records. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_TOPIC_CLEANUP_POLICY_H
#define GM_CLUSTER_TOPOLOGY_TOPIC_CLEANUP_POLICY_H

#include "cluster/topology/topology.h"
#include "partition/partition.h"

/* cleanup.policy is already validated: it contains "compact", "delete", both or neither. */
static inline bool topo_topic_drops_old_records(const struct topo_topic *t)
{
    struct slice policy = topo_topic_config(t, "cleanup.policy");

    return policy.data == NULL || memmem(policy.data, policy.len, "delete", strlen("delete")) != NULL;
}

struct topo_pinned {
    const struct topology *view; /* both borrowed until topology_unpin */
    const struct topo_topic *topic;
};

/* Pins the view with the topic's current settings. Returns false without pinning if the topic was deleted, or
 * if the node has no lease, so that its view may lack an acknowledged change (rule 17, metadata). */
static inline bool topo_topic_pin_current(struct topology_store *store, const struct partitions *ps,
                                          struct slice name, uint64_t id, struct topo_pinned *ret)
{
    const struct topology *v;
    const struct topo_topic *t;

    if (!partitions_lease_ok(ps))
        return false;
    v = topology_pin(store);
    t = topo_topic_find(v, name);
    if (t == NULL || t->id != id) {
        topology_unpin(store);
        return false;
    }
    *ret = (struct topo_pinned){v, t};
    return true;
}

#endif
