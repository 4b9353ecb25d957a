/* Asks whoever leads a topic partition, again and again until it is answered: each request may be
 * repeated. When the topology names another leader, that one is asked without waiting for the last. */
#include "cluster/topology/redis_stream.h"
#include "protocols/amqp/streams/stream_private.h"

enum { RETRY_MS = 20, WATCH_MS = 100 /* for another leader */, ALONE_MS = 1000 };

static const struct topo_topic *topic_of(const struct stream_call *c, const struct topology *v)
{
    return stream_request_topic(v, buf_slice(&c->request));
}

static void withdraw(struct stream_call *c)
{
    if (c->job != NULL)
        stream_job_cancel(c->job);
    if (c->asked != 0)
        bus_call_cancel(&c->bus);
    c->job = NULL;
    c->asked = 0;
}

static void finish(struct stream_call *c, int err, struct reader *answer)
{
    withdraw(c);
    list_remove(&c->node);
    c->done(c, err, answer);
}

static void tick(struct worker *w, struct io_timer *t);

/* One timer serves all calls of a worker. */
static void tick_soon(struct amqp_streams *all, uint64_t ms)
{
    if (io_timer_active(&all->calls_timer) && all->calls_tick_ms <= ms)
        return;
    io_timer_stop(all->aw->worker, &all->calls_timer);
    io_timer_init(&all->calls_timer, tick);
    io_timer_start(all->aw->worker, &all->calls_timer, ms, 0);
    all->calls_tick_ms = ms;
}

static void answered(void *arg, int err, struct slice payload)
{
    struct stream_call *c = arg;
    struct reader r = reader_of(payload);

    c->job = NULL;
    c->asked = 0;
    if (err == ERR_TOO_LARGE)
        finish(c, err, NULL);
    else if (err != 0)
        tick_soon(c->aw->streams, RETRY_MS);
    else
        finish(c, reader_u8(&r) == FORWARD_OK && !r.bad ? 0 : forward_get_refused(&r), &r);
}

static void answered_by_bus(struct bus_call *call, int err, struct slice payload)
{
    answered(CONTAINER_OF(call, struct stream_call, bus), err, payload);
}

static void ask(struct stream_call *c)
{
    const struct amqp_front_options *o = &c->aw->front->o;
    const struct topology *v = topology_view(o->topology);
    const struct topo_topic *t = topic_of(c, v);
    const struct topo_partition *p;

    if (t == NULL || worker_now_us(c->aw->worker) < c->not_before_us)
        return;
    c->partition = topo_topic_home(t, be32_get(c->request.data + 8), v->total_partitions);
    p = topo_partition_at(v, c->partition);
    if (o->bus == NULL || p == NULL || p->leader == topology_node_id(o->topology)) {
        c->job = stream_job_start(c->aw, c->type, buf_slice(&c->request), answered, c);
    } else if (p->leader != 0 && !c->aw->left_cluster) {
        c->asked = p->leader;
        c->bus.worker = c->aw->worker;
        c->bus.done = answered_by_bus;
        bus_call(o->bus, p->leader, c->type, buf_slice(&c->request), REMOTE_CALL_MS, &c->bus);
    }
    c->epoch = p == NULL ? -1 : p->epoch;
}

static uint64_t next_look_ms(const struct stream_call *c)
{
    if (c->job == NULL && c->asked == 0)
        return RETRY_MS;
    return c->aw->front->o.bus == NULL ? ALONE_MS : WATCH_MS;
}

static void tick(struct worker *w, struct io_timer *t)
{
    struct amqp_streams *all = CONTAINER_OF(t, struct amqp_streams, calls_timer);
    const struct topology *v = topology_view(all->aw->front->o.topology);
    struct list now, *n;

    list_init(&now);
    list_splice(&now, &all->calls); /* who is told may end other calls, or begin some */
    while ((n = list_pop_front(&now)) != NULL) {
        struct stream_call *c = LIST_ENTRY(n, struct stream_call, node);
        const struct topo_partition *p = topo_partition_at(v, c->partition);

        list_push_back(&all->calls, n);
        if (p != NULL && p->epoch != c->epoch)
            withdraw(c);
        if (c->job == NULL && c->asked == 0 && topic_of(c, v) == NULL) {
            finish(c, ERR_NOT_FOUND, NULL);
        } else if (c->deadline_us != 0 && worker_now_us(w) >= c->deadline_us) {
            finish(c, ERR_TIMEOUT, NULL);
        } else {
            if (c->job == NULL && c->asked == 0)
                ask(c);
            tick_soon(all, next_look_ms(c));
        }
    }
}

void stream_call_begin(struct stream_call *c, struct amqp_worker *aw, enum bus_type type, uint64_t queue_id,
                       uint32_t index)
{
    CHECK(!list_linked(&c->node));
    c->aw = aw;
    c->type = type;
    buf_clear(&c->request);
    buf_put_be64(&c->request, queue_id);
    buf_put_be32(&c->request, index);
}

void stream_call_send(struct stream_call *c)
{
    struct amqp_streams *all = streams_of(c->aw);

    list_push_back(&all->calls, &c->node);
    ask(c);
    tick_soon(all, next_look_ms(c));
}

void stream_call_fini(struct stream_call *c)
{
    withdraw(c);
    list_remove(&c->node);
    buf_fini(&c->request);
}

void stream_calls_stop(struct amqp_streams *all)
{
    LIST_FOREACH (n, &all->calls) {
        struct stream_call *c = LIST_ENTRY(n, struct stream_call, node);

        if (c->asked != 0)
            withdraw(c);
    }
}
