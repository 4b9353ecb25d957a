/* Passes a leader's DELIVER or GONE from a data thread to the worker of its consumer.
 *
 * A DELIVER may refer to shared bodies. They are fetched if this node lacks them, and loaded on a background
 * thread, so all consumers of the node share one copy. If that fails, the leader sends the bodies instead. The
 * leader sends a consumer nothing else meanwhile, which keeps the order. */
#include "io/inline_mail.h"
#include "protocols/amqp/remote_private.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/served.h"

/* ---- shared bodies ---- */

static void ask_for_bodies(struct remote_delivery *d)
{
    if (!d->aw->left_cluster)
        bus_reply(d->aw->front->o.bus, d->request, 0, slice_of(&(uint8_t){FORWARD_SEND_BODIES}, 1));
    remote_delivery_free(d);
}

static void load(struct bg_job *job)
{
    struct delivery_bodies *b = CONTAINER_OF(job, struct delivery_bodies, job);
    struct shared_body **bodies = b->wait.bodies.items;

    while (b->loaded < b->wait.bodies.count &&
           queue_copy_load(bodies[b->loaded], true, &b->all[b->loaded].copy, &b->all[b->loaded].bytes) == 0)
        b->loaded++;
}

static void on_loaded(struct bg_job *job)
{
    struct delivery_bodies *b = CONTAINER_OF(job, struct delivery_bodies, job);

    if (b->loaded == b->count)
        attach_take_delivery(job->reply_to, &b->delivery->mail);
    else
        ask_for_bodies(b->delivery);
}

/* After an error, the load fails. */
static void on_fetched(struct body_wait *wait, int err)
{
    struct delivery_bodies *b = CONTAINER_OF(wait, struct delivery_bodies, wait);
    const struct amqp_worker *aw = b->delivery->aw;

    (void)err;
    list_remove(&b->delivery->node);
    b->job = (struct bg_job){.run = load, .done = on_loaded, .reply_to = aw->worker};
    bg_submit(aw->front->o.workers, BG_DISK, &b->job);
}

static void await_bodies(struct remote_delivery *d, uint32_t count, uint32_t leader)
{
    const struct amqp_front *f = d->aw->front;
    struct amqp_serve *v = &f->serve[bus_current_shard(f->o.bus)];
    struct delivery_bodies *b = d->bodies = mem_zalloc(sizeof(*b) + count * sizeof(b->all[0]));
    struct reader r = reader_of(slice_of(d->payload, d->len));

    b->delivery = d;
    b->count = count;
    b->wait.source.node = leader;
    b->wait.done = on_fetched;
    for (uint64_t i = 0; i < d->left; i++) {
        struct queue_delivery one;

        forward_get_delivery(&r, &one);
        if (one.shared.size != 0)
            (void)body_set_add(&b->wait.bodies, f->o.store, one.shared);
    }
    list_push_back(&v->deliveries, &d->node);
    if (!log_store_engine_may_grow(f->o.store, ENGINE_QUEUES) || !body_wait_start(v->body_fetcher, &b->wait))
        on_fetched(&b->wait, 0);
}

void serve_deliveries_fini(struct amqp_serve *v)
{
    LIST_FOREACH_SAFE (n, &v->deliveries)
        remote_delivery_free(LIST_ENTRY(n, struct remote_delivery, node));
}

/* ---- requests ---- */

static bool check_deliveries(struct reader r, uint64_t n, uint32_t *references)
{
    struct queue_delivery d;

    while (n-- > 0) {
        forward_get_delivery(&r, &d);
        *references += d.shared.size != 0;
    }
    return forward_is_whole(&r);
}

static void receive(struct amqp_front *f, const struct bus_peer *from, struct bus_request *r, bool gone,
                    struct slice payload)
{
    struct reader in = reader_of(payload);
    struct remote_delivery *d;
    uint64_t consumer = reader_be64(&in), n = 0;
    uint32_t generation = reader_be32(&in), references = 0;
    uint8_t why = 0;
    unsigned index = (unsigned)(consumer >> 48);

    if (r == NULL)
        return;
    if (gone)
        why = reader_u8(&in);
    else
        n = forward_get_count(&in, FORWARD_HANDLE_SIZE + 5);
    if (in.bad || index >= workers_count(f->o.workers) || why > FORWARD_ATTACH_ANEW ||
        !check_deliveries(in, n, &references)) {
        bus_reply(f->o.bus, r, ERR_MALFORMED, SLICE_NONE);
        return;
    }
    d = mem_zalloc(sizeof(*d) + reader_left(&in));
    d->mail.deliver = gone ? attach_take_gone : attach_take_delivery;
    d->aw = &f->workers[index];
    d->request = r;
    d->consumer = consumer;
    d->generation = generation;
    d->why = why;
    d->left = n;
    d->len = reader_left(&in);
    memcpy(d->payload, in.p, d->len);
    if (references != 0)
        await_bodies(d, references, from->node_id);
    else
        worker_post_inline(d->aw->worker, &d->mail);
}

static void on_deliver(void *front, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    if (r == NULL)
        amqp_reply_arrived(front, payload);
    else
        receive(front, from, r, false, payload);
}

static void on_gone(void *front, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    receive(front, from, r, true, payload);
}

void amqp_remote_init(struct amqp_front *f)
{
    bus_handle_sharded(f->o.bus, BUS_QUEUE_DELIVER, NULL, on_deliver, f);
    bus_handle_sharded(f->o.bus, BUS_QUEUE_GONE, NULL, on_gone, f);
}
