/* Ack level synced (rule 12e). The leader maintains one invariant for each log:
 *
 *     all replicas in the election sets, except as many as the lag allowance, have fsynced up to the synced offset
 *
 * This file advances the offset when all of them have; majority_commit.c advances it sooner. If clients write to
 * the log at this level, it advances only while the ISR is a majority of the replicas. Any surviving majority
 * therefore contains a recovery quorum, which has all synced writes (rule 19). Moves between other logs (rule 15) need only the invariant.
 *
 *   1. A commit requests an offset, and starts the leader's fsync.
 *   2. The next fetch response tells each follower the offset, usually together with the records.
 *   3. The follower fsyncs and reports its durable offset at once.
 *   4. The leader advances the synced offset, which completes the commit. */
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"

/* ---- leader ---- */

static bool has_majority(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;
    unsigned replicas = rec->count - (unsigned)__builtin_popcount(rec->adding);

    /* The surplus replica of a reassignment does not raise the majority. */
    return (unsigned)__builtin_popcount(rec->insync) > MIN_OF(replicas, rpart_factor(part)) / 2;
}

static bool needs_majority(const struct rlog *l)
{
    struct repl_shard *r = l->part->r;
    const struct topo_topic *t = l->key.kind == LOG_TOPIC ? record_topic(r, l->key.id) : NULL;

    if (synced_is_promised(l) || (t != NULL && topo_topic_acks_synced(t)))
        return true;
    /* Redis clients also write to the topics that back their streams. */
    return l->key.kind != LOG_QUEUE && topo_kv_acks_synced(topology_view(r->o.topology));
}

static int64_t durable_of(const struct rpos *pos)
{
    return pos->known ? pos->durable : 0;
}

void synced_offset_request_fsync(struct rpos *pos, int64_t end)
{
    if (end <= pos->fsync_to || end <= durable_of(pos))
        return;
    pos->fsync_to = end;
    session_consider(pos);
}

static bool is_too_long_ago(const struct rpart *part, uint64_t since_us, uint64_t now)
{
    uint64_t limit_us = MAX_OF((uint64_t)ALOADX(&part->r->o.replica_lag_max_ms) * 1000, SYNC_PATIENCE_US);

    return since_us != 0 && now > since_us + limit_us;
}

static bool is_overdue(const struct rpart *part, const struct follower *f, uint64_t now)
{
    return is_too_long_ago(part, f->fsync_awaited_us, now);
}

/* A follower that is about to join counts too, or it could never catch up under load. */
bool synced_offset_awaits_joiner(struct rpart *part, const struct rpos *pos, uint64_t now)
{
    const struct follower *f = &part->followers[pos->slot];

    return !is_overdue(part, f, now) && watermark_counts(part, f, pos, now);
}

static bool is_awaited(struct rpart *part, const struct rpos *pos, uint64_t now)
{
    uint32_t electable = part->rec.insync | part->pending | part->rec.eligible | part->rec.last_known;

    return (electable >> part->followers[pos->slot].member & 1) ||
           synced_offset_awaits_joiner(part, pos, now);
}

/* Returns the offset that all awaited followers have fsynced. */
static int64_t request_from_followers(struct rlog *l, int64_t wanted)
{
    struct rpart *part = l->part;
    uint64_t now = replication_now_us();
    int64_t durable = INT64_MAX;

    for (unsigned i = 0; i < part->follower_count; i++) {
        struct rpos *pos = &l->pos[i];

        if (!is_awaited(part, pos, now))
            continue;
        synced_offset_request_fsync(pos, wanted);
        durable = MIN_OF(durable, durable_of(pos));
        if (durable_of(pos) < wanted && part->followers[i].fsync_awaited_us == 0)
            part->followers[i].fsync_awaited_us = now;
    }
    return durable;
}

void synced_offset_update(struct rlog *l)
{
    struct rpart *part = l->part;
    /* A request from an earlier leadership may refer to truncated records. */
    int64_t wanted = MIN_OF(log_synced_wanted(l->log), log_end(l->log)), synced, on_followers;

    CHECK(rpart_leads(part) && l->pos != NULL);
    if (wanted == 0 || wanted <= log_synced(l->log))
        return;
    synced = log_durable(l->log); /* log_set_synced limits it to the high watermark */
    on_followers = request_from_followers(l, wanted);
    synced = MIN_OF(synced, on_followers);
    if (!has_majority(part) && needs_majority(l))
        return;
    if (synced < wanted &&
        (unsigned)__builtin_popcount(part->rec.last_known & ~part->rec.insync) > part->rec.lag_allowance)
        watermark_hasten_vouch(part);
    log_set_synced(l->log, synced);
}

bool synced_offset_request(struct rlog *l, int64_t end)
{
    bool on_followers;

    CHECK(rpart_leads_standby(l->part) && l->pos != NULL);
    on_followers = request_from_followers(l, end) >= end;
    if (log_durable(l->log) < end)
        log_request_sync(l->log);
    return on_followers && log_durable(l->log) >= end && partition_quorum_ok(l->part->p);
}

/* The synced offsets of earlier leaders are unknown, but not above the start of this epoch. */
int64_t synced_offset_required(const struct rlog *l)
{
    int64_t required = MAX_OF(log_synced(l->log), l->epoch_start);

    return l->link != NULL ? MAX_OF(required, l->link->required_end) : required;
}

bool synced_offset_reached_by(struct rpart *part, struct follower *f)
{
    bool reached = true;

    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *pos;
        int64_t needed;

        if (l->log == NULL || l->pos == NULL || log_failed(l->log) != 0)
            continue;
        pos = &l->pos[f - part->followers];
        needed = synced_offset_required(l);
        synced_offset_request_fsync(pos, needed);
        reached &= durable_of(pos) >= needed;
    }
    return reached;
}

/* Records that the follower has not received yet say nothing about its disk. They count as lag (insync.c). */
bool synced_offset_is_stalled_by(struct rpart *part, struct follower *f, uint64_t now)
{
    bool awaited = false;

    if (!is_overdue(part, f, now))
        return false;
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        const struct rpos *pos = l->log == NULL || l->pos == NULL ? NULL : &l->pos[f - part->followers];

        if (pos == NULL || log_failed(l->log) != 0 || durable_of(pos) >= pos->fsync_to)
            continue;
        if (pos->known && is_too_long_ago(part, pos->unsynced_us, now))
            return true;
        awaited = true;
    }
    if (!awaited)
        f->fsync_awaited_us = 0; /* the log was deleted */
    return false;
}

bool synced_offset_drain(struct rpart *part)
{
    bool drained = true;

    if (!has_majority(part) || rpart_leads_standby(part))
        return true;
    LIST_FOREACH (node, &part->logs) {
        struct log *log = LIST_ENTRY(node, struct rlog, node)->log;

        if (log != NULL && log_failed(log) == 0 &&
            (log_acks_synced(log) || log_synced_wanted(log) > 0 || log_quorum_is_limited(log)))
            drained &= log_request_synced(log, log_end(log));
    }
    return drained;
}

/* ---- follower ---- */

void synced_offset_follow(struct rlog *l)
{
    if (l->log == NULL || l->told_durable >= l->fsync_to)
        return;
    if (log_durable(l->log) > l->told_durable)
        fetcher_report_fsync(l, true);
    if (log_durable(l->log) < MIN_OF(l->fsync_to, log_end(l->log)))
        log_request_sync(l->log);
}
