/* Counts replicas of topic records for Redis WAIT and WAITAOF. Only the data worker knows the followers'
 * positions in those logs, so it counts for the waiters: when one is added, when a topic advances, and on
 * each tick. */
#include "cluster/replicate/private.h"

enum { THIS_NODE = 1 << TOPO_REPLICAS_MAX }; /* in addition to one bit for each of part->followers */

static uint32_t lagging_mask(struct rpart *part, const struct replication_goal *g, bool durable)
{
    struct log_key key = {.partition = partition_index(part->p), .kind = LOG_TOPIC, .id = g->topic_id};
    const struct rlog *l = rlog_find(part->r, &key);
    uint32_t lack = 0;

    if (record_topic(part->r, g->topic_id) == NULL)
        return 0; /* deleted */
    if (l != NULL && l->log != NULL && log_quorum_is_limited(l->log))
        (void)log_request_synced(l->log, g->end);
    if (l == NULL || l->log == NULL || l->pos == NULL || log_quorum_offset(l->log) < g->end)
        return UINT32_MAX;
    for (unsigned i = 0; i < part->follower_count; i++)
        if (!l->pos[i].known || (durable ? l->pos[i].durable : l->pos[i].end) < g->end)
            lack |= 1u << i;
    return log_durable(l->log) < g->end ? lack | THIS_NODE : lack;
}

static struct replication_copies count(struct rpart *part, const struct replication_waiter *w)
{
    struct replication_copies have = {0};
    uint32_t lack = 0;

    for (uint32_t i = 0; i < w->goal_count; i++)
        lack |= lagging_mask(part, &w->goals[i], w->durable);
    have.local = !(lack & THIS_NODE);
    for (unsigned i = 0; i < part->follower_count; i++)
        have.followers += !(lack >> i & 1) && (part->rec.insync >> part->followers[i].member & 1);
    return have;
}

static void count_for_waiters(struct rpart *part)
{
    bool changed = false;

    if (ALOAD(&part->waiter_count) == 0 || !rpart_leads(part) || part->working == WORK_STEP)
        return;
    mutex_lock(&part->wait_mutex);
    LIST_FOREACH (node, &part->waiters) {
        struct replication_waiter *w = LIST_ENTRY(node, struct replication_waiter, node);
        struct replication_copies now;

        if (w->goal_count == 0)
            continue;
        now = count(part, w);
        changed |= !w->counted || now.local != w->copies.local || now.followers != w->copies.followers;
        w->copies = now;
        w->counted = true;
    }
    mutex_unlock(&part->wait_mutex);
    if (changed)
        waiters_notify(part);
}

static void deliver(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, count_mail);

    (void)w;
    __atomic_store_n(&r->count_posted, false, __ATOMIC_SEQ_CST);
    if (r->stopping)
        return;
    RPART_FOREACH (part, r)
        count_for_waiters(part);
}

void waiters_count_topics(struct repl_shard *r)
{
    if (ALOAD(&r->topic_waiters) == 0 || __atomic_exchange_n(&r->count_posted, true, __ATOMIC_SEQ_CST))
        return;
    r->count_mail.deliver = deliver;
    worker_post(r->w, &r->count_mail);
}

bool replication_topic_copies(struct replication *all, const struct replication_waiter *w,
                              struct replication_copies *ret)
{
    struct rpart *part = rpart_at(all, w->partition);
    bool counted;

    mutex_lock(&part->wait_mutex);
    counted = w->counted;
    *ret = w->copies;
    mutex_unlock(&part->wait_mutex);
    return counted;
}
