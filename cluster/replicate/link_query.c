/* Passes a query of link.h from shard to shard. */
#include "base/mem.h"
#include "cluster/replicate/link_private.h"

struct link_log *link_log_of(struct rlog *l)
{
    if (l->link == NULL) {
        l->link = mem_zalloc(sizeof(*l->link));
        l->link->log = l;
    }
    return l->link;
}

void link_log_free(struct rlog *l)
{
    if (l->link == NULL)
        return;
    link_fetch_cancel(l->link);
    mem_free(l->link);
    l->link = NULL;
}

struct link_end link_end_of(const struct rlog *l)
{
    return (struct link_end){.partition = l->key.partition,
                             .kind = l->key.kind,
                             .id = l->key.id,
                             .index = l->key.index,
                             .epoch = -1};
}

uint32_t link_record_bytes(const struct log *log)
{
    struct log_segment_info first; /* may begin far below the start */
    int64_t records = log_segments(log, &first, 1) == 0 ? 0 : log_end(log) - first.base;

    return records <= 0 ? 0 : (uint32_t)MIN_OF(log_bytes(log) / (uint64_t)records, (uint64_t)INT32_MAX);
}

static bool has_role(const struct rpart *part, enum link_role role)
{
    return part->link_role == role && !part->step_wanted && part->working != WORK_STEP &&
           part->retry_step_us == 0;
}

bool link_query_covers(const struct link_query *q, const struct rpart *part)
{
    return rpart_leads(part) && has_role(part, q->role) && moved_logs_are_settled(part);
}

struct rlog *link_log_at(struct repl_shard *r, const struct link_query *q, const struct link_end *e)
{
    struct rpart *part = rpart_find(r, e->partition);

    if (part == NULL || !link_query_covers(q, part) || e->kind > LOG_TOPIC ||
        (e->kind == LOG_MAIN && (e->id != e->partition || e->index != 0)))
        return NULL;
    return rlog_get(
        part, &(struct log_key){.partition = e->partition, .kind = e->kind, .id = e->id, .index = e->index});
}

static void check_role(struct repl_shard *r, struct link_query *q)
{
    RPART_FOREACH (part, r)
        if (has_role(part, q->role))
            buf_put_be32(&q->ready, part->index);
}

static void run_on_shard(struct worker *w, struct mail *m)
{
    static void (*const handlers[])(struct repl_shard *, struct link_query *) = {
        [LINK_MARK_ENDS] = link_mark_ends,
        [LINK_LIST_ENDS] = link_list_ends,
        [LINK_FETCH_TO] = link_fetch_to,
        [LINK_CHECK_ROLE] = check_role,
        [LINK_LIST_DIVERGENT] = link_list_divergent,
        [LINK_CHECK_TRUNCATED] = link_check_truncated,
    };
    struct link_query *q = CONTAINER_OF(m, struct link_query, mail);
    struct repl_shard *r = q->replication->shards[q->shard++];

    (void)w;
    if (r->started && !r->stopping && partitions_lease_ok(r->o.partitions))
        handlers[q->kind](r, q);
    if (q->shard < ALOAD(&r->all->active_shards))
        worker_post(r->all->shards[q->shard]->w, &q->mail);
    else
        q->done(q);
}

void replication_link_query(struct replication *r, struct link_query *q)
{
    q->replication = r;
    q->shard = 0;
    q->mail.deliver = run_on_shard;
    worker_post(r->shards[0]->w, &q->mail);
}
