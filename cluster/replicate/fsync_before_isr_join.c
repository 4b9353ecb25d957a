/* Ensures that a reassignment never leaves previously fsynced data only in a page cache (rule 12d).
 *
 * The old replica is dropped as soon as the new one is in sync. A new replica therefore joins the ISR only
 * after it has fsynced everything that was committed when it caught up.
 *
 * With replication factor 1 that is not enough, since either replica may soon be the only one. A replica then
 * counts only up to its fsynced offset, also for the high watermark (watermark.c).
 *
 * After a power failure, rule 19 ranks the last-known replicas by last epoch and end offset. That finds the
 * committed records only if no such replica has different records at their offsets. A synced log therefore
 * commits nothing while a last-known replica may have a divergent tail (rule 12f). With a lag allowance,
 * every election compares the replicas, and this holds for all logs. */
#include "cluster/replicate/private.h"
#include "cluster/topology/reassignment.h"

enum {
    RECHECK_US = 5000, /* fsyncs are reported per log, and a check scans all logs */
};

void synced_follow_topology(struct repl_shard *r)
{
    const struct topology *v = topology_view(r->o.topology);

    r->replication_factor = topo_effective_factor(v, v->replication_factor);
    ASTOREX(&r->level, v->level); /* steps read it */
}

unsigned rpart_factor(const struct rpart *part)
{
    return part->rec.factor != 0 ? part->rec.factor : part->r->replication_factor;
}

bool rpart_is_single_copy(const struct rpart *part)
{
    return rpart_factor(part) == 1;
}

void synced_request(struct rlog *l)
{
    const struct repl_shard *r = l->part->r;
    bool awaited =
        rpart_is_single_copy(l->part) || (l->part->rec.adding != 0 && seed_is(l->part, r->node_id));

    if (awaited && log_durable(l->log) < log_end(l->log))
        log_request_sync(l->log);
}

void synced_appended(struct rlog *l)
{
    struct repl_shard *r = l->part->r;
    const struct topo_topic *t = l->key.kind == LOG_TOPIC ? record_topic(r, l->key.id) : NULL;

    if (t != NULL)
        log_store_sync_within(r->o.logs, topo_topic_flush_ms(t));
}

bool synced_may_look(const struct follower *f, uint64_t now)
{
    return now - f->sync_look_us >= RECHECK_US;
}

bool synced_enough(struct rpart *part, struct follower *f, uint64_t now)
{
    bool enough = true;

    if (!rpart_is_single_copy(part) && !seed_is(part, f->node_id))
        return true;
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *pos;

        if (l->log == NULL || l->pos == NULL || log_failed(l->log) != 0)
            continue;
        pos = &l->pos[f - part->followers];
        if (f->sync_look_us == 0 || rpart_is_single_copy(part))
            pos->sync_goal = log_hw(l->log);
        enough &= pos->durable >= pos->sync_goal;
    }
    f->sync_look_us = enough ? 0 : now;
    return enough;
}

bool synced_is_promised(const struct rlog *l)
{
    struct repl_shard *r = l->part->r;
    const struct topo_topic *t = l->key.kind == LOG_TOPIC ? record_topic(r, l->key.id) : NULL;

    return log_acks_synced(l->log) || (t != NULL && topo_topic_config(t, "flush.messages").len != 0);
}

/* The high watermark waits for ISR members anyway. A failed replica reports itself as empty. */
bool synced_fears_a_tail(const struct rlog *l)
{
    struct rpart *part = l->part;
    uint32_t outside = part->rec.last_known & ~part->rec.insync;

    for (unsigned i = 0; l->pos != NULL && i < part->follower_count; i++) {
        bool is_prefix = l->pos[i].known && l->pos[i].end > 0;

        if (!(outside >> part->followers[i].member & 1))
            continue;
        if (part->rec.lag_allowance != 0 ? l->pos[i].may_diverge : !is_prefix && synced_is_promised(l))
            return true;
    }
    return false;
}
