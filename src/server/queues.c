/* Queues open on first use. Those with x-expires are used when this node begins to lead them, at the start or later: their time runs from there, as in
 * RabbitMQ, though nobody asks for them. So are those with dead letters, whose messages must expire and go on. A follower leaves them alone: it does not know who uses them. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "partition/purpose.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/policy.h"
#include "queue/auto_delete_grace_period.h"
#include "server/internal.h"

struct expiring {
    struct {
        uint64_t id;
        uint32_t partition;
    } * queues; /* owned */
    size_t count, cap;
    int64_t partition; /* of this one alone; -1: all */
    const struct topology *view;
};

static bool note(const struct topo_queue *q, void *arg)
{
    struct expiring *e = arg;
    struct topo_queue effective;
    struct queue_spec spec;
    struct buf space = {0};

    if (q->exclusive || (e->partition < 0 ? !q->durable : q->partition != e->partition))
        return true;
    effective = amqp_queue_effective(e->view, q, &space);
    amqp_queue_spec(&effective, &spec);
    buf_fini(&space);
    if (!queue_spec_acts_alone(&spec))
        return true;
    if (e->count == e->cap) {
        e->cap = e->cap == 0 ? 16 : e->cap * 2;
        e->queues = mem_realloc(e->queues, e->cap * sizeof(*e->queues));
    }
    e->queues[e->count].id = q->id;
    e->queues[e->count++].partition = q->partition;
    return true;
}

void server_open_expiring(struct server *s, struct partition *p, uint64_t id)
{
    struct queue *q;
    int err;

    if (!partition_may(p, TO_MAINTAIN))
        return; /* it said why; or others' use of the queue is not known here */
    err = amqp_queue_open_in(topology_view(s->topology), partition_queues(p), id, clock_wall_ms(), &q);
    if (err < 0 && err != ERR_AGAIN && err != ERR_NOT_FOUND) /* those are being opened, or deleted */
        diag_error("a queue cannot be opened", "queue=%llu error=\"%s\"", (unsigned long long)id, err_text(err));
}

static void open_expiring(struct server *s, int64_t partition)
{
    struct expiring e = {.partition = partition, .view = topology_pin(s->topology)};

    topo_each_queue_and_hidden(e.view, note, &e);
    topology_unpin(s->topology);
    for (size_t i = 0; i < e.count; i++) {
        struct partition *p = partitions_get(s->partitions, e.queues[i].partition);
        struct partition_guard g;
        struct queue *q;

        if (partition_state(p) != PARTITION_OPEN)
            continue;
        (void)topology_pin(s->topology);
        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        server_open_expiring(s, p, e.queues[i].id);
        q = queue_find(partition_queues(p), e.queues[i].id);
        if (q != NULL)
            queue_inherit(q);
        (void)partition_leave(&g);
        topology_unpin(s->topology);
    }
    mem_free(e.queues);
}

void server_open_expiring_queues(struct server *s)
{
    open_expiring(s, -1);
}

struct opening_job {
    struct bg_job job;
    struct server *server;
    uint32_t partition;
};

static void run_opening(struct bg_job *job)
{
    struct opening_job *o = CONTAINER_OF(job, struct opening_job, job);

    open_expiring(o->server, o->partition);
    mem_free(o);
}

void server_leads(struct server *s, uint32_t partition)
{
    struct opening_job *o = mem_zalloc(sizeof(*o));

    o->job.run = run_opening;
    o->server = s;
    o->partition = partition;
    bg_submit(s->workers, BG_OPEN, &o->job);
}
