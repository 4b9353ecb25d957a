/* Decides which records a new leader accepts if it needs no recovery quorum. pull.c sends the requests, only to
 * the election sets: if another replica has extra records, clients may already have observed their loss.
 *
 * After all nodes were stopped or killed, the first replica in the election sets is elected. It has all
 * committed records, but writes acknowledged at ack level leader may exist only on the previous leader. A
 * replica that is elected before it has participated since startup therefore appends the records that
 * continue its logs, including the main log, as if it had been a follower slightly longer.
 *
 * Ack level quorum gains nothing from this and must lose nothing, so a doubtful tail is not fetched. */
#include <string.h>

#include "cluster/replicate/private.h"
#include "cluster/topology/partition.h"
#include "log/topic_compaction.h"

bool tail_recovery_is_due(const struct rpart *part)
{
    return !part->took_part && part->rec.count > 1 && part->rec.epoch > 1;
}

/* A replica that missed an epoch with writes has no records that could continue this history. */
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

/* Whether the batches start exactly at the log's end and compaction has removed nothing important from
 * them. */
static bool continues(const struct rlog *l, const struct fetch_log *a)
{
    struct batch_header h;

    return (a->status == FETCH_DATA || a->status == FETCH_LONG) &&
           batch_header_read(a->data.data, a->data.len, &h) == 0 && h.base_offset == log_end(l->log) &&
           !(l->key.kind == LOG_TOPIC && batches_were_purged(a->data));
}

/* According to the election sets (R28). */
static bool has_all_committed(const struct part_record *rec, uint32_t node)
{
    int member = record_member(rec, node);

    return member >= 0 && ((rec->insync | rec->eligible) >> member & 1);
}

/* A later epoch alone does not show that a tail was never committed: a leader commits it without writing. */
static bool may_truncate_for(const struct pull_item *it, const struct rlog *l)
{
    return has_all_committed(&l->part->rec, it->node) && it->epoch > log_last_epoch(l->log);
}

/* A log without batches (for example after a snapshot install) has no epoch to compare, so any longer log
 * appears to continue it. Everything below its end was committed, and the other replica must be known to have
 * that. */
static bool has_same_history(const struct pull_item *it, const struct rlog *l, const struct fetch_log *a)
{
    return log_last_epoch(l->log) >= 0 || a->hw >= log_end(l->log) ||
           has_all_committed(&l->part->rec, it->node);
}

bool tail_recovery_takes(const struct pull_item *it, const struct rlog *l, const struct fetch_log *a)
{
    if (a->epoch > l->part->rec.epoch) /* deposed: its own batches would follow those of a later epoch */
        return false;
    if (a->status == FETCH_DIVERGED)
        return may_truncate_for(it, l);
    return continues(l, a) && has_same_history(it, l, a);
}
