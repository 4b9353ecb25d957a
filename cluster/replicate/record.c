/* What the topology says of a partition, as replication needs it. */
#include "cluster/replicate/private.h"
#include "cluster/topology/partition.h"

int record_member(const struct part_record *rec, uint32_t node)
{
    for (unsigned i = 0; i < rec->count; i++)
        if (rec->nodes[i] == node)
            return (int)i;
    return -1;
}

static uint32_t bits_of(const struct part_record *rec, struct topo_replica_set set)
{
    uint32_t bits = 0;

    for (unsigned i = 0; i < set.count; i++) {
        int at = record_member(rec, set.nodes[i]);

        if (at >= 0)
            bits |= 1u << at;
    }
    return bits;
}

static void add_members(struct part_record *rec, struct topo_replica_set set)
{
    for (unsigned i = 0; i < set.count && rec->count < TOPO_REPLICAS_MAX; i++)
        if (record_member(rec, set.nodes[i]) < 0)
            rec->nodes[rec->count++] = set.nodes[i];
}

void record_read(struct repl_shard *r, const struct topology *v, uint32_t index, struct part_record *ret)
{
    const struct topo_partition *p = topo_partition_at(v, index);

    *ret = (struct part_record){0};
    if (p == NULL)
        return;
    ret->placed = true;
    ret->leader = p->leader;
    ret->epoch = p->epoch;
    ret->version = p->version;
    add_members(ret, topo_replicas(p));
    add_members(ret, topo_adding(p));
    ret->insync = bits_of(ret, topo_insync(p));
    ret->eligible = bits_of(ret, topo_eligible(p));
    ret->adding = bits_of(ret, topo_adding(p));
    ret->last_known = bits_of(ret, topo_last_known(p));
    ret->min_insync = topo_partition_min_insync(v, p);
    ret->lag_allowance = p->lag_allowance;
    ret->needs_tail = p->needs_tail;
    ret->factor = topo_partition_factor(v, p);
    ret->link_role = (enum link_role)v->link_role;
    ret->mine = record_member(ret, r->node_id) >= 0;
    /* Whoever led before and may believe to do so still is among the members that the fast path fenced (rule 20). */
    for (unsigned i = 0; i < ret->count; i++) {
        const struct topo_node *n = topo_node_find(v, ret->nodes[i]);

        if (n != NULL && n->state == TOPO_NODE_FENCED && n->lease_may_run) {
            ret->silent_ms = ret->lease_may_run ? MIN_OF(ret->silent_ms, n->silent_ms) : n->silent_ms;
            ret->lease_may_run = true;
        }
    }
}

/* An unfenced node loses leadership only through its own handover (invariant 15). A skipped epoch may have had any
 * leader. */
static bool may_be_deposed(const struct topology *v, const struct part_record *before, int32_t epoch)
{
    const struct topo_node *leader = topo_node_find(v, before->leader);

    return leader == NULL || !topo_node_alive(leader) || (epoch != before->epoch && epoch != before->epoch + 1);
}

void record_update(struct repl_shard *r, const struct topology *v, uint32_t index, struct part_record *rec)
{
    struct part_record before = *rec;

    record_read(r, v, index, rec);
    rec->deposed_us = may_be_deposed(v, &before, rec->epoch) ? replication_now_us() : before.deposed_us;
}

bool record_node_active(struct repl_shard *r, uint32_t node, uint64_t *ret_epoch)
{
    const struct topo_node *n = topo_node_find(topology_view(r->o.topology), node);

    if (n == NULL)
        return false;
    *ret_epoch = n->epoch; /* an in-sync set names its members' epochs, whatever their state */
    return n->state == TOPO_NODE_ACTIVE && !n->slow; /* rule 25 */
}

bool record_node_full(struct repl_shard *r, uint32_t node)
{
    const struct topo_node *n = topo_node_find(topology_view(r->o.topology), node);

    return n != NULL && n->full;
}

bool record_node_may_join(struct repl_shard *r, uint32_t node)
{
    const struct topo_node *n = topo_node_find(topology_view(r->o.topology), node);

    return n != NULL && topo_node_alive(n) && !topo_node_leaves(n) && !n->slow;
}

const struct topo_topic *record_topic(struct repl_shard *r, uint64_t id)
{
    return topo_topic_by_number(topology_view(r->o.topology), id);
}
