/* Which disks have the topics of a partition, as they stood when somebody began to wait (WAITAOF). Only the
 * data worker knows the followers' positions in those logs, so it looks for the waiters, every SOON_MS. */
#include "cluster/replicate/private.h"

struct goal {
    struct log_key key;
    int64_t end;
};

enum { OWN_DISK = 1 << TOPO_REPLICAS_MAX }; /* beside a bit for each of part->followers */

static uint32_t lacking(const struct rlog *l, int64_t end)
{
    uint32_t disks = log_durable(l->log) < end ? OWN_DISK : 0;

    for (unsigned i = 0; i < l->part->follower_count; i++)
        if (synced_end_at(l, l->part->followers[i].node_id) < end)
            disks |= 1u << i;
    return disks;
}

static void set_goals(struct rpart *part, struct replication_waiter *w)
{
    w->goals.len = 0;
    w->goals_epoch = part->epoch;
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct goal g = {.key = l->key};

        if (l->key.kind != LOG_TOPIC || l->log == NULL)
            continue;
        g.end = log_end(l->log);
        if (lacking(l, g.end) != 0)
            buf_put(&w->goals, &g, sizeof(g));
    }
}

static struct replication_disks judge(struct rpart *part, const struct buf *goals)
{
    struct replication_disks have = {.known = true};
    uint32_t lack = 0;
    struct goal g;

    for (size_t at = 0; at < goals->len; at += sizeof(g)) {
        const struct rlog *l;

        memcpy(&g, goals->data + at, sizeof(g));
        l = rlog_find(part->r, &g.key);
        if (l != NULL && l->log != NULL) /* else its topic was deleted */
            lack |= lacking(l, g.end);
    }
    have.local = !(lack & OWN_DISK);
    for (unsigned i = 0; i < part->follower_count; i++)
        have.followers += !(lack >> i & 1) && (part->rec.insync >> part->followers[i].member & 1);
    return have;
}

/* Whether anybody asks. Those who do wrote before now, so rlogs_adopt will find their logs. */
static bool admit(struct rpart *part)
{
    bool any = false;

    mutex_lock(&part->r->wait_mutex);
    LIST_FOREACH (node, &part->waiters) {
        struct replication_waiter *w = LIST_ENTRY(node, struct replication_waiter, node);

        w->admitted = w->of_topics;
        any |= w->admitted;
    }
    mutex_unlock(&part->r->wait_mutex);
    return any;
}

void disks_look(struct rpart *part)
{
    struct replication *r = part->r;
    bool begun = false;

    if (ALOAD(&part->waiter_count) == 0 || !admit(part))
        return;
    replication_arm_soon(r);
    if (!rpart_leads(part) || part->working == WORK_STEP)
        return;
    rlogs_adopt(r);
    mutex_lock(&r->wait_mutex);
    LIST_FOREACH (node, &part->waiters) {
        struct replication_waiter *w = LIST_ENTRY(node, struct replication_waiter, node);

        if (!w->admitted)
            continue;
        if (!w->disks.known || w->goals_epoch != part->epoch) {
            set_goals(part, w);
            begun = true;
        }
        w->disks = judge(part, &w->goals);
    }
    mutex_unlock(&r->wait_mutex);
    if (begun)
        log_request_sync(partition_main_log(part->p)); /* a round takes all logs */
    waiters_notify(part);
}

static void deliver(struct worker *w, struct mail *m)
{
    struct replication *r = CONTAINER_OF(m, struct replication, disks_mail);

    (void)w;
    __atomic_store_n(&r->disks_posted, false, __ATOMIC_SEQ_CST);
    replication_arm_soon(r);
}

void disks_ask(struct replication *r)
{
    if (__atomic_exchange_n(&r->disks_posted, true, __ATOMIC_SEQ_CST))
        return;
    r->disks_mail.deliver = deliver;
    worker_post(r->w, &r->disks_mail);
}

struct replication_disks replication_topic_disks(struct replication *r, const struct replication_waiter *w)
{
    struct replication_disks disks;

    mutex_lock(&r->wait_mutex);
    disks = w->disks;
    mutex_unlock(&r->wait_mutex);
    return disks;
}
