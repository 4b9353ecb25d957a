#include "cluster/topology/empty_replicas.h"

#include "base/features.h"
#include "cluster/topology/key_layout.h"
#include "cluster/topology/replica_marks.h"
#include "cluster/topology/state_private.h"

static bool tracks_empty_replicas(const struct topology *v)
{
    return v->level >= EMPTY_REPLICAS_LEVEL && slice_eq(topo_config(v, "kv.persistence"), SLICE_LIT("none"));
}

static bool may_have_keys(const struct topology *v, uint32_t index)
{
    struct key_layout layout = topo_key_layout(v);

    if (layout.primary && layout.phase == LAYOUT_STABLE)
        return index == 0;
    return topo_partition_is_general(v, index);
}

struct topo_replica_set topo_eligible_with_keys(const struct topology *v,
                                                const struct topo_partition_change *c)
{
    struct topo_replica_set set = {0};

    if (!tracks_empty_replicas(v) || !may_have_keys(v, c->index))
        return set;
    for (unsigned i = 0; i < c->eligible.count; i++)
        if (!topo_marks_has(v, EMPTY_REPLICAS_SETTING, c->eligible.nodes[i], c->index))
            topo_set_add(&set, c->eligible.nodes[i]);
    return set;
}

struct topo_replica_set topo_awaited_for_keys(const struct topology *v, const struct topo_partition *p)
{
    struct topo_partition_change c, without_waiting;

    topo_change_of(&c, p);
    without_waiting = c;
    if (!topo_change_elect_eligible(v, &without_waiting))
        return (struct topo_replica_set){0};
    return topo_eligible_with_keys(v, &c);
}

static bool is_eligible(const struct topo_partition *p, uint32_t node)
{
    struct topo_replica_set eligible = topo_eligible(p);

    return topo_set_has(&eligible, node);
}

void topo_empty_replicas_record(struct topo_state *s, uint32_t node)
{
    if (!tracks_empty_replicas(&s->v))
        return;
    topo_marks_set(s, EMPTY_REPLICAS_SETTING, node, is_eligible);
    topo_partitions_elect(s);
}

void topo_empty_replicas_update(struct topo_state *s, const struct topo_partition *old,
                                const struct topo_partition *next)
{
    struct topo_replica_set eligible = topo_eligible(old);

    for (unsigned i = 0; i < eligible.count; i++)
        if (!is_eligible(next, eligible.nodes[i]))
            topo_marks_remove(s, EMPTY_REPLICAS_SETTING, eligible.nodes[i], old->index);
}
