/* The high watermark of a log led here (R16 to R18, rule 12): up to where level quorum holds. It passes an offset only when
 *
 *     a   every member of the maximal in-sync set has it: the committed set, who is being added to it (D3), and who has caught up and is about to ask (R16)
 *     b   the committed in-sync set has min_insync members (for a topic that asks for more, that many), and nobody else may be elected, who would lack it (R28)
 *     c   two members of the committed set have it, or this node's durable position covers it: who is alone in the set leads again after a power cut and asks nobody (R29)
 *     d   with a replication factor of 1, all of them have synced it (fsync_before_isr_join.c)
 *     f   where answers wait for a sync, no last known replica may have other records there (fsync_before_isr_join.c)
 *
 * Instead of a, c and d, it is enough that a majority has fsynced the offset (g, majority_commit.c). While a former leader may believe in its lease, nothing is committed (rule 20). It never goes back here. */
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"

#define RECENT_US 1000000 /* caught up so lately that it is waited for until it is in the set (R16) */

static unsigned count_bits(uint32_t bits)
{
    return (unsigned)__builtin_popcount(bits);
}

bool watermark_counts(struct rpart *part, const struct follower *f, const struct rpos *pos, uint64_t now)
{
    if ((part->rec.insync | part->pending) >> f->member & 1)
        return true;
    if (!f->subscribed || !pos->known || f->caught_us == 0 || now - f->caught_us >= MIN_OF((uint64_t)RECENT_US, (uint64_t)ALOADX(&part->r->o.replica_lag_max_ms) * 500) || !record_node_may_join(part->r, f->node_id))
        return false;
    part->recent = true; /* nothing tells when it is not any more: the scan looks again */
    return true;
}

uint32_t watermark_min_insync(const struct rlog *l)
{
    const struct rpart *part = l->part;
    uint32_t replicas = part->rec.count - count_bits(part->rec.adding);

    return MIN_OF(MAX_OF(part->rec.min_insync, l->min_insync), MAX_OF(replicas, 1u));
}

/* Commits wait for it, so it is not left to the next scan, unless disk or controller take long. */
void watermark_hasten_vouch(struct rpart *part)
{
    insync_vouch(part);
    if (insync_vouch_is_overdue(part))
        return;
    part->held = true;
    replication_arm_soon(part->r);
}

static void advance(struct rlog *l, int64_t on_majority, uint64_t now)
{
    struct rpart *part = l->part;
    int64_t end, hw;

    if (part->link_role == LINK_STANDBY)
        link_follow_start(l);
    hw = end = log_end(l->log);
    if (log_hw(l->log) >= end)
        return;
    if (part->link_role != LINK_SOURCE)
        hw = end = MIN_OF(end, link_commit_limit(l));
    if (count_bits(part->rec.insync) < watermark_min_insync(l) || part->rec.eligible != 0)
        return;
    if (part->rec.last_known != 0 && synced_fears_a_tail(l)) {
        watermark_hasten_vouch(part);
        return;
    }
    if (part->hold_until_us != 0) {
        if (now < part->hold_until_us) {
            replication_arm_soon(part->r);
            part->held = true;
            return;
        }
        part->hold_until_us = 0;
    }
    for (unsigned i = 0; i < part->follower_count; i++) {
        const struct rpos *pos = &l->pos[i];
        int64_t has = pos->known ? pos->end : 0;

        if (rpart_is_single_copy(part))
            has = MIN_OF(has, pos->durable);
        if (!watermark_counts(part, &part->followers[i], pos, now))
            continue;
        hw = MIN_OF(hw, has);
    }
    if (rpart_is_single_copy(part) || count_bits(part->rec.insync) == 1) {
        hw = MIN_OF(hw, log_durable(l->log));
        if (log_durable(l->log) < end)
            log_request_sync(l->log);
    }
    hw = MAX_OF(hw, on_majority);
    if (hw <= log_hw(l->log))
        return;
    CHECK(hw <= log_end(l->log) && (on_majority == 0 || part->link_role == LINK_SOURCE));
    log_set_hw(l->log, hw);
    if (part->link_role != LINK_SOURCE && !l->busy)
        follower_committed(l, true);
    if (l->key.kind == LOG_MAIN)
        waiters_notify(part);
}

void watermark_update(struct rlog *l)
{
    uint64_t now;
    int64_t on_majority;

    if (l->log == NULL || l->pos == NULL || l->departed || !rpart_leads(l->part) || l->part->working == WORK_STEP || !log_replicated(l->log))
        return;
    now = replication_now_us();
    shared_machine_update(l);
    on_majority = majority_fsynced_offset(l, now);
    advance(l, on_majority, now);
    if (on_majority > log_synced(l->log))
        log_set_synced(l->log, on_majority);
    majority_watch_late_members(l, now);
    synced_offset_update(l);
    if (log_quorum_is_limited(l->log))
        shared_machine_update(l);
    if (rpart_leads_standby(l->part))
        follower_replay_backlog(l);
}

void watermark_update_all(struct rpart *part)
{
    LIST_FOREACH(node, &part->logs)
    {
        watermark_update(LIST_ENTRY(node, struct rlog, node));
    }
}
