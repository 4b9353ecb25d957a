/* Tail recovery: which replicas a new leader asks, and what it takes of them. pull.c does the asking.
 *
 * After all nodes were stopped or killed, the sets elect the replica that they name first. It has all
 * that was committed, but what the last leader answered at level leader may be with that one alone.
 * So a replica that is elected before it has taken part in this start appends what continues its
 * logs, the main log too, as if it had followed a moment longer.
 *
 * Level quorum gains nothing here and must lose nothing: in doubt a tail is left where it is. */
#include <string.h>

#include "cluster/replicate/private.h"
#include "cluster/topology/partition.h"
#include "log/clean.h"

bool tail_recovery_is_due(const struct rpart *part)
{
    return !part->took_part && part->rec.count > 1 && part->rec.epoch > 1;
}

/* A member that leaves the in-sync set stays in one of the others until a leader has opened and gone on
 * without it. What a replica in none of them has more, clients may have seen to be lost. */
uint32_t tail_recovery_sources(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    if (topology_view(part->r->o.topology)->level < REMEMBERS_LEAVING_LEVEL)
        return ~rec->adding;
    return rec->insync | rec->eligible | rec->last_known;
}

/* A replica that missed a leadership in which something was written has nothing that this history could go on with. */
size_t tail_recovery_keep_latest(const struct rpart *part, struct pull_item *items, size_t n)
{
    int32_t latest = -1;
    size_t kept = 0;

    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        latest = l->log == NULL ? latest : MAX_OF(latest, log_last_epoch(l->log));
    }
    for (size_t i = 0; i < n; i++)
        latest = MAX_OF(latest, items[i].epoch);
    for (size_t first = 0, next; first < n; first = next) {
        bool has = false;

        for (next = first; next < n && items[next].node == items[first].node; next++)
            has |= items[next].epoch == latest;
        if (!has)
            continue;
        memmove(items + kept, items + first, (next - first) * sizeof(items[0]));
        kept += next - first;
    }
    return kept;
}

/* Batches that follow the log's end without a hole, and from which compaction has taken nothing that matters. */
static bool continues(const struct rlog *l, const struct fetch_log *a)
{
    struct batch_header h;

    return (a->status == FETCH_DATA || a->status == FETCH_LONG) &&
           batch_header_read(a->data.data, a->data.len, &h) == 0 && h.base_offset == log_end(l->log) &&
           !(l->key.kind == LOG_TOPIC && batches_were_purged(a->data));
}

/* By the sets' word (R28). */
static bool has_all_committed(const struct part_record *rec, uint32_t node)
{
    int member = record_member(rec, node);

    return member >= 0 && ((rec->insync | rec->eligible) >> member & 1);
}

/* A later epoch alone does not show that a tail was never committed: a leader commits it without writing. */
static bool may_cut_for(const struct pull_item *it, const struct rlog *l)
{
    return has_all_committed(&l->part->rec, it->node) && it->epoch > log_last_epoch(l->log);
}

/* A log without batches, as behind an installed snapshot, has no epoch to compare, so any longer one
 * seems to continue it. All below its end was committed: the other replica must be known to have that. */
static bool has_same_past(const struct pull_item *it, const struct rlog *l, const struct fetch_log *a)
{
    return log_last_epoch(l->log) >= 0 || a->hw >= log_end(l->log) ||
           has_all_committed(&l->part->rec, it->node);
}

bool tail_recovery_takes(const struct pull_item *it, const struct rlog *l, const struct fetch_log *a)
{
    if (a->epoch > l->part->rec.epoch) /* deposed: its own batches would follow those of a later epoch */
        return false;
    if (a->status == FETCH_DIVERGED)
        return may_cut_for(it, l);
    return continues(l, a) && has_same_past(it, l, a);
}
