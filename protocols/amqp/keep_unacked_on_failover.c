/* Prevents a handover or failover from redelivering a message that a client still holds unacked.
 *
 * A new leader knows a queue's messages, but not which clients hold them. Each gateway reattaches and claims
 * its clients' deliveries (attach.c) when it learns of the change. A queue that is opened with existing
 * history therefore delivers nothing until every node has replied:
 *
 *     leader     queue_table_options.ask_claims -> one query per partition and loop iteration
 *                -> QUEUE_CLAIMS to every unfenced node, including this one
 *                -> all have replied -> queue_claims_told
 *     gateway    each worker adopts the deliveries from when this node was the leader, and replies
 *                once all its attachments for these queues point to the requesting node
 *
 * The leader does not wait for a node that is fenced, has restarted or is silent for CLAIMS_US. Its clients'
 * messages are requeued, as when a gateway dies. Its consumers may return, so the queues get a grace period
 * (queue/auto_delete_grace_period.h).
 *
 *   QUEUE_CLAIMS   u32 partition | i32 requester's epoch | uvarint n, n x u64 queue id. Empty reply */
#include "protocols/amqp/keep_unacked_on_failover.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "base/vec.h"
#include "cluster/rpc/broadcast.h"
#include "protocols/amqp/auto_delete_handoff.h"
#include "protocols/amqp/remote_private.h"
#include "queue/auto_delete_grace_period.h"

enum {
    CLAIMS_US = 10000000, /* timeout for a live node that does not reply */
    POLL_MS = 5,
    QUEUES_MAX = 4096, /* per query */
};

/* ---- leader side, on the data worker ---- */

struct query_queue {
    uint64_t id, opened;
};

struct query {
    struct list node;
    struct amqp_claims *claims;
    uint32_t partition;
    int32_t epoch;
    struct query_queue *queues; /* owned */
    size_t queue_count, queue_cap;
    struct broadcast broadcast;
    uint64_t until_us; /* 0: not sent yet */
    struct bg_job job; /* notifies the queues */
    bool reporting;
    bool lacks; /* a silent, fenced node has not replied */
};

struct amqp_claims {
    struct amqp_front *front;
    struct amqp_handoffs *handoffs; /* owned */
    struct list queries;
    struct worker_hook hook;
    bool stopped;
};

struct query_mail {
    struct mail mail;
    struct amqp_claims *claims;
    uint32_t partition;
    struct query_queue queue;
};

static void query_free(struct query *c)
{
    list_remove(&c->node);
    mem_free(c->queues);
    broadcast_fini(&c->broadcast);
    mem_free(c);
}

static void notify_queues(struct bg_job *job)
{
    struct query *c = CONTAINER_OF(job, struct query, job);
    struct partition_guard g;

    partition_enter_background(partitions_get(c->claims->front->o.partitions, c->partition),
                               PARTITION_NO_KEYS, &g);
    for (size_t i = 0; i < c->queue_count; i++) {
        if (c->lacks)
            queue_start_grace(queue_find(partition_queues(g.p), c->queues[i].id),
                              (int64_t)(clock_mono_us() / 1000));
        queue_claims_told(partition_queues(g.p), c->queues[i].id, c->queues[i].opened);
    }
    (void)partition_leave(&g);
}

static void on_notified(struct bg_job *job)
{
    query_free(CONTAINER_OF(job, struct query, job));
}

bool amqp_node_is_absent(const struct topo_node *n)
{
    return n->state == TOPO_NODE_FENCED &&
           !n->lease_may_run; /* the flag means that its port refuses connections */
}

static bool find_absent(const struct topo_node *n, void *found)
{
    *(bool *)found |= amqp_node_is_absent(n);
    return true;
}

static void all_reported(struct broadcast *b)
{
    struct query *c = CONTAINER_OF(b, struct query, broadcast);

    c->reporting = true;
    topo_each_node(topology_view(c->claims->front->o.topology), find_absent, &c->lacks);
    c->job.run = notify_queues;
    c->job.done = on_notified;
    c->job.reply_to = c->claims->front->o.data;
    bg_submit(c->claims->front->o.workers, BG_QUEUE, &c->job);
}

/* A node that has just started has no clients yet, and its earlier deliveries are forfeited. */
static bool may_hold(const struct topo_node *t)
{
    return t->state == TOPO_NODE_ACTIVE || t->state == TOPO_NODE_DRAINING;
}

static bool add_node(const struct topo_node *t, void *broadcast)
{
    if (may_hold(t))
        broadcast_add(broadcast, t);
    return true;
}

static bool is_awaited(struct broadcast *b, const struct broadcast_target *n)
{
    const struct query *c = CONTAINER_OF(b, struct query, broadcast);
    const struct amqp_front *f = c->claims->front;
    const struct topo_node *t = topo_node_find(topology_view(f->o.topology), n->node_id);

    if (worker_now_us(f->o.data) < c->until_us)
        return t != NULL && t->epoch == n->node_epoch && may_hold(t);
    DIAG_EVERY(DIAG_WARN, "amqp: a node did not report its clients' unacknowledged deliveries",
               "node=%u partition=%u epoch=%d queues=%zu", n->node_id, c->partition, c->epoch,
               c->queue_count);
    return false;
}

static void query_send(struct query *c)
{
    struct amqp_front *f = c->claims->front;
    const struct topology *v = topology_view(f->o.topology);
    struct broadcast *b = &c->broadcast;

    c->epoch = partition_epoch(partitions_get(f->o.partitions, c->partition));
    c->until_us = worker_now_us(f->o.data) + CLAIMS_US;
    *b = (struct broadcast){.bus = f->o.bus,
                            .type = BUS_QUEUE_CLAIMS,
                            .timeout_ms = CLAIMS_US / 1000,
                            .keep_trying = is_awaited,
                            .done = all_reported};
    buf_put_be32(&b->request, c->partition);
    buf_put_be32(&b->request, (uint32_t)c->epoch);
    buf_put_uvarint(&b->request, c->queue_count);
    for (size_t i = 0; i < c->queue_count; i++)
        buf_put_be64(&b->request, c->queues[i].id);
    topo_each_node(v, add_node, b);
    if (!broadcast_send(b, f->o.data))
        all_reported(b);
}

static void send_queries(struct worker *w, struct worker_hook *h)
{
    struct amqp_claims *claims = CONTAINER_OF(h, struct amqp_claims, hook);

    (void)w;
    LIST_FOREACH_SAFE (n, &claims->queries) {
        struct query *c = LIST_ENTRY(n, struct query, node);

        if (c->until_us == 0)
            query_send(c);
    }
}

static void on_query_mail(struct worker *w, struct mail *m)
{
    struct query_mail *a = CONTAINER_OF(m, struct query_mail, mail);
    struct amqp_claims *claims = a->claims;
    struct query *c =
        list_empty(&claims->queries) ? NULL : LIST_ENTRY(claims->queries.prev, struct query, node);

    if (!claims->stopped) {
        if (c == NULL || c->until_us != 0 || c->partition != a->partition || c->queue_count == QUEUES_MAX) {
            c = mem_zalloc(sizeof(*c));
            c->claims = claims;
            c->partition = a->partition;
            list_push_back(&claims->queries, &c->node);
        }
        VEC_RESERVE(c->queues, c->queue_count, c->queue_cap, 4);
        c->queues[c->queue_count++] = a->queue;
        worker_hook_once(w, &claims->hook);
    }
    mem_free(a);
}

bool amqp_front_ask_claims(struct amqp_front *f, uint32_t partition, uint64_t queue_id, uint64_t opened)
{
    struct query_mail *a;

    if (f == NULL || f->claims == NULL)
        return false;
    a = mem_zalloc(sizeof(*a));
    *a = (struct query_mail){.claims = f->claims, .partition = partition, .queue = {queue_id, opened}};
    a->mail.deliver = on_query_mail;
    worker_post(f->o.data, &a->mail);
    return true;
}

/* ---- gateway side: each worker handles its own clients ---- */

struct reporting {
    struct amqp_front *front;
    struct bus_request *request;
    uint32_t node_id, partition;
    int32_t epoch;
    size_t count;
    uint64_t *queues; /* owned; ascending */
    unsigned left;    /* atomic: unfinished workers */
    struct report_part {
        struct mail mail;
        struct list node; /* in amqp_worker.tellings */
        struct io_timer timer;
        struct reporting *reporting;
        struct amqp_worker *aw;
        bool adopted;
    } parts[];
};

static void part_done(struct report_part *part)
{
    struct reporting *t = part->reporting;

    io_timer_stop(part->aw->worker, &part->timer);
    list_remove(&part->node);
    if (__atomic_sub_fetch(&t->left, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    if (!part->aw->left_cluster)
        bus_reply(t->front->o.bus, t->request, 0, SLICE_NONE);
    mem_free(t->queues);
    mem_free(t);
}

static int compare_ids(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? -1 : x > y;
}

struct adopting {
    const struct reporting *reporting;
    struct queue_table *queues;
};

/* Runs under the partition lock, so the engine has finished releasing its state. */
static void adopt_conn(struct conn *conn, void *arg)
{
    const struct adopting *a = arg;
    const struct reporting *t = a->reporting;
    struct amqp_session *s = conn->ops == &t->front->ops ? conn->session : NULL;

    for (uint32_t i = 0; s != NULL && i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        for (uint32_t k = 0; k < ch->source_cap; k++) {
            const struct amqp_source *src = &ch->sources[k];
            const struct queue *q;

            if (!src->used || src->home || src->attachment != NULL || src->partition != t->partition ||
                (src->consumer == NULL && src->outstanding == 0) ||
                bsearch(&src->queue_id, t->queues, t->count, sizeof(t->queues[0]), compare_ids) == NULL)
                continue;
            q = queue_find(a->queues, src->queue_id);
            if (q == NULL || src->opened != queue_opened(q))
                amqp_remote_adopt(ch, (uint16_t)k);
        }
    }
}

/* Claims the deliveries that this worker's clients received while this node was the leader. Returns false if
 * they are not known yet. */
static bool adopt(struct report_part *part)
{
    const struct reporting *t = part->reporting;
    struct partition *p = partitions_get(t->front->o.partitions, t->partition);
    struct partition_guard g;
    struct adopting a = {.reporting = t};
    int err;

    if (partition_role(p) >= PARTITION_OPENING && partition_epoch(p) < t->epoch)
        return false; /* this node has not stepped down yet */
    err = partition_enter_upkeep(p, NULL, &g);
    if (err == ERR_BUSY || err == ERR_AGAIN)
        return false;
    if (err != 0)
        partition_enter_background(p, PARTITION_NO_KEYS, &g); /* it has failed: the lock is free */
    a.queues = partition_queues(g.p);
    worker_each_conn(part->aw->worker, adopt_conn, &a);
    (void)partition_leave(&g);
    return true;
}

static bool is_claimed(struct report_part *part)
{
    const struct reporting *t = part->reporting;
    const struct topo_partition *tp = topo_partition_at(topology_view(t->front->o.topology), t->partition);
    bool all = true;

    if (part->aw->left_cluster || tp == NULL || tp->epoch > t->epoch ||
        (tp->epoch == t->epoch && tp->leader != t->node_id))
        return true; /* the requester is no longer the leader */
    if (tp->epoch < t->epoch)
        return false;
    part->adopted = part->adopted || adopt(part);
    if (!part->adopted)
        return false;
    for (size_t i = 0; i < t->count; i++)
        all &= remote_is_attached(part->aw, t->queues[i], t->node_id, t->epoch);
    return all;
}

static void recheck(struct worker *w, struct io_timer *timer)
{
    struct report_part *part = CONTAINER_OF(timer, struct report_part, timer);

    (void)w;
    if (is_claimed(part))
        part_done(part);
}

static void start_part(struct worker *w, struct mail *m)
{
    struct report_part *part = CONTAINER_OF(m, struct report_part, mail);

    list_push_back(&part->aw->tellings, &part->node);
    if (is_claimed(part))
        part_done(part);
    else
        io_timer_start(w, &part->timer, POLL_MS, POLL_MS);
}

/* On the data worker. */
static void on_claims(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct amqp_front *f = ((struct amqp_claims *)arg)->front;
    struct reader in = reader_of(payload);
    uint32_t partition = reader_be32(&in);
    int32_t epoch = (int32_t)reader_be32(&in);
    uint64_t n = forward_get_count(&in, 8);
    unsigned workers = workers_client_count(f->o.workers);
    struct reporting *t;

    if (r == NULL)
        return;
    if (in.bad || reader_left(&in) != n * 8 || partition >= partitions_count(f->o.partitions)) {
        bus_reply(f->o.bus, r, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    t = mem_zalloc(sizeof(*t) + workers * sizeof(t->parts[0]));
    t->front = f;
    t->request = r;
    t->node_id = from->node_id;
    t->partition = partition;
    t->epoch = epoch;
    t->count = n;
    t->queues = mem_alloc((n + 1) * sizeof(t->queues[0]));
    for (uint64_t i = 0; i < n; i++)
        t->queues[i] = reader_be64(&in);
    qsort(t->queues, n, sizeof(t->queues[0]), compare_ids);
    t->left = workers;
    for (unsigned i = 0; i < workers; i++) {
        struct report_part *part = &t->parts[i];

        part->reporting = t;
        part->aw = &f->workers[i];
        part->mail.deliver = start_part;
        io_timer_init(&part->timer, recheck);
        worker_post(part->aw->worker, &part->mail);
    }
}

void amqp_claims_leave(struct amqp_worker *aw)
{
    while (!list_empty(&aw->tellings))
        part_done(LIST_ENTRY(aw->tellings.next, struct report_part, node));
}

/* ---- lifecycle ---- */

struct amqp_claims *amqp_claims_new(struct amqp_front *f)
{
    struct amqp_claims *claims = mem_zalloc(sizeof(*claims));

    claims->front = f;
    claims->handoffs = amqp_handoffs_new(f);
    list_init(&claims->queries);
    claims->hook.run = send_queries;
    bus_handle(f->o.bus, BUS_QUEUE_CLAIMS, on_claims, claims);
    return claims;
}

void amqp_claims_stop(struct amqp_claims *claims)
{
    claims->stopped = true;
    amqp_handoffs_stop(claims->handoffs);
    LIST_FOREACH_SAFE (at, &claims->queries) {
        struct query *c = LIST_ENTRY(at, struct query, node);

        broadcast_cancel(&c->broadcast);
        if (!c->reporting)
            query_free(c);
    }
}

void amqp_claims_free(struct amqp_claims *claims)
{
    if (claims == NULL)
        return;
    while (!list_empty(&claims->queries))
        query_free(LIST_ENTRY(claims->queries.next, struct query, node));
    amqp_handoffs_free(claims->handoffs);
    mem_free(claims);
}
