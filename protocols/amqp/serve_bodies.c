/* A forwarded publish whose shared bodies this node lacks waits until they are fetched from its gateway. The
 * gateway has one batch per queue in flight, so the wait reorders nothing. */
#include "base/mem.h"
#include "protocols/amqp/served.h"

struct publish_wait {
    struct body_wait wait;
    struct list node; /* in serve->body_waits */
    struct amqp_serve *serve;
    struct job *job; /* owned */
    void (*run)(struct amqp_serve *v, const struct job *job);
};

static void call_gateway(void *serve, const struct body_source *source, struct slice request, size_t len,
                         struct bus_call *call)
{
    const struct amqp_serve *v = serve;

    (void)len;
    bus_shard_call(v->bus, v->shard, source->node, BUS_BODY_READ, request, BODY_READ_TIMEOUT_MS, call);
}

void serve_bodies_init(struct amqp_serve *v)
{
    const struct amqp_front_options *o = &v->front->o;

    list_init(&v->body_waits);
    list_init(&v->deliveries);
    v->body_fetcher =
        body_fetcher_new(&(struct body_fetcher_options){o->store, o->workers, v->worker, call_gateway, v});
}

static void wait_free(struct publish_wait *w)
{
    list_remove(&w->node);
    body_wait_fini(&w->wait);
    mem_free(w->job);
    mem_free(w);
}

/* The batch is not in the log, so it may be refused. Errors of the connection make the gateway resend it. */
static void on_fetched(struct body_wait *wait, int err)
{
    struct publish_wait *w = CONTAINER_OF(wait, struct publish_wait, wait);
    struct amqp_serve *v = w->serve;

    if (err == 0) {
        w->run(v, w->job);
    } else if (err == ERR_NOSPACE || err == ERR_CORRUPT || err == ERR_NO_BODY || err == ERR_IO) {
        buf_clear(&v->answer);
        forward_put_refused(&v->answer, err);
        bus_reply(v->bus, w->job->request, 0, buf_slice(&v->answer));
    } else {
        bus_reply(v->bus, w->job->request, ERR_AGAIN, SLICE_NONE);
    }
    wait_free(w);
}

void serve_bodies_await(struct amqp_serve *v, struct job *job, const struct forward_head *head,
                        struct body_set *bodies, void (*run)(struct amqp_serve *v, const struct job *job))
{
    struct publish_wait *w = mem_alloc(sizeof(*w));

    *w = (struct publish_wait){.wait = {.bodies = *bodies,
                                        .source = {job->node_id, head->partition, head->queue_id},
                                        .done = on_fetched},
                               .serve = v,
                               .job = job,
                               .run = run};
    *bodies = (struct body_set){0};
    list_push_back(&v->body_waits, &w->node);
    if (!body_wait_start(v->body_fetcher, &w->wait))
        on_fetched(&w->wait, 0);
}

void serve_bodies_fini(struct amqp_serve *v)
{
    LIST_FOREACH_SAFE (n, &v->body_waits)
        wait_free(LIST_ENTRY(n, struct publish_wait, node));
    serve_deliveries_fini(v);
    body_fetcher_free(v->body_fetcher);
}
