/* The source's end offsets at a recovery point, and the log that it keeps for its standby. */
#include <stdio.h>

#include "cluster/replicate/link_private.h"
#include "log/retention_hold.h"

enum { HOLD_US = 30000000 };

/* A hold lasts while the standby needs less than HOLD_US for what the log had at the previous renewal. */
void link_hold_log(struct rlog *l, int64_t standby_end, bool renew)
{
    struct link_log *k = link_log_of(l);

    log_hold_from(l->log, standby_end);
    if (!renew && standby_end < k->hold_goal)
        return;
    k->hold_goal = log_hw(l->log);
    log_hold_until(l->log, replication_now_us() + HOLD_US);
}

/* The standby does not fetch a new or idle log, so its hold is set here. */
static void mark_end(struct rlog *l)
{
    int64_t end = log_end(l->log);

    if (l->link == NULL)
        link_hold_log(l, 0, true);
    else if (end == l->link->marked_end && log_held_from(l->log) >= end)
        link_hold_log(l, end, true);
    l->link->marked_start = log_start(l->log);
    l->link->marked_end = end;
}

void link_mark_ends(struct repl_shard *r, struct link_query *q)
{
    rlogs_adopt(r);
    RPART_FOREACH (part, r) {
        if (!link_query_covers(q, part))
            continue;
        part->link_point = q->point;
        LIST_FOREACH (node, &part->logs)
            if (LIST_ENTRY(node, struct rlog, node)->log != NULL)
                mark_end(LIST_ENTRY(node, struct rlog, node));
        buf_put_be32(&q->ready, part->index);
    }
}

/* Returns whether the marked end is committed. */
static bool list_end(const struct rlog *l, struct link_query *q)
{
    struct link_end e = link_end_of(l);

    if (l->log == NULL || l->link == NULL || log_failed(l->log) == ERR_NOT_FOUND)
        return true;
    e.end = l->link->marked_end;
    if (log_failed(l->log) != 0 || log_hw(l->log) < e.end) {
        snprintf(q->problem, sizeof(q->problem), "partition %u cannot commit", e.partition);
        return false;
    }
    e.epoch = log_epoch_at(l->log, e.end - 1);
    if (log_start(l->log) >= e.end)
        e.epoch = -1;
    if (e.kind != LOG_MAIN) /* each replica trims its own main log */
        e.start = MIN_OF(l->link->marked_start, e.end);
    e.record_bytes = link_record_bytes(l->log);
    if (e.end > 0 || e.kind == LOG_MAIN)
        link_end_put(&q->result, &e);
    return true;
}

void link_list_ends(struct repl_shard *r, struct link_query *q)
{
    RPART_FOREACH (part, r) {
        bool committed = true;

        if (!link_query_covers(q, part))
            continue;
        if (part->link_point != q->point) {
            q->unreachable = true;
            return;
        }
        LIST_FOREACH (node, &part->logs)
            committed &= list_end(LIST_ENTRY(node, struct rlog, node), q);
        if (committed)
            buf_put_be32(&q->ready, part->index);
    }
}
