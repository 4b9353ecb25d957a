/* Graceful shutdown: gets every acknowledged write onto other nodes before this node stops.
 *
 *     handover   hands over every partition that it leads (handover.c); stalled handovers restart
 *     shipping   stops serving; followers of the partitions that it still leads fetch the rest
 *
 * The stopping thread waits here and polls the partitions by mail to the data worker. */
#include "base/thread.h"
#include "cluster/replicate/private.h"

#define LEAVE_US 10000000 /* how long a stopping node retries handovers */
#define SHIP_US 1000000   /* how long it then waits for the remaining followers */

bool leave_is_under_way(const struct replication *r)
{
    return replication_now_us() < r->leave_until_us;
}

static void end_serving(struct replication *r)
{
    partitions_end_serving(r->o.partitions);
    stream_table_admit_none(r->o.streams);
}

static bool has_follower(const struct rpart *part)
{
    for (unsigned i = 0; i < part->follower_count; i++)
        if (part->followers[i].peer->session != NULL)
            return true;
    return false;
}

/* If the followers stopped first, new writes would exist only on this node. */
void leave_note_held_up(struct rpart *part)
{
    if (leave_is_under_way(part->r) && !has_follower(part))
        end_serving(part->r);
}

static void deliver_leave(struct worker *w, struct mail *m)
{
    struct replication *r = CONTAINER_OF(m, struct replication, leave_mail);

    (void)w;
    r->leave_until_us = replication_now_us() + LEAVE_US;
    for (uint32_t i = 0; r->started && !r->stopping && i < r->count; i++) {
        handover_to_any(&r->parts[i]);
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
    struct replication *r = CONTAINER_OF(m, struct replication, leave_mail);
    bool shipped = true;

    (void)w;
    for (uint32_t i = 0; r->started && !r->stopping && i < r->count && shipped; i++) {
        struct rpart *part = &r->parts[i];

        if (!rpart_leads(part))
            continue;
        shipped = part->working != WORK_STEP;
        for (unsigned k = 0; k < part->follower_count && shipped; k++) {
            const struct follower *f = &part->followers[k];

            shipped = !rpart_in_sync(part, f->node_id) || f->peer->session == NULL || is_shipped(part, k);
        }
    }
    ASTORE(&r->shipped, shipped);
    ASTORE(&r->left, true);
}

/* Partitions that are still led here (or again, because their leader is stopping too) will fail over, so send
 * their followers all acknowledged writes. */
static void ship_the_rest(struct replication *r)
{
    uint64_t until = replication_now_us() + SHIP_US;

    for (uint32_t i = 0; i < r->count; i++) {
        if (!ALOAD(&r->parts[i].replicated))
            continue;
        end_serving(r);
        stream_table_admit(r->o.streams, i, false); /* waits for appends under way */
    }
    r->leave_mail.deliver = deliver_final_check;
    while (!ALOAD(&r->shipped) && replication_now_us() < until) {
        ASTORE(&r->left, false);
        worker_post(r->w, &r->leave_mail);
        do
            thread_sleep_ms(1);
        while (!ALOAD(&r->left));
    }
}

void replication_leave(struct replication *r, uint32_t timeout_ms)
{
    uint64_t timeout_us = (uint64_t)timeout_ms * 1000, until = replication_now_us() + timeout_us;

    r->leave_mail.deliver = deliver_leave;
    worker_post(r->w, &r->leave_mail);
    /* Large in-memory queues take time to transfer. */
    while (!ALOAD(&r->left) || (ALOAD(&r->handing_over) != 0 &&
                                replication_now_us() < MAX_OF(until, ALOAD(&r->carried_us) + timeout_us)))
        thread_sleep_ms(1);
    ship_the_rest(r);
}
