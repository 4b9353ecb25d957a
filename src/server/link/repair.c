/* A source waits for the last replicas of a partition, because nothing else has their data. A standby elects a
 * stale or empty replica instead, which then fetches from the source like any new leader. */
#include "cluster/member/member.h"
#include "server/common/lost_partitions.h"
#include "server/link/private.h"

void link_replace_lost_partitions(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t stale = 0, empty = 0, left;

    for (uint32_t i = 0; v->link_role > LINK_DEMOTED && topo_partition_at(v, i) != NULL; i++) {
        if (partition_has_no_live_replica(v, i))
            empty++;
        else if (topo_partition_at(v, i)->leader == 0)
            stale++;
    }
    topology_unpin(s->topology);
    diag_warn("the standby continues without the absent replicas of some partitions", "stale=%u empty=%u",
              stale, empty);
    if (empty != 0)
        (void)lost_partitions_start_empty(s, UINT32_MAX, false); /* callers check for leaders again */
    if (stale != 0)
        (void)member_recover(s->member, UINT32_MAX, &stale, &left);
}

uint32_t link_count_leaderless(struct server *s)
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
    uint32_t leaderless = link_count_leaderless(l->server);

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
