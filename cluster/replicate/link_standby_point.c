/* Decides whether a standby's logs have reached a recovery point, and starts fetching those that have not.
 *
 * The high watermark never passes the stored point. Snapshots, checkpoints and compaction stay below the high
 * watermark, so every log can be truncated to that point, unless it had to be copied again. */
#include <stdio.h>

#include "cluster/replicate/link_private.h"
#include "cluster/topology/topic_move.h"
#include "partition/standby.h"
#include "queue/queue.h"

int64_t link_commit_limit(const struct rlog *l)
{
    struct link_end e = link_end_of(l);

    if (l->part->link_role <= LINK_DEMOTED)
        return INT64_MAX;
    return topo_link_end(topology_view(l->part->r->o.topology), &e) ? e.end : 0;
}

/* Records that the source has trimmed since the stored point still belong to that point. */
void link_follow_start(struct rlog *l)
{
    struct link_end e = link_end_of(l);

    if (l->link == NULL || l->busy || l->link->source_start <= l->leader_start ||
        !topo_link_end(topology_view(l->part->r->o.topology), &e) || e.start <= l->leader_start)
        return;
    l->leader_start = MIN_OF(e.start, l->link->source_start);
    follower_committed(l, false);
}

/* The lowest offset at which the log has a valid state. */
static int64_t earliest_state(struct rlog *l)
{
    int64_t earliest = MAX_OF(log_hw(l->log), l->link->valid_from);

    if (l->key.kind == LOG_MAIN)
        return MAX_OF(earliest, partition_consistent_from(l->part->p));
    if (l->key.kind == LOG_QUEUE && !l->covers_read) {
        l->covers_read = true;
        l->covers = queue_checkpoint_covers(l->part->r->o.data_dir, l->key.partition, l->key.id);
    }
    return MAX_OF(earliest, l->covers);
}

static bool has_records(const struct rlog *l, const struct link_end *e)
{
    if (log_end(l->log) < e->end)
        return false;
    return e->epoch < 0 || e->end <= log_start(l->log) || log_epoch_at(l->log, e->end - 1) == e->epoch;
}

bool link_lacks_moved_log(const struct rpart *part, const struct log_key *key)
{
    const struct topo_topic *t = key->kind == LOG_TOPIC ? record_topic(part->r, key->id) : NULL;
    struct link_end e = {.partition = part->index, .kind = LOG_TOPIC, .id = key->id, .index = key->index};
    const struct rlog *l = rlog_find(part->r, key);

    if (t == NULL || key->index >= t->partitions || topo_topic_arrival_epoch(t, key->index) == 0 ||
        !topo_link_end(topology_view(part->r->o.topology), &e))
        return false;
    return l == NULL || l->log == NULL || !has_records(l, &e);
}

bool link_lacks_moved_logs(const struct rpart *part)
{
    struct buf stored = {0};
    struct link_end e;
    bool lacks = false;

    if (part->rec.link_role < LINK_STANDBY)
        return false;
    topo_link_ends_of(topology_view(part->r->o.topology), part->index, &stored);
    for (struct reader in = reader_of(buf_slice(&stored)); !lacks && link_end_next(&in, &e);)
        lacks = link_lacks_moved_log(
            part, &(struct log_key){.partition = e.partition, .kind = e.kind, .id = e.id, .index = e.index});
    buf_fini(&stored);
    return lacks;
}

bool link_needs_old_copies(const struct rpart *part)
{
    LIST_FOREACH (node, &part->logs) {
        struct link_end e = link_end_of(LIST_ENTRY(node, struct rlog, node));

        if (topo_moved_since_point(topology_view(part->r->o.topology), &e))
            return true;
    }
    return false;
}

static void fetch_for(struct rlog *l, const struct link_end *e, struct link_query *q)
{
    struct link_log *k = l->link;
    int64_t missing = MAX_OF(e->end, k->source_hw) - MAX_OF(log_end(l->log), e->start);
    uint64_t bytes = missing <= 0 ? 0 : (uint64_t)missing * e->record_bytes;

    CHECK(l->part->link_role == LINK_STANDBY);
    q->missing_bytes += bytes;
    if (k->exhausted_point == q->point) {
        q->unreachable = true;
        return;
    }
    if (k->wanted_point != q->point) {
        k->wanted_point = q->point;
        k->next_fetch_us = 0;
        k->fetch_bytes = MAX_OF(k->fetch_bytes, (size_t)MIN_OF(2 * bytes, (uint64_t)LINK_READ_MAX));
    }
    link_fetch_start(l);
}

static bool exclude_deleted(const struct rlog *l, const struct link_end *e, struct link_query *q)
{
    const struct topo_queue *queue = topo_queue_by_id(topology_view(l->part->r->o.topology), e->id);

    if (e->kind == LOG_TOPIC || (queue != NULL && queue->durable))
        q->gaps |= link_commit_limit(l) != 0 ? LINK_GAP_STORED_LOG : LINK_GAP_NEW_LOG;
    link_end_put_deletion(&q->result, e);
    return true;
}

static bool has_reached(struct rlog *l, const struct link_end *e, struct link_query *q)
{
    struct link_log *k = link_log_of(l);
    int64_t stored_end = link_commit_limit(l);
    bool can_truncate;

    if (e->epoch == LINK_EPOCH_OFFLINE)
        return true;
    if (l->busy || rlog_open(l) != 0)
        return false;
    can_truncate = log_failed(l->log) == 0 && earliest_state(l) <= e->end;
    if (q->role != LINK_STANDBY) {
        bool is_corrupt = l->key.kind != LOG_MAIN && log_suspect(l->log) && l->part->rec.count == 1;

        if (!can_truncate || is_corrupt || !has_records(l, e)) {
            q->unreachable = true;
            link_end_put(&q->result, e);
        } else if (topo_moved_since_point(topology_view(l->part->r->o.topology), e)) {
            /* Any in-sync replica may lead next, and may have joined while the log was elsewhere. */
            k->required_end = e->end;
            return synced_offset_request(l, e->end) || !partition_quorum_ok(l->part->p);
        }
        return true;
    }
    if (log_failed(l->log) != 0)
        return false;
    q->unreachable |= !can_truncate;
    if (stored_end != 0 && earliest_state(l) > stored_end)
        q->gaps |= LINK_GAP_STORED_POINT;
    if (!can_truncate || !has_records(l, e) || e->start > MAX_OF(log_start(l->log), k->source_start)) {
        if (k->deleted)
            return exclude_deleted(l, e, q);
        fetch_for(l, e, q);
        return false;
    }
    k->required_end = e->end;
    return synced_offset_request(l, e->end);
}

static bool exists(struct repl_shard *r, const struct link_end *e)
{
    if (e->kind == LOG_QUEUE)
        return topo_queue_by_id(topology_view(r->o.topology), e->id) != NULL;
    return e->kind == LOG_MAIN || record_topic(r, e->id) != NULL;
}

/* A new leader, or one that copied a log again, must also check the logs that the point does not change. */
static bool has_unchanged_logs(struct rpart *part, struct link_query *q)
{
    struct buf stored = {0};
    struct link_end e;
    bool reached = true;

    topo_link_ends_of(topology_view(part->r->o.topology), part->index, &stored);
    for (struct reader in = reader_of(buf_slice(&stored)); link_end_next(&in, &e);) {
        struct rlog *l = exists(part->r, &e) ? link_log_at(part->r, q, &e) : NULL;

        if (l != NULL && link_log_of(l)->point != q->point)
            reached &= has_reached(l, &e, q);
    }
    buf_fini(&stored);
    return reached;
}

static void check_changed_log(struct repl_shard *r, const struct link_end *e, struct link_query *q)
{
    struct rpart *part = rpart_find(r, e->partition);
    struct rlog *l;

    if (part == NULL || !link_query_covers(q, part))
        return;
    l = exists(r, e) ? link_log_at(r, q, e) : NULL;
    if (l == NULL) { /* the source deleted it while it took the point */
        link_end_put_deletion(&q->result, e);
        return;
    }
    link_log_of(l)->point = q->point;
    part->link_reached &= has_reached(l, e, q);
}

/* The point omits a log that the source has restarted empty, so its stored end may never be reached again. */
static void skip_omitted_logs(struct repl_shard *r, const struct link_query *q)
{
    struct link_end e;

    for (struct reader in = reader_of(q->ends); link_end_next_deletion(&in, &e);) {
        struct rlog *l = rlog_find(
            r, &(struct log_key){.partition = e.partition, .kind = e.kind, .id = e.id, .index = e.index});

        if (l != NULL && link_query_covers(q, l->part))
            link_log_of(l)->point = q->point;
    }
}

void link_fetch_to(struct repl_shard *r, struct link_query *q)
{
    struct link_end e;

    RPART_FOREACH (part, r)
        part->link_reached = link_query_covers(q, part);
    for (struct reader in = reader_of(q->ends); link_end_next(&in, &e);) {
        check_changed_log(r, &e, q);
    }
    skip_omitted_logs(r, q);
    RPART_FOREACH (part, r) {
        if (!link_query_covers(q, part))
            continue;
        if (!part->link_verified || q->role != LINK_STANDBY)
            part->link_verified = has_unchanged_logs(part, q) && part->link_reached;
        if (part->link_reached && part->link_verified)
            buf_put_be32(&q->ready, part->index);
        else if (!partition_quorum_ok(part->p))
            snprintf(q->problem, sizeof(q->problem), "partition %u has too few in-sync replicas",
                     part->index);
        else if (r->link_problem[0] != '\0')
            memcpy(q->problem, r->link_problem, sizeof(q->problem));
    }
}
