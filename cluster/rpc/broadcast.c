#include "cluster/rpc/broadcast.h"

#include "base/mem.h"

enum { POLL_MS = 5, RETRY_US = 20000 };

void broadcast_add(struct broadcast *b, const struct topo_node *n)
{
    b->targets = mem_realloc(b->targets, (b->count + 1) * sizeof(*b->targets));
    b->targets[b->count++] =
        (struct broadcast_target){.node_id = n->id, .node_epoch = n->epoch, .broadcast = b};
}

struct peers {
    struct broadcast *broadcast;
    uint32_t self;
};

static bool add_peer(const struct topo_node *n, void *arg)
{
    const struct peers *p = arg;

    if (n->id != p->self && n->state != TOPO_NODE_FENCED)
        broadcast_add(p->broadcast, n);
    return true;
}

void broadcast_add_peers(struct broadcast *b, const struct topology *v, uint32_t self)
{
    topo_each_node(v, add_peer, &(struct peers){b, self});
}

static void finish(struct broadcast *b, struct broadcast_target *t)
{
    if (t->retry_us == 0)
        bus_call_cancel(&t->call);
    t->finished = true;
    if (--b->pending == 0 && b->keep_trying != NULL)
        io_timer_stop(t->call.worker, &b->timer);
}

static void on_reply(struct bus_call *call, int err, struct slice payload)
{
    struct broadcast_target *t = CONTAINER_OF(call, struct broadcast_target, call);
    struct broadcast *b = t->broadcast;

    t->retry_us = worker_now_us(call->worker) + RETRY_US;
    t->answered = err == 0;
    if (t->answered)
        buf_put_slice(&t->reply, payload);
    if (t->answered || b->keep_trying == NULL)
        finish(b, t);
    if (b->pending == 0)
        b->done(b);
}

static void call_target(struct broadcast *b, struct broadcast_target *t, struct worker *w)
{
    t->retry_us = 0;
    t->call = (struct bus_call){.worker = w, .done = on_reply};
    bus_call(b->bus, t->node_id, b->type, buf_slice(&b->request), b->timeout_ms, &t->call);
}

static void poll_targets(struct worker *w, struct io_timer *timer)
{
    struct broadcast *b = CONTAINER_OF(timer, struct broadcast, timer);

    for (struct broadcast_target *t = b->targets; t < b->targets + b->count; t++) {
        if (t->finished)
            continue;
        if (!b->keep_trying(b, t))
            finish(b, t);
        else if (t->retry_us != 0 && worker_now_us(w) >= t->retry_us)
            call_target(b, t, w);
    }
    if (b->pending == 0)
        b->done(b);
}

bool broadcast_send(struct broadcast *b, struct worker *w)
{
    b->pending = b->count;
    for (unsigned i = 0; i < b->count; i++)
        call_target(b, &b->targets[i], w);
    if (b->count != 0 && b->keep_trying != NULL) {
        io_timer_init(&b->timer, poll_targets);
        io_timer_start(w, &b->timer, POLL_MS, POLL_MS);
    }
    return b->count != 0;
}

void broadcast_cancel(struct broadcast *b)
{
    for (unsigned i = 0; b->pending != 0; i++)
        if (!b->targets[i].finished)
            finish(b, &b->targets[i]);
}

void broadcast_fini(struct broadcast *b)
{
    for (unsigned i = 0; i < b->count; i++)
        buf_fini(&b->targets[i].reply);
    mem_free(b->targets);
    buf_fini(&b->request);
    *b = (struct broadcast){0};
}
