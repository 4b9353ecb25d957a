#include "server/standby_partitions.h"

#include "cluster/topology/cluster_link.h"
#include "cluster/topology/image.h"
#include "cluster/topology/key_layout.h"
#include "partition/standby.h"
#include "server/internal.h"

static struct standby_placement placement_of(const struct topology *v)
{
    struct cluster_link link;

    topo_cluster_link(v, &link);
    return (struct standby_placement){.has_point = link.role >= LINK_STANDBY && link.point_ms != 0,
                                      .slots = v->slots,
                                      .layout_generation = topo_key_layout(v).generation};
}

/* A point's records are applied only after it is stored, but its placement routes reads at once. So reads
 * wait for the first point, and for each one that moves keys. */
static void follow_recovery_point(struct server *s, const struct topology *next)
{
    struct standby_placement old = s->internal->standby_placement, now = placement_of(next);
    bool moves_keys =
        !old.has_point || old.slots != now.slots || old.layout_generation != now.layout_generation;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);
        struct link_end e = {.partition = i, .kind = LOG_MAIN, .id = i};
        int64_t end = now.has_point && topo_link_end(next, &e) ? e.end : 0;

        if (moves_keys || end < partition_keys_readable_from(p))
            partition_set_keys_readable_from(p, end);
    }
    s->internal->standby_placement = now;
}

void server_follow_standby(struct server *s, const struct topology *next)
{
    bool standby = topo_is_standby(next);

    if (!standby && !partitions_are_standby(s->partitions))
        return;
    follow_recovery_point(s, next);
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        const struct topo_partition *record = topo_partition_at(next, i);
        bool leads = record != NULL && record->leader == topology_node_id(s->topology);

        partition_set_leads_standby(partitions_get(s->partitions, i), standby && leads);
    }
    partitions_set_standby(s->partitions, standby);
}
