/* A source waits for the last replicas of a partition, because nothing else has their data. A standby elects a
 * stale or empty replica instead, which then fetches from the source like any new leader. */
#include "cluster/member/member.h"
#include "cluster/topology/partition.h"
#include "server/link/private.h"

static bool add_active_node(const struct topo_node *n, void *ids)
{
    if (n->state == TOPO_NODE_ACTIVE)
        buf_put_be32(ids, n->id);
    return true;
}

static bool has_live_replica(const struct topology *v, const struct topo_partition *p)
{
    for (unsigned i = 0; i < p->replica_count; i++)
        if (topo_node_alive(topo_node_find(v, p->members[i])))
            return true;
    return false;
}

/* The controller adds the other replicas and balances them. */
static void put_empty_replica(const struct topo_partition *p, const struct buf *nodes, struct buf *changes)
{
    uint32_t node = be32_get(nodes->data + p->index % (nodes->len / 4) * 4);
    const struct topo_replica_set only = {.count = 1, .nodes = {node}};
    const struct topo_partition_change c = {.index = p->index,
                                            .version = p->version,
                                            .leader = node,
                                            .unclean = true,
                                            .replicas = only,
                                            .insync = only};

    buf_put(changes, &c, sizeof(c));
}

void link_replace_lost_partitions(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    struct topology_proposal proposal = {0};
    struct buf nodes = {0}, changes = {0};
    const struct topo_partition *p;
    uint32_t stale = 0, empty = 0, left;

    topo_each_node(v, add_active_node, &nodes);
    for (uint32_t i = 0; v->link_role > LINK_DEMOTED && (p = topo_partition_at(v, i)) != NULL; i++) {
        if (p->leader == 0 && has_live_replica(v, p)) {
            stale++;
        } else if (p->leader == 0 && nodes.len != 0) {
            put_empty_replica(p, &nodes, &changes);
            empty++;
        }
    }
    topology_unpin(s->topology);
    diag_warn("the standby continues without the absent replicas of some partitions", "stale=%u empty=%u",
              stale, empty);
    if (empty != 0) {
        topo_cmd_partition_change(&proposal.command, topology_node_id(s->topology),
                                  (const void *)changes.data, empty);
        (void)topology_propose_wait(s->topology, &proposal); /* callers check for leaders again */
    }
    if (stale != 0)
        (void)member_recover(s->member, UINT32_MAX, &stale, &left);
    buf_fini(&proposal.command);
    buf_fini(&changes);
    buf_fini(&nodes);
}

static uint32_t count_leaderless(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t count = 0;

    for (uint32_t i = 0; topo_partition_at(v, i) != NULL; i++)
        count += topo_partition_at(v, i)->leader == 0;
    topology_unpin(s->topology);
    return count;
}

static bool source_has_data(struct links *l, const struct cluster_link *link)
{
    struct peer_status source;
    struct buf why = {0};
    int err = link_peer_status(l, link, 0, &source, &why);

    buf_fini(&why);
    return err == 0 && source.is_linked && source.link.role <= LINK_DEMOTED &&
           source.link.history >= link->history;
}

void link_repair(struct links *l, const struct cluster_link *link)
{
    uint64_t after_us = (uint64_t)CONFIG_GET(l->server->config, cluster_replace_after_ms) * 1000;
    uint32_t leaderless = count_leaderless(l->server);

    if (leaderless > l->standby.leaderless)
        l->standby.leaderless_us = clock_mono_us();
    l->standby.leaderless = leaderless;
    if (leaderless == 0 || clock_mono_us() < l->standby.leaderless_us + after_us)
        return;
    /* A reset has no recovery point to lose, and cannot end while a lost node is a member. */
    if (link->role == LINK_RESETTING || source_has_data(l, link))
        link_replace_lost_partitions(l->server);
    l->standby.leaderless = 0;
}
