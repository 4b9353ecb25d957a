/* How soon a committed write is visible on a follower (rule 13).
 *
 * A high watermark without records waits for a timer, and so does applying it, which saves a message and a
 * lock acquisition per write. Neither waits while the follower has readers or a client is in WAIT. WAIT counts
 * a follower by the applied offset that it reports with its position. */
#include "cluster/replicate/private.h"
#include "cluster/replicate/received_writes.h"
#include "io/await_input.h"
#include "partition/replica_reads.h"

enum { READERS_US = 60000000 }; /* after the last read */
enum { AWAIT_RECEIVED_US = 2000 };

/* ---- the follower ---- */

static bool has_readers(struct rpart *part)
{
    if (partition_take_replica_read(part->p))
        part->readers_until_us = replication_now_us() + READERS_US;
    return replication_now_us() < part->readers_until_us;
}

/* A former leader has applied records that are not committed. */
static int64_t visible_end(const struct rpart *part)
{
    return MIN_OF(partition_applied(part->p), log_hw(part->main->log));
}

void applied_offset_describe(struct rlog *l, struct fetch_position *ret)
{
    if (l->key.kind != LOG_MAIN)
        return;
    l->part->told_applied = visible_end(l->part);
    ret->unapplied = ret->end - MIN_OF(l->part->told_applied, ret->end);
    ret->has_readers = has_readers(l->part);
}

bool applied_offset_is_urgent(struct rpart *part)
{
    return part->told_applied < part->awaited_applied || has_readers(part);
}

void applied_offset_report(struct rpart *part)
{
    if (part->following == NULL || part->main == NULL || part->main->log == NULL)
        return;
    if (visible_end(part) > part->told_applied)
        fetcher_report_applied(part->main, part->told_applied < part->awaited_applied);
}

void replication_await_received(struct replication *all, uint32_t partition)
{
    worker_await_input(rpart_owner(all, partition)->w, AWAIT_RECEIVED_US);
}

/* ---- the leader ---- */

bool applied_offset_is_awaited(const struct rlog *l, const struct rpos *pos)
{
    return l->key.kind == LOG_MAIN && pos->known && ALOAD(&l->part->waiter_count) != 0 &&
           MAX_OF(pos->end - pos->unapplied, pos->awaited_sent) < MIN_OF(log_hw(l->log), pos->end);
}
