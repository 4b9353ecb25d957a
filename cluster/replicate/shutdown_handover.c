/* Graceful shutdown: gets every acknowledged write onto other nodes before this node stops.
 *
 *     handover   hands over every partition that it leads (handover.c); stalled handovers restart
 *     following  subscribes to the new leaders. They commit nothing without a member that they have not heard,
 *                and if one stops too, its successor needs this replica. Passes on what it has been given meanwhile
 *     shipping   stops serving; followers of the partitions that it still leads fetch the rest
 *
 * The stopping thread waits here and polls the partitions by mail to the data workers. */
#include "base/thread.h"
#include "cluster/replicate/private.h"

#define LEAVE_US 10000000 /* how long a stopping node retries handovers */
#define FOLLOW_US 1500000 /* how long it then waits for the new leaders */
#define SHIP_US 1000000   /* how long it then waits for the remaining followers */

bool leave_is_under_way(const struct repl_shard *r)
{
    return replication_now_us() < r->leave_until_us;
}

static void end_serving(struct replication *all)
{
    partitions_end_serving(all->o.partitions);
    stream_table_admit_none(all->o.streams);
}

static bool has_follower(const struct rpart *part)
{
    for (unsigned i = 0; i < part->follower_count; i++)
        if (shards_were_fetched_by(part->r->all, part->followers[i].node_id))
            return true;
    return false;
}

/* If the followers stopped first, new writes would exist only on this node. */
void leave_note_held_up(struct rpart *part)
{
    if (leave_is_under_way(part->r) && !has_follower(part))
        end_serving(part->r->all);
}

static void deliver_leave(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, leave_mail);

    (void)w;
    r->leave_until_us = replication_now_us() + LEAVE_US;
    RPART_FOREACH (part, r) {
        if (r->started && !r->stopping)
            handover_to_any(part);
    }
    ASTORE(&r->left, true);
}

static bool is_shipped(struct rpart *part, unsigned slot)
{
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && l->pos != NULL && log_failed(l->log) == 0 && rlog_lacks(l, slot))
            return false;
    }
    return true;
}

static void deliver_final_check(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, leave_mail);
    bool shipped = true;

    (void)w;
    RPART_FOREACH (part, r) {
        if (!r->started || r->stopping || !shipped)
            break;
        if (!rpart_leads(part))
            continue;
        shipped = part->working != WORK_STEP;
        for (unsigned k = 0; k < part->follower_count && shipped; k++) {
            const struct follower *f = &part->followers[k];

            shipped = !rpart_in_sync(part, f->node_id) || !shards_were_fetched_by(r->all, f->node_id) ||
                      is_shipped(part, k);
        }
    }
    ASTORE(&r->shipped, shipped);
    ASTORE(&r->left, true);
}

/* Only once, or nodes that all stop would pass a partition around. */
static bool is_settled(struct rpart *part)
{
    if (!rpart_in_sync(part, part->r->node_id))
        return true;
    if (part->rec.leader != part->r->node_id)
        return leader_has_answered(part);
    if (!rpart_leads(part) || part->working == WORK_STEP)
        return false;
    if (part->inherited_from != 0 && !part->passed_on) {
        part->passed_on = true;
        handover_to_any(part);
    }
    return !part->passed_on || part->handover == NULL;
}

static void deliver_follow_check(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, leave_mail);
    bool follows = true;

    (void)w;
    RPART_FOREACH (part, r) {
        if (r->started && !r->stopping && partitions_lease_ok(r->o.partitions))
            follows &= is_settled(part);
    }
    ASTORE(&r->shipped, follows);
    ASTORE(&r->left, true);
}

static void run_on_shards(struct replication *all, void (*deliver)(struct worker *w, struct mail *m))
{
    for (unsigned i = 0; i < all->shard_count; i++) {
        struct repl_shard *r = all->shards[i];

        ASTORE(&r->left, false);
        r->leave_mail.deliver = deliver;
        worker_post(r->w, &r->leave_mail);
    }
    thread_sleep_ms(1);
    for (unsigned i = 0; i < all->shard_count; i++)
        while (!ALOAD(&all->shards[i]->left))
            thread_sleep_ms(1);
}

static bool all_shipped(const struct replication *all)
{
    for (unsigned i = 0; i < all->shard_count; i++)
        if (!ALOAD(&all->shards[i]->shipped))
            return false;
    return true;
}

static void poll_shards(struct replication *all, void (*check)(struct worker *w, struct mail *m),
                        uint64_t for_us)
{
    uint64_t until = replication_now_us() + for_us;

    do
        run_on_shards(all, check);
    while (!all_shipped(all) && replication_now_us() < until);
}

/* Partitions that are still led here (or again, because their leader is stopping too) will fail over, so send
 * their followers all acknowledged writes. */
static void ship_the_rest(struct replication *all)
{
    for (uint32_t i = 0; i < ALOAD(&all->count); i++) {
        if (!ALOAD(&all->parts[i]->replicated))
            continue;
        end_serving(all);
        stream_table_admit(all->o.streams, i, false); /* waits for appends under way */
    }
    poll_shards(all, deliver_final_check, SHIP_US);
}

void replication_leave(struct replication *all, uint32_t timeout_ms)
{
    uint64_t timeout_us = (uint64_t)timeout_ms * 1000, until = replication_now_us() + timeout_us;

    run_on_shards(all, deliver_leave);
    /* Large in-memory queues take time to transfer. */
    while (ALOAD(&all->handing_over) != 0 &&
           replication_now_us() < MAX_OF(until, ALOAD(&all->carried_us) + timeout_us))
        thread_sleep_ms(1);
    poll_shards(all, deliver_follow_check, FOLLOW_US);
    ship_the_rest(all);
}
