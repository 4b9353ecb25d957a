#include "cluster/topology/power_loss.h"

#include "base/features.h"
#include "cluster/topology/replica_marks.h"
#include "cluster/topology/state_private.h"

bool topo_replica_lost_power(const struct topology *v, const struct topo_node *n, uint32_t partition)
{
    return topo_marks_has(v, POWER_LOSS_SETTING, n->id, partition);
}

static bool is_one_of_several(const struct topo_partition *p, uint32_t node)
{
    return p->replica_count > 1 && topo_is_replica(p, node);
}

void topo_power_loss_record(struct topo_state *s, uint32_t node)
{
    if (s->v.level >= PENDING_POWER_LOSS_LEVEL)
        topo_marks_set(s, POWER_LOSS_SETTING, node, is_one_of_several);
}

void topo_power_loss_update(struct topo_state *s, const struct topo_partition *old,
                            const struct topo_partition *next)
{
    struct topo_replica_set isr = topo_insync(next);
    /* Until then, the new leader may turn out to be corrupt, and the same majority must elect another. */
    bool commits = isr.count >= topo_partition_min_insync(&s->v, next);

    for (unsigned i = 0; i < (unsigned)old->replica_count + old->adding_count; i++) {
        uint32_t node = old->members[i];

        if (!topo_is_replica(next, node) || (commits && topo_set_has(&isr, node)))
            topo_marks_remove(s, POWER_LOSS_SETTING, node, old->index);
    }
}
