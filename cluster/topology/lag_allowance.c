#include "cluster/topology/lag_allowance.h"

#include "cluster/topology/cluster_link.h"
#include "cluster/topology/partition.h"

bool topo_is_in_election_set(const struct topo_partition_change *c, uint32_t node)
{
    return topo_set_has(&c->insync, node) || topo_set_has(&c->eligible, node) ||
           topo_set_has(&c->last_known, node);
}

bool topo_has_recovery_quorum(const struct topology *v, const struct topo_partition_change *c)
{
    unsigned alive = 0;

    if (c->lag_allowance == 0 || v->link_role > LINK_DEMOTED)
        return true;
    for (unsigned i = 0; i < c->replicas.count; i++) {
        uint32_t node = c->replicas.nodes[i];

        alive += topo_is_in_election_set(c, node) && topo_node_alive(topo_node_find(v, node));
    }
    return alive > c->lag_allowance;
}

void topo_change_go_offline(struct topo_partition_change *c)
{
    for (unsigned i = 0; i < c->insync.count; i++)
        if (!topo_set_has(&c->last_known, c->insync.nodes[i]))
            topo_set_add(&c->eligible, c->insync.nodes[i]);
    c->insync.count = 0;
    c->leader = 0;
}

bool topo_may_remove_replica(const struct topo_partition_change *c, uint32_t node, unsigned factor)
{
    unsigned others = 0;

    if (c->lag_allowance == 0)
        return true;
    for (unsigned i = 0; i < c->replicas.count; i++)
        others += c->replicas.nodes[i] != node && topo_is_in_election_set(c, c->replicas.nodes[i]);
    return !c->needs_tail && others > c->lag_allowance + factor / 2;
}
