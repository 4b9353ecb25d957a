#include "protocols/amqp/auto_delete_handoff.h"

#include "base/clock.h"
#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "protocols/amqp/amqp.h"
#include "queue/consumer_grace.h"

enum { HANDOFF_LEVEL = 6, AGAIN_MS = 100, CALL_MS = 10000 };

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
    /* The former leader's: */
    struct mail mail;
    struct bus_call call;
    struct io_timer timer;
    /* The next one's: */
    struct bg_job job;
    struct bus_request *request; /* to be answered */
    int err;
};

static void handoff_free(struct handoff *b)
{
    list_remove(&b->node);
    buf_fini(&b->payload);
    mem_free(b);
}

/* ---- the former leader ---- */

static void tell_next_owner(struct worker *w, struct io_timer *timer)
{
    struct handoff *b = CONTAINER_OF(timer, struct handoff, timer);
    const struct amqp_front *f = b->all->front;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_partition *record = topo_partition_at(v, b->partition);

    if (v->level < HANDOFF_LEVEL || record == NULL || record->epoch > b->epoch + 1)
        handoff_free(b);
    else if (record->epoch <= b->epoch || record->leader == 0)
        io_timer_start(w, timer, AGAIN_MS, 0);
    else
        bus_call(f->o.bus, record->leader, BUS_QUEUE_BEQUEST, buf_slice(&b->payload), CALL_MS, &b->call);
}

static void answered(struct bus_call *call, int err, struct slice payload)
{
    struct handoff *b = CONTAINER_OF(call, struct handoff, call);

    (void)payload;
    if (err == 0)
        handoff_free(b);
    else
        io_timer_start(call->worker, &b->timer, AGAIN_MS, 0);
}

static void begin_telling(struct worker *w, struct mail *m)
{
    struct handoff *b = CONTAINER_OF(m, struct handoff, mail);

    list_push_back(&b->all->sent, &b->node);
    b->call = (struct bus_call){.worker = w, .done = answered};
    io_timer_init(&b->timer, tell_next_owner);
    if (!b->all->stopped)
        tell_next_owner(w, &b->timer);
}

static void hand_off(void *arg, uint32_t partition, int32_t epoch, struct slice ids)
{
    struct handoff *b = mem_alloc(sizeof(*b));

    *b = (struct handoff){.all = arg, .partition = partition, .epoch = epoch, .mail.deliver = begin_telling};
    buf_put_be32(&b->payload, partition);
    buf_put_be32(&b->payload, (uint32_t)epoch);
    buf_put_slice(&b->payload, ids);
    worker_post(b->all->front->o.data, &b->mail);
}

/* ---- the next leader ---- */

/* ERR_AGAIN: the sender is to ask again. */
static int take_queue(const struct handoff *b, uint64_t id)
{
    const struct amqp_front *f = b->all->front;
    const struct topology *v = topology_pin(f->o.topology);
    struct partition_guard g;
    struct queue *q;
    int err = ERR_AGAIN;

    partition_enter_background(partitions_get(f->o.partitions, b->partition), PARTITION_NO_KEYS, &g);
    if (partition_state(g.p) == PARTITION_OPEN && partition_role(g.p) == PARTITION_LEADER &&
        partition_epoch(g.p) - 1 == b->epoch)
        err = amqp_queue_open_in(v, partition_queues(g.p), id, clock_wall_ms(), &q);
    if (err == 0)
        queue_take_handoff(q, (int64_t)(clock_mono_us() / 1000));
    (void)partition_leave(&g);
    topology_unpin(f->o.topology);
    return err == ERR_AGAIN ? err : 0; /* a queue that is gone or does not open is left alone */
}

static void take_all(struct bg_job *job)
{
    struct handoff *b = CONTAINER_OF(job, struct handoff, job);

    for (struct reader ids = reader_of(buf_slice(&b->payload)); reader_left(&ids) != 0;)
        if (take_queue(b, reader_be64(&ids)) != 0)
            b->err = ERR_AGAIN;
}

static void taken(struct bg_job *job)
{
    struct handoff *b = CONTAINER_OF(job, struct handoff, job);

    if (!b->all->stopped)
        bus_reply(b->all->front->o.bus, b->request, b->err, SLICE_NONE);
    handoff_free(b);
}

static void on_handoff(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct amqp_handoffs *all = arg;
    const struct amqp_front *f = all->front;
    struct reader in = reader_of(payload);
    uint32_t partition = reader_be32(&in);
    int32_t epoch = (int32_t)reader_be32(&in);
    struct handoff *b;

    (void)from;
    if (r == NULL || all->stopped)
        return;
    if (in.bad || reader_left(&in) % 8 != 0 || partition >= partitions_count(f->o.partitions)) {
        bus_reply(f->o.bus, r, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    b = mem_alloc(sizeof(*b));
    *b = (struct handoff){.all = all, .partition = partition, .epoch = epoch, .request = r};
    buf_put_slice(&b->payload, reader_slice(&in, reader_left(&in)));
    list_push_back(&all->taken, &b->node);
    b->job = (struct bg_job){.reply_to = f->o.data, .run = take_all, .done = taken};
    bg_submit(f->o.workers, BG_FREE, &b->job);
}

/* ---- life ---- */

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
    LIST_FOREACH (n, &all->sent) {
        struct handoff *b = LIST_ENTRY(n, struct handoff, node);

        bus_call_cancel(&b->call);
        io_timer_stop(all->front->o.data, &b->timer);
    }
}

void amqp_handoffs_free(struct amqp_handoffs *all)
{
    list_splice(&all->sent, &all->taken);
    while (!list_empty(&all->sent))
        handoff_free(LIST_ENTRY(all->sent.next, struct handoff, node));
    mem_free(all);
}
