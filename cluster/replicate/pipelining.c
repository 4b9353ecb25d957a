/* Pipelined replication of main logs, on the leader.
 *
 * Nothing waits for the acknowledgement of a write at ack level leader, and it costs as much as the write. While
 * such writes keep coming, the leader sends each at once as an interim response to the open fetch. The follower
 * appends it, and reports its position after the final response. That follows when anything waits for the
 * follower, after WINDOW_BYTES, or within two periods of the shard's short timer.
 *
 * Only reported positions count toward the high watermark. A follower that cannot append what it was sent
 * reports at once, and the leader resumes from that position without pipelining. */
#include "cluster/replicate/private.h"

enum { WINDOW_BYTES = 256 << 10 }; /* below the lag at which writers are throttled */
enum { SUSPEND_US = 1000000, SOON_US = SOON_MS * 1000 };

static bool is_awaited(const struct rpos *pos)
{
    const struct rpart *part = pos->log->part;

    if (part->handover != NULL || !(part->rec.insync >> part->followers[pos->slot].member & 1))
        return true;
    /* Readers on any follower wait for the high watermark, which needs all reports. */
    return ALOADX(&pos->log->has_readers) || pos->fsync_to > pos->durable ||
           ALOAD(&part->waiter_count) != 0 || log_has_commit_waiters(pos->log->log);
}

static bool may_pipeline(const struct rpos *pos, uint64_t now)
{
    const struct rlog *l = pos->log;

    return l->key.kind == LOG_MAIN && l->part->link_role == LINK_SOURCE && pos->known &&
           now >= pos->pipeline_not_before_us && !is_awaited(pos);
}

bool pipeline_may_continue(const struct session *s, uint64_t now)
{
    bool has_records = false;

    if (s->pipeline.must_end || s->verdict_count != 0 || now >= s->parked_until_us)
        return false;
    if (now - s->pipeline.sent_us > SOON_US) /* a single write would need an extra message */
        return false;
    for (unsigned lane = 0; lane < LANES; lane++) {
        LIST_FOREACH (n, &s->ready.lanes[lane]) {
            const struct rpos *pos = LIST_ENTRY(n, struct rpos, ready);

            if (pos->log->log == NULL || !rpos_has_unsent(pos))
                continue;
            if (!may_pipeline(pos, now))
                return false;
            has_records = true;
        }
    }
    return has_records;
}

void pipeline_note_sent(struct session *s, struct rpos *pos, struct slice batches)
{
    struct batch_header h;

    s->pipeline.sent_us = replication_now_us();
    if (!s->pipeline.open || pos->log->key.kind != LOG_MAIN || !pos->known)
        return;
    for (size_t at = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0)
            break; /* the follower refuses it */
        pos->pipelined_end = MIN_OF(h.base_offset + h.last_offset_delta + 1, log_end(pos->log->log));
    }
    s->pipeline.bytes += batches.len;
    s->pipeline.must_end |= s->pipeline.bytes >= WINDOW_BYTES;
}

bool pipeline_end_if_awaited(struct session *s, const struct rpos *pos)
{
    if (!s->pipeline.open || pos->pipelined_end <= pos->end || !is_awaited(pos))
        return false;
    s->pipeline.must_end = true;
    return true;
}

bool pipeline_is_progress(const struct rpos *pos, const struct fetch_position *p)
{
    return p->progress_only && pos->known && p->end > pos->end && p->end <= pos->pipelined_end &&
           session_agrees(pos->log->log, p->end, p->epoch);
}

void pipeline_restart_at(struct rpos *pos, int64_t end)
{
    if (end < pos->pipelined_end)
        pos->pipeline_not_before_us = replication_now_us() + SUSPEND_US;
    pos->pipelined_end = 0;
}

bool pipeline_expire(struct session *s, uint64_t now)
{
    bool overdue = s->pipeline.must_end;

    if (!s->pipeline.open || s->parked == NULL)
        return false;
    s->pipeline.must_end = true;
    replication_arm_soon(s->r);
    return overdue || now - s->pipeline.sent_us > SOON_US / 2; /* otherwise the next write ends it */
}
