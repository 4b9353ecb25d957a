/* Truncates logs to the stored recovery point, when a cluster becomes a standby or is promoted. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "cluster/replicate/link_private.h"
#include "log/delete_replica.h"
#include "log/effect.h"
#include "log/topic_compaction.h"
#include "partition/delete_replica.h"
#include "partition/standby.h"
#include "queue/queue.h"

/* Where the log leaves the point's history. After a power failure, that may be before the point. */
static int64_t shared_end(struct log *log, const struct link_end *e)
{
    int32_t epoch;
    int64_t end = log_end(log);

    if (e->epoch >= 0)
        (void)log_epoch_end(log, e->epoch, &epoch, &end);
    return MIN_OF(end, e->end);
}

static bool is_usable(const struct rlog *l)
{
    return l->log != NULL && log_failed(l->log) == 0;
}

static void list_range(const struct rlog *l, int64_t from, struct link_query *q)
{
    struct link_end range = link_end_of(l);

    range.start = from;
    range.end = log_end(l->log);
    range.record_bytes = link_record_bytes(l->log);
    if (range.start < range.end)
        link_end_put(&q->result, &range);
}

/* The main log of an unused partition still records leader changes. */
static bool has_keys(const struct rpart *part)
{
    struct partition_info info;

    partition_info(part->p, &info);
    return info.keys != 0;
}

void link_list_divergent(struct repl_shard *r, struct link_query *q)
{
    struct link_end e;

    for (struct reader in = reader_of(q->ends); link_end_next(&in, &e);) {
        struct rlog *l = link_log_at(r, q, &e);

        if (l != NULL && is_usable(l)) {
            link_log_of(l)->point = q->point;
            list_range(l, shared_end(l->log, &e), q);
        }
    }
    RPART_FOREACH (part, r) {
        if (!link_query_covers(q, part))
            continue;
        LIST_FOREACH (node, &part->logs) {
            struct rlog *l = LIST_ENTRY(node, struct rlog, node);

            if (is_usable(l) && link_log_of(l)->point != q->point && (l != part->main || has_keys(part)))
                list_range(l, 0, q);
        }
        buf_put_be32(&q->ready, part->index);
    }
}

/* ---- within a role transition ---- */

/* False: the cluster's role has changed again, so the stored point has another meaning. */
static bool read_stored_end(const struct rlog *l, struct link_end *ret)
{
    const struct topology *v = topology_pin(l->part->r->o.topology);
    bool current = v->link_role == l->part->target.link_role;

    *ret = link_end_of(l);
    (void)topo_link_end(v, ret);
    topology_unpin(l->part->r->o.topology);
    return current;
}

/* Retention or compaction may have removed records that the other cluster still has. */
static int64_t reusable_end(const struct rlog *l, const struct link_end *e)
{
    int64_t end = shared_end(l->log, e);

    return l->key.kind == LOG_TOPIC && (log_start(l->log) > e->start || log_cleaned(l->log) > end) ? 0 : end;
}

/* Keys and queues may have a snapshot or checkpoint of the discarded records, so those logs start over. */
static int reset_log(struct rlog *l, int64_t end)
{
    int err;

    if (l->key.kind == LOG_TOPIC)
        return work_truncate(l, end > log_start(l->log) ? end : 0);
    if (l->key.kind == LOG_QUEUE)
        return log_discard(l->log);
    err = partition_discard(l->part->p);
    return err != 0 ? err : partition_apply_snapshot(l->part->p);
}

int link_reset_logs(struct rpart *part)
{
    bool changed = false;

    CHECK(part->target.link_role == LINK_RESETTING && partition_role(part->p) < PARTITION_OPENING);
    stream_table_close_partition(part->r->o.streams, part->index);
    queue_await_writers(partition_queues(part->p));
    queue_unfollow(partition_queues(part->p), 0);
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct link_end e;
        int err;

        if (!is_usable(l) || !read_stored_end(l, &e) || reusable_end(l, &e) == log_end(l->log))
            continue;
        err = reset_log(l, reusable_end(l, &e));
        if (err == ERR_NOT_FOUND && l != part->main)
            continue; /* the reset also deletes topics and queues, on another thread */
        if (err != 0)
            return err;
        changed = true;
    }
    return changed ? log_store_sync(part->r->o.logs) : 0;
}

/* The source's consumers kept running after the point, so any message may have been delivered. */
static int mark_redelivered(struct rlog *l)
{
    struct batch_builder b = {0};
    struct effects fx = {.batch = &b, .now_ms = MAX_OF(clock_wall_ms(), log_last_timestamp(l->log))};
    uint8_t end[VARINT_MAX];
    int64_t offset;
    int err;

    batch_begin(&b, fx.now_ms);
    effect_add(&fx, EFFECT_QUEUE_RESERVE, 0, SLICE_NONE,
               slice_of(end, uvarint_put(end, (uint64_t)log_end(l->log))));
    log_set_epoch(l->log, l->part->target.epoch);
    err = log_append(l->log, &b, &offset);
    batch_builder_fini(&b);
    return err;
}

static bool was_last_written_before(const struct rlog *l, int32_t epoch)
{
    return is_usable(l) && log_start(l->log) < log_end(l->log) && log_last_epoch(l->log) < epoch;
}

static bool exceeds_point(const struct rlog *l, const struct link_end *e)
{
    return log_end(l->log) > e->end && log_hw_stored(l->log) <= e->end;
}

static int open_promoted_log(struct rlog *l, const struct cluster_link *link)
{
    struct link_end e;
    int err = 0;

    if (link->truncates && was_last_written_before(l, link->first_epoch)) {
        if (!read_stored_end(l, &e))
            return ERR_AGAIN;
        if (exceeds_point(l, &e))
            err = work_truncate(l, e.end);
        if (err == 0 && l->key.kind == LOG_TOPIC && e.start > log_start(l->log) && e.start <= log_end(l->log))
            log_advance_start(l->log, e.start);
    }
    if (err == 0 && l->key.kind == LOG_QUEUE && was_last_written_before(l, link->lossy_epoch))
        err = mark_redelivered(l);
    return err;
}

/* Every leader runs this, because any replica may be the first to open after the promotion. */
int link_open_promoted(struct rpart *part)
{
    struct cluster_link link;

    CHECK(part->target.link_role == LINK_SOURCE && partition_role(part->p) == PARTITION_OPENING);
    topo_cluster_link(topology_pin(part->r->o.topology), &link);
    topology_unpin(part->r->o.topology);
    if (link.first_epoch == 0)
        return 0;
    if (link.role != part->target.link_role || part->target.epoch < link.first_epoch)
        return ERR_AGAIN;
    LIST_FOREACH (node, &part->logs) {
        int err = open_promoted_log(LIST_ENTRY(node, struct rlog, node), &link);

        if (err != 0)
            return err;
    }
    partition_set_promotion_epoch(part->p, link.lossy_epoch); /* aborts open transactions */
    return 0;
}

/* ---- the end of a promotion ---- */

/* A replica that is in no election set is truncated by its leader before it can join one. */
static bool is_truncated(const struct rpart *part, const struct topology *v, const struct cluster_link *link)
{
    if (part->link_role != LINK_SOURCE || part->step_wanted || part->working == WORK_STEP ||
        part->retry_step_us != 0 || part->rec.epoch < link->first_epoch || part->rec.leader == 0 ||
        (part->rec.eligible | part->rec.last_known) != 0)
        return false;
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct link_end e = link_end_of(l);

        (void)topo_link_end(v, &e);
        if (part->rec.mine &&
            (l->busy || (was_last_written_before(l, link->first_epoch) && exceeds_point(l, &e))))
            return false;
    }
    return true;
}

void link_check_truncated(struct repl_shard *r, struct link_query *q)
{
    const struct topology *v = topology_view(r->o.topology);
    struct cluster_link link;

    topo_cluster_link(v, &link);
    RPART_FOREACH (part, r)
        if (is_truncated(part, v, &link))
            buf_put_be32(&q->ready, part->index);
}
