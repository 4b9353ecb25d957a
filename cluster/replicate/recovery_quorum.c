/* Decides whether a leader that was elected without a handover has heard enough replicas to open
 * (cluster/topology/lag_allowance.h). If too few are left, it resigns, so that the partition is offline until
 * one returns or an administrator accepts the loss. */
#include "cluster/replicate/recovery_quorum.h"

#include "base/diag.h"
#include "cluster/topology/lag_allowance.h"
#include "cluster/topology/partition.h"

/* A replica of a node without its manifest is complete again once it has rejoined the ISR. */
bool recovery_is_complete_here(const struct rpart *part)
{
    int me = record_member(&part->rec, part->r->node_id);

    if (me < 0 || part->repair != NULL || partition_state(part->p) == PARTITION_FAILED)
        return false;
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && log_failed(l->log) != 0 && !rlog_is_of_deleted_object(l))
            return false;
    }
    return !(log_store_incomplete(part->r->o.logs) && (part->rec.last_known >> me & 1));
}

static bool is_incomplete(const struct survey_node *n)
{
    return n->state == SURVEY_ANSWERED && !n->is_complete;
}

/* Then no replica is worth waiting for. */
static bool all_are_incomplete(const struct replica_survey *s)
{
    for (unsigned i = 0; i < s->count; i++)
        if (!is_incomplete(&s->nodes[i]))
            return false;
    return !recovery_is_complete_here(s->part);
}

bool recovery_has_quorum(const struct replica_survey *s)
{
    unsigned complete = recovery_is_complete_here(s->part);

    for (unsigned i = 0; i < s->count; i++)
        complete += s->nodes[i].state == SURVEY_ANSWERED && s->nodes[i].is_complete;
    return complete > s->part->rec.lag_allowance || all_are_incomplete(s);
}

bool recovery_heard_all_alive(const struct replica_survey *s)
{
    const struct topology *v = topology_view(s->part->r->o.topology);

    for (unsigned i = 0; i < s->count; i++)
        if (s->nodes[i].state != SURVEY_ANSWERED && topo_node_alive(topo_node_find(v, s->nodes[i].id)))
            return false;
    return true;
}

bool recovery_can_yield(const struct rpart *part, struct topo_partition_change *ret_resignation)
{
    const struct topology *v = topology_view(part->r->o.topology);
    const struct topo_partition *p = topo_partition_at(v, part->index);
    struct topo_partition_change next;

    topo_change_of(ret_resignation, p);
    topo_set_add(&ret_resignation->last_known, part->r->node_id);
    topo_change_go_offline(ret_resignation);
    next = *ret_resignation;
    topo_change_elect(v, &next, 0);
    return p->version == part->rec.version && next.leader != 0;
}

static void remove_member(struct topo_partition_change *c, uint32_t node)
{
    topo_set_remove(&c->insync, node);
    topo_set_remove(&c->eligible, node);
    topo_set_remove(&c->last_known, node);
}

bool recovery_is_hopeless(const struct replica_survey *s, struct topo_partition_change *ret_resignation)
{
    const struct rpart *part = s->part;
    const struct topology *v = topology_view(part->r->o.topology);
    const struct topo_partition *p = topo_partition_at(v, part->index);
    struct topo_partition_change c;

    if (p->version != part->rec.version || !recovery_heard_all_alive(s))
        return false;
    topo_change_of(&c, p);
    for (unsigned i = 0; i < s->count; i++)
        if (is_incomplete(&s->nodes[i]))
            remove_member(&c, s->nodes[i].id);
    if (!recovery_is_complete_here(part))
        remove_member(&c, part->r->node_id);
    if (topo_has_recovery_quorum(v, &c))
        return false;
    DIAG_EVERY(DIAG_WARN, "only absent replicas may have the latest writes; the partition waits for one",
               "partition=%u epoch=%d", part->index, part->rec.epoch);
    topo_change_go_offline(&c);
    *ret_resignation = c;
    return true;
}
