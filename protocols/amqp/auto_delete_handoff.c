#include "protocols/amqp/auto_delete_handoff.h"

#include "base/clock.h"
#include "base/mem.h"
#include "cluster/rpc/leader_call.h"
#include "partition/purpose.h"
#include "protocols/amqp/amqp.h"
#include "queue/auto_delete_grace_period.h"

enum { RETRY_MS = 100, CALL_MS = 10000 };

/* On the data worker. */
struct amqp_handoffs {
    struct amqp_front *front; /* borrowed */
    struct list sent, taken;  /* owned: struct handoff */
    bool stopped;
};

struct handoff {
    struct list node;
    struct amqp_handoffs *all; /* borrowed */
    uint32_t partition;
    int32_t epoch;
    struct buf payload; /* owned */
    /* On the former leader: */
    struct mail mail;
    struct leader_call call;
    /* On the next leader: */
    struct bg_job job;
    struct bus_request *request; /* to be answered */
    int err;
};

static void handoff_free(struct handoff *h)
{
    list_remove(&h->node);
    buf_fini(&h->payload);
    mem_free(h);
}

/* ---- the former leader ---- */

static bool is_obsolete(const struct handoff *h, const struct topology *v)
{
    const struct topo_partition *p = topo_partition_at(v, h->partition);

    return p == NULL || p->epoch > h->epoch + 1;
}

/* The request uses the bus even if this node is the next leader. */
static struct leader locate_next(struct leader_call *call)
{
    const struct handoff *h = CONTAINER_OF(call, struct handoff, call);
    const struct topology *v = topology_view(h->all->front->o.topology);
    const struct topo_partition *p = topo_partition_at(v, h->partition);

    return (struct leader){.node = is_obsolete(h, v) || p->epoch <= h->epoch ? 0 : p->leader};
}

static void attempt_done(struct leader_call *call, int err, struct slice response)
{
    struct handoff *h = CONTAINER_OF(call, struct handoff, call);

    (void)response;
    if (err == 0 || is_obsolete(h, topology_view(h->all->front->o.topology)))
        handoff_free(h);
    else
        leader_call_retry(call, RETRY_MS);
}

static void start_sending(struct worker *w, struct mail *m)
{
    static const struct leader_call_ops ops = {
        .locate = locate_next, .done = attempt_done, .timeout_ms = CALL_MS, .watch_ms = RETRY_MS};
    struct handoff *h = CONTAINER_OF(m, struct handoff, mail);

    list_push_back(&h->all->sent, &h->node);
    leader_call_init(&h->call, &ops, w, h->all->front->o.bus, BUS_QUEUE_BEQUEST, &h->payload);
    if (!h->all->stopped)
        leader_call_start(&h->call);
}

static void hand_off(void *arg, uint32_t partition, int32_t epoch, struct slice ids)
{
    struct handoff *h = mem_alloc(sizeof(*h));

    *h = (struct handoff){.all = arg, .partition = partition, .epoch = epoch, .mail.deliver = start_sending};
    buf_put_be32(&h->payload, partition);
    buf_put_be32(&h->payload, (uint32_t)epoch);
    buf_put_slice(&h->payload, ids);
    worker_post(h->all->front->o.data, &h->mail);
}

/* ---- the next leader ---- */

/* ERR_AGAIN: the sender must retry. */
static int take_queue(const struct handoff *h, uint64_t id)
{
    const struct amqp_front *f = h->all->front;
    const struct topology *v = topology_pin(f->o.topology);
    struct partition_guard g;
    struct queue *q;
    int err = ERR_AGAIN;

    partition_enter_background(partitions_get(f->o.partitions, h->partition), PARTITION_NO_KEYS, &g);
    if (partition_may(g.p, TO_MAINTAIN) && partition_epoch(g.p) - 1 == h->epoch)
        err = amqp_queue_open_in(v, partition_queues(g.p), id, clock_wall_ms(), &q);
    if (err == 0)
        queue_take_handoff(q, (int64_t)(clock_mono_us() / 1000));
    (void)partition_leave(&g);
    topology_unpin(f->o.topology);
    return err == ERR_AGAIN ? err : 0; /* a queue that is gone or does not open is left alone */
}

static void take_all(struct bg_job *job)
{
    struct handoff *h = CONTAINER_OF(job, struct handoff, job);

    for (struct reader ids = reader_of(buf_slice(&h->payload)); reader_left(&ids) != 0;)
        if (take_queue(h, reader_be64(&ids)) != 0)
            h->err = ERR_AGAIN;
}

static void taken(struct bg_job *job)
{
    struct handoff *h = CONTAINER_OF(job, struct handoff, job);

    if (!h->all->stopped)
        bus_reply(h->all->front->o.bus, h->request, h->err, SLICE_NONE);
    handoff_free(h);
}

static void on_handoff(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct amqp_handoffs *all = arg;
    const struct amqp_front *f = all->front;
    struct reader in = reader_of(payload);
    uint32_t partition = reader_be32(&in);
    int32_t epoch = (int32_t)reader_be32(&in);
    struct handoff *h;

    (void)from;
    if (r == NULL || all->stopped)
        return;
    if (in.bad || reader_left(&in) % 8 != 0 || partition >= partitions_count(f->o.partitions)) {
        bus_reply(f->o.bus, r, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    h = mem_alloc(sizeof(*h));
    *h = (struct handoff){.all = all, .partition = partition, .epoch = epoch, .request = r};
    buf_put_slice(&h->payload, reader_slice(&in, reader_left(&in)));
    list_push_back(&all->taken, &h->node);
    h->job = (struct bg_job){.reply_to = f->o.data, .run = take_all, .done = taken};
    bg_submit(f->o.workers, BG_QUEUE, &h->job);
}

/* ---- start and stop ---- */

struct amqp_handoffs *amqp_handoffs_new(struct amqp_front *f)
{
    struct amqp_handoffs *all = mem_zalloc(sizeof(*all));

    all->front = f;
    list_init(&all->sent);
    list_init(&all->taken);
    for (uint32_t i = 0; i < partitions_count(f->o.partitions); i++)
        queue_table_on_handoff(partition_queues(partitions_get(f->o.partitions, i)), hand_off, all);
    bus_handle(f->o.bus, BUS_QUEUE_BEQUEST, on_handoff, all);
    return all;
}

void amqp_handoffs_stop(struct amqp_handoffs *all)
{
    all->stopped = true;
    LIST_FOREACH (n, &all->sent)
        leader_call_cancel(&LIST_ENTRY(n, struct handoff, node)->call);
}

void amqp_handoffs_free(struct amqp_handoffs *all)
{
    list_splice(&all->sent, &all->taken);
    while (!list_empty(&all->sent))
        handoff_free(LIST_ENTRY(all->sent.next, struct handoff, node));
    mem_free(all);
}
