/* Which replica takes over when any would do (rule 21, handover). */
#include "cluster/replicate/private.h"
#include "cluster/topology/partition.h"

enum { NO_CANDIDATE = UINT16_MAX };

static const struct follower *follower_of(const struct rpart *part, uint32_t node)
{
    for (unsigned i = 0; i < part->follower_count; i++)
        if (part->followers[i].node_id == node)
            return &part->followers[i];
    return NULL;
}

bool successor_is_stopping(const struct rpart *part, uint32_t node)
{
    const struct follower *f = follower_of(part, node);

    return f != NULL && f->peer->is_stopping;
}

static bool has_everything(struct rpart *part, const struct follower *f)
{
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && l->pos != NULL && log_failed(l->log) == 0 &&
            rlog_lacks(l, (unsigned)(f - part->followers)))
            return false;
    }
    return true;
}

void successor_note_timeout(struct rpart *part, uint32_t node)
{
    const struct follower *f = follower_of(part, node);

    if (leave_is_under_way(part->r) && f != NULL && !has_everything(part, f))
        part->stalled_successor = node;
}

static bool is_silent(struct rpart *part, const struct follower *f)
{
    return !f->subscribed || (f->node_id == part->stalled_successor && !has_everything(part, f));
}

/* Lower is better. A stopping node is worse than any other that responds. */
static unsigned rank(struct rpart *part, const struct follower *f)
{
    const struct topo_node *node = topo_node_find(topology_view(part->r->o.topology), f->node_id);
    uint64_t epoch;

    if (f->node_id == part->inherited_from || !rpart_in_sync(part, f->node_id) ||
        !record_node_active(part->r, f->node_id, &epoch))
        return NO_CANDIDATE;
    return topo_node_unfitness(node) + (f->peer->is_stopping ? 4 : 0) + (is_silent(part, f) ? 8 : 0);
}

uint32_t successor_instead_of(struct rpart *part, uint32_t node)
{
    const struct follower *chosen = follower_of(part, node);

    if (chosen == NULL || (!chosen->peer->is_stopping && has_everything(part, chosen)))
        return 0;
    for (struct follower *f = part->followers; f < part->followers + part->follower_count; f++)
        if (!f->peer->is_stopping && rank(part, f) != NO_CANDIDATE && rank(part, f) <= rank(part, chosen) &&
            has_everything(part, f))
            return f->node_id;
    return 0;
}

/* Of equals, the one that was ready when a handover stalled, or else the first in order of preference; 0: none. */
static uint32_t best_in_sync(struct rpart *part)
{
    unsigned least = NO_CANDIDATE;
    uint32_t best = 0;

    for (struct follower *f = part->followers; f < part->followers + part->follower_count; f++) {
        unsigned its = rank(part, f);

        if (its < least || (its == least && its != NO_CANDIDATE && f->node_id == part->ready_successor)) {
            least = its;
            best = f->node_id;
        }
    }
    return best;
}

/* Of the active followers that may join the ISR, the one that lacks least; 0: none. If it were left behind, it
 * might be elected without acknowledged writes. */
static uint32_t nearest_follower(struct rpart *part)
{
    uint64_t least = UINT64_MAX, epoch;
    uint32_t best = 0;

    for (unsigned i = 0; i < part->follower_count; i++) {
        struct follower *f = &part->followers[i];
        uint64_t lag = f->subscribed ? ALOADX(&f->lag_records) : UINT64_MAX - 1;

        if (lag >= least || !record_node_active(part->r, f->node_id, &epoch) ||
            !record_node_may_join(part->r, f->node_id))
            continue;
        least = lag;
        best = f->node_id;
    }
    return best;
}

void handover_to_any(struct rpart *part)
{
    uint32_t to;

    if (part->role != PARTITION_LEADER)
        return;
    to = best_in_sync(part);
    if (to == 0 && leave_is_under_way(part->r))
        to = nearest_follower(part);
    if (to != 0)
        handover_begin(part, to);
}
