/* A worker's state for queues that other nodes lead: leader lookup, the per-queue entry and its pending
 * work. */
#include "io/periodic.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/remote_private.h"

struct amqp_remote *remote_find(struct amqp_worker *aw, uint64_t queue_id)
{
    if (aw->remotes == NULL)
        return NULL;
    LIST_FOREACH (n, &aw->remotes->buckets[queue_id % REMOTE_BUCKETS]) {
        struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, node);

        if (q->queue_id == queue_id)
            return q;
    }
    return NULL;
}

bool amqp_is_remote_slow(const struct amqp_worker *aw, const struct topology *v, uint32_t partition,
                         uint32_t home, uint64_t queue_id)
{
    uint32_t me = topology_node_id(aw->front->o.topology);
    const struct topo_partition *p;
    struct amqp_remote *q;

    if (home != 0)
        return home != me;
    p = topo_partition_at(v, partition);
    if (p == NULL)
        return false;
    if (p->leader != me)
        return true;
    /* This node is now the leader, but earlier publishes and acks that free deduplication keys must go
     * first. */
    q = remote_find((struct amqp_worker *)(uintptr_t)aw, queue_id);
    return q != NULL && (!list_empty(&q->batches) || (q->deduplicates && !list_empty(&q->attachments)));
}

uint32_t remote_target(const struct amqp_remote *q, int32_t *ret_epoch)
{
    const struct topology *v = topology_view(q->aw->front->o.topology);
    const struct topo_partition *p;

    *ret_epoch = -1;
    if (q->home != 0)
        return q->home;
    p = topo_partition_at(v, q->partition);
    if (p == NULL)
        return 0;
    *ret_epoch = p->epoch;
    return p->leader;
}

bool remote_exists(const struct amqp_remote *q)
{
    return topo_queue_by_id(topology_view(q->aw->front->o.topology), q->queue_id) != NULL;
}

struct queue_spec remote_spec(const struct amqp_remote *q)
{
    const struct topology *v = topology_view(q->aw->front->o.topology);
    const struct topo_queue *declared = topo_queue_by_id(v, q->queue_id);
    struct queue_spec spec = {0};
    struct topo_queue effective;
    struct buf space = {0};

    if (declared == NULL)
        return spec;
    effective = amqp_queue_effective(v, declared, &space);
    amqp_queue_spec(&effective, &spec);
    buf_fini(&space);
    return spec;
}

void remote_put_head(const struct amqp_remote *q, struct buf *out, int32_t epoch, uint8_t flags)
{
    forward_put_head(out, &(struct forward_head){q->queue_id, q->partition, epoch,
                                                 (uint8_t)(flags | (q->home != 0 ? FORWARD_HOME : 0))});
}

struct amqp_remotes *remotes_of(struct amqp_worker *aw)
{
    struct amqp_remotes *all = aw->remotes;

    if (all != NULL)
        return all;
    all = aw->remotes = mem_zalloc(sizeof(*all));
    all->aw = aw;
    for (unsigned i = 0; i < REMOTE_BUCKETS; i++) {
        list_init(&all->buckets[i]);
        list_init(&all->attachments[i]);
    }
    list_init(&all->dirty);
    list_init(&all->active);
    list_init(&all->attached);
    list_init(&all->full);
    return all;
}

struct amqp_remote *remote_get(struct amqp_worker *aw, uint64_t queue_id, uint32_t partition, uint32_t home,
                               bool durable)
{
    struct amqp_remotes *all = remotes_of(aw);
    struct amqp_remote *q = remote_find(aw, queue_id);

    if (q == NULL) {
        struct queue_spec spec;

        q = mem_zalloc(sizeof(*q));
        q->aw = aw;
        q->queue_id = queue_id;
        q->partition = partition;
        q->home = home;
        q->durable = durable;
        spec = remote_spec(q);
        q->deduplicates = spec.key_of != NULL;
        q->acks_synced = spec.ack_level == LOG_ACK_SYNCED ||
                         (spec.ack_level == LOG_ACK_DEFAULT && log_store_acks_synced(aw->front->o.store));
        list_init(&q->batches);
        list_init(&q->ops);
        list_init(&q->waits);
        list_init(&q->attachments);
        list_init(&q->reattaching);
        list_init(&q->subscribing);
        list_push_back(&all->buckets[queue_id % REMOTE_BUCKETS], &q->node);
        all->count++;
    }
    q->used_us = worker_now_us(aw->worker);
    return q;
}

void remote_needs_tick(struct amqp_worker *aw)
{
    io_periodic_set_idle(aw->worker, &aw->remotes->timer, false);
}

void remote_mark_dirty(struct amqp_remote *q)
{
    if (!list_linked(&q->dirty))
        list_push_back(&q->aw->remotes->dirty, &q->dirty);
    if (q->only_attached)
        list_remove(&q->active);
    q->only_attached = false;
    if (!list_linked(&q->active))
        list_push_back(&q->aw->remotes->active, &q->active);
    remote_needs_tick(q->aw);
    worker_hook_once(q->aw->worker, &q->aw->hook);
}

static void run_due_retries(struct worker *w, struct io_timer *t)
{
    struct amqp_remotes *all = CONTAINER_OF(t, struct amqp_remotes, retry_timer);

    LIST_FOREACH_SAFE (n, &all->retrying) {
        struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, retrying);

        if (worker_now_us(w) >= q->retry_us) {
            list_remove(n);
            remote_mark_dirty(q);
        }
    }
    if (list_empty(&all->retrying))
        io_timer_stop(w, t);
}

static void retry_before_tick(struct amqp_remote *q)
{
    enum { PERIOD_MS = REMOTE_FIRST_RETRY_US / 1000 };
    struct amqp_remotes *all = q->aw->remotes;

    if (q->aw->left_cluster || list_linked(&q->retrying))
        return;
    if (!io_timer_active(&all->retry_timer)) {
        list_init(&all->retrying);
        io_timer_init(&all->retry_timer, run_due_retries);
        io_timer_start(q->aw->worker, &all->retry_timer, PERIOD_MS, PERIOD_MS);
    }
    list_push_back(&all->retrying, &q->retrying);
}

/* Any error may indicate a handover, which takes a few milliseconds, so the first retries come early. */
void remote_retry_later(struct amqp_remote *q, int err)
{
    uint64_t now_us = worker_now_us(q->aw->worker), delay_us;

    if (err == ERR_BUSY) {
        q->retry_us = 0;
        remote_mark_dirty(q);
        return;
    }
    if (now_us > q->retry_us + 4000ull * REMOTE_TICK_MS) /* the previous error is long over */
        backoff_reset(&q->retries);
    delay_us = backoff_next_us(&q->retries, REMOTE_FIRST_RETRY_US, REMOTE_RETRY_US);
    q->retry_us = now_us + delay_us;
    if (q->retries.failures <= REMOTE_QUICK_RETRIES)
        retry_before_tick(q);
}

void remote_round_step(struct amqp_round *r)
{
    CHECK(r->remote_left > 0);
    if (--r->remote_left == 0)
        amqp_round_try(r);
}

void amqp_remote_round_forget(struct amqp_round *r)
{
    struct list *n;

    if (r->remote_parts.next == NULL)
        return;
    while ((n = list_pop_front(&r->remote_parts)) != NULL)
        LIST_ENTRY(n, struct remote_part, round_node)->round = NULL;
    while ((n = list_pop_front(&r->remote_waits)) != NULL) {
        struct remote_wait *w = LIST_ENTRY(n, struct remote_wait, round_node);

        list_remove(&w->node);
        mem_free(w);
    }
}
