/* Served consumers: what their clients hold, news, deliveries, and those whose gateway is gone. See serve.c for their life. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "io/inline_mail.h"
#include "io/periodic.h"
#include "protocols/amqp/keep_unacked_on_failover.h"
#include "protocols/amqp/served.h"
#include "queue/auto_delete_grace_period.h"

/* ---- the set of what a client holds -------------------------------------------------------------------- */

static uint32_t slot_of(const struct holding *h, int64_t offset)
{
    return (uint32_t)(((uint64_t)offset * 0x9e3779b97f4a7c15ull) >> 32) & h->mask;
}

struct queue_handle *holding_find(const struct holding *h, int64_t offset)
{
    if (h->slots == NULL)
        return NULL;
    for (uint32_t i = slot_of(h, offset);; i = (i + 1) & h->mask) {
        if (h->slots[i].offset_flags == UINT64_MAX)
            return NULL;
        if (queue_handle_offset(&h->slots[i]) == offset)
            return &h->slots[i];
    }
}

void holding_put(struct holding *h, const struct queue_handle *handle)
{
    uint32_t i;

    if (h->slots == NULL || h->count * 2 > h->mask) {
        struct holding old = *h;

        h->mask = old.slots == NULL ? 15 : old.mask * 2 + 1;
        h->slots = mem_alloc((h->mask + 1) * sizeof(h->slots[0]));
        memset(h->slots, 0xff, (h->mask + 1) * sizeof(h->slots[0]));
        h->count = 0;
        for (uint32_t k = 0; old.slots != NULL && k <= old.mask; k++) {
            if (old.slots[k].offset_flags != UINT64_MAX)
                holding_put(h, &old.slots[k]);
        }
        mem_free(old.slots);
    }
    for (i = slot_of(h, queue_handle_offset(handle)); h->slots[i].offset_flags != UINT64_MAX; i = (i + 1) & h->mask) {
        if (queue_handle_offset(&h->slots[i]) == queue_handle_offset(handle))
            return;
    }
    h->slots[i] = *handle;
    h->count++;
}

bool holding_take(struct holding *h, int64_t offset, struct queue_handle *ret)
{
    struct queue_handle *at = holding_find(h, offset);
    uint32_t hole, i;

    if (at == NULL)
        return false;
    *ret = *at;
    hole = (uint32_t)(at - h->slots);
    for (i = (hole + 1) & h->mask; h->slots[i].offset_flags != UINT64_MAX; i = (i + 1) & h->mask) {
        uint32_t home = slot_of(h, queue_handle_offset(&h->slots[i]));

        if (((i - home) & h->mask) >= ((i - hole) & h->mask)) {
            h->slots[hole] = h->slots[i];
            hole = i;
        }
    }
    memset(&h->slots[hole], 0xff, sizeof(h->slots[hole]));
    h->count--;
    return true;
}

void holding_clear(struct holding *h)
{
    mem_free(h->slots);
    *h = (struct holding){0};
}

/* ---- served consumers ---------------------------------------------------------------------------------- */

struct list *served_bucket(struct amqp_serve *v, uint64_t id)
{
    return &v->buckets[(id * 0x9e3779b97f4a7c15ull >> 40) % BUCKETS];
}

struct served *served_find(struct amqp_serve *v, uint32_t node_id, uint64_t node_epoch, uint64_t id)
{
    LIST_FOREACH (n, served_bucket(v, id)) {
        struct served *c = LIST_ENTRY(n, struct served, node);

        if (c->id == id && c->node_id == node_id && c->node_epoch == node_epoch)
            return c;
    }
    return NULL;
}

void served_ready(struct served *c)
{
    if (c->gone || c->serve->stopped)
        return;
    if (!list_linked(&c->ready))
        list_push_back(&c->serve->ready, &c->ready);
    worker_hook_once(c->serve->worker, &c->serve->hook);
}

static void end_referring(struct served *c)
{
    c->referring = NULL;
    c->owes_bodies = false;
    buf_fini(&c->referring_request);
    body_set_fini(&c->bodies);
}

void served_free(struct served *c)
{
    end_referring(c);
    holding_clear(&c->holding);
    holding_clear(&c->elsewhere);
    queue_copy_unref(c->copy);
    mem_free(c);
}

static void free_if_unused(struct served *c)
{
    if (!c->gone || c->pins != 0 || c->mailed || c->gone_busy)
        return;
    for (unsigned i = 0; i < DELIVERS_MAX; i++) {
        if (c->delivers[i].busy)
            return;
    }
    list_remove(&c->ready);
    served_free(c);
}

static void news_mail(struct worker *w, struct mail *m)
{
    struct served *c = CONTAINER_OF(m, struct served, mail);

    (void)w;
    __atomic_store_n(&c->mailed, false, __ATOMIC_RELEASE);
    if (c->gone)
        free_if_unused(c);
    else
        served_ready(c);
}

/* Under the partition's lock, any thread. */
void served_news(struct queue_consumer *qc)
{
    struct served *c = CONTAINER_OF(qc, struct served, qc);

    if (worker_current() == c->serve->worker) {
        served_ready(c);
        return;
    }
    if (__atomic_exchange_n(&c->mailed, true, __ATOMIC_ACQ_REL)) /* as in amqp_consumer_news */
        return;
    c->mail.deliver = news_mail;
    worker_post_inline(c->serve->worker, &c->mail);
}

void served_take_off(struct served *c, int64_t now_ms)
{
    (void)queue_consumer_remove(&c->qc, now_ms);
    if (c->committing)
        log_commit_cancel(&c->commit);
    c->committing = false;
    c->attached = false;
}

/* Off its queue, under the lock (of whatever role). */
void served_detach(struct served *c, int64_t now_ms)
{
    const struct amqp_front *f = c->serve->front;
    const struct topo_node *gateway = topo_node_find(topology_view(f->o.topology), c->node_id);

    /* Its client may be there still; or this node leads no more, and the client has gone to the one that does. */
    if ((gateway != NULL && gateway->epoch == c->node_epoch && amqp_node_is_absent(gateway)) || !partitions_lease_ok(f->o.partitions))
        queue_start_grace(c->qc.queue, (int64_t)(clock_mono_us() / 1000));
    served_take_off(c, now_ms);
}

static int compare_offsets(const void *left, const void *right)
{
    int64_t a = queue_handle_offset(left), b = queue_handle_offset(right);

    return (a > b) - (a < b);
}

/* In one go, so that a length limit drops the oldest. */
void served_requeue_all(struct queue *q, struct served *c)
{
    struct holding *h = &c->holding;
    uint32_t n = 0;

    for (uint32_t i = 0; h->slots != NULL && i <= h->mask; i++) {
        if (h->slots[i].offset_flags != UINT64_MAX)
            h->slots[n++] = h->slots[i];
    }
    if (n > 1) /* quorum queues redeliver and dead-letter in this order */
        qsort(h->slots, n, sizeof(*h->slots), compare_offsets);
    if (n != 0)
        queue_settle(q, c->attached ? &c->qc : NULL, QUEUE_REQUEUE, h->slots, n);
    holding_clear(h);
}

/* It is no more; not under a lock of ours, or under that of its partition after detach. */
void served_forget(struct served *c)
{
    CHECK(!c->attached);
    if (c->owes_bodies)
        c->referring->busy = false;
    if (!c->gone) {
        c->gone = true;
        list_remove(&c->node);
        list_remove(&c->ready);
        c->serve->count--;
    }
    free_if_unused(c);
}

void served_reservation_done(struct log_commit *commit, int err)
{
    struct served *c = CONTAINER_OF(commit, struct served, commit);

    c->committing = false;
    if (err == 0)
        served_ready(c);
}

/* ---- delivering ---------------------------------------------------------------------------------------- */

static void drop(struct served *c);

static void deliver_done(struct bus_call *call, int err, struct slice payload)
{
    struct deliver_call *d = CONTAINER_OF(call, struct deliver_call, call);
    struct served *c = d->served;

    if (d == c->referring && !c->gone && err == 0 && payload.len == 1 && payload.data[0] == FORWARD_SEND_BODIES) {
        c->owes_bodies = true;
        served_ready(c);
        return;
    }
    d->busy = false;
    if (d == c->referring) {
        end_referring(c);
        if (!c->gone && c->attached) /* also in a new generation, which may have waited for it */
            served_ready(c);
    }
    if (c->gone) {
        free_if_unused(c);
        return;
    }
    if (d->generation != c->generation)
        return; /* attached anew since: that has told what arrived */
    if (err != 0) {
        c->broken = true;
        served_ready(c);
        return;
    }
    if (payload.len == 1 && payload.data[0] == FORWARD_NOT_ATTACHED) {
        drop(c);
        return;
    }
    if (c->attached)
        served_ready(c);
}

static struct deliver_call *free_call(struct served *c)
{
    for (unsigned i = 0; i < DELIVERS_MAX; i++) {
        if (!c->delivers[i].busy)
            return &c->delivers[i];
    }
    return NULL;
}

struct encoding {
    struct served *served;
    struct buf *out;
    uint32_t there; /* already with the client */
    uint64_t body_weight;
};

static bool encode(void *arg, const struct queue_delivery *d)
{
    struct encoding *e = arg;

    if (e->out->len + e->body_weight > DELIVER_BYTES)
        return false;
    if (!e->served->qc.no_ack) {
        struct queue_handle former;

        holding_put(&e->served->holding, &d->handle);
        if (GM_UNLIKELY(e->served->elsewhere.count != 0) && holding_take(&e->served->elsewhere, queue_handle_offset(&d->handle), &former)) {
            e->there++;
            return true;
        }
    }
    if (GM_UNLIKELY(d->shared.size != 0)) {
        (void)body_set_add(&e->served->bodies, e->served->serve->front->o.store, d->shared);
        e->body_weight += body_ref_weight(d->shared);
    }
    forward_put_delivery(e->out, d);
    return true;
}

static void warm_done(void *arg, struct queue_copy *copy)
{
    struct served *c = arg;

    CHECK(c->copy == NULL);
    c->copy = copy;
    c->warming = false;
    c->pins--;
    c->read_cold = true;
    if (c->gone)
        free_if_unused(c);
    else
        served_ready(c);
}

/* Under the lock. Encodes what the consumer may have into v->out; returns how many. */
static uint32_t take(struct served *c, bool crowded, int64_t now_ms, bool *ret_arm)
{
    struct amqp_serve *v = c->serve;
    struct encoding e = {.served = c, .out = &v->out};
    struct queue_take t = {.max = QUEUE_TAKE_MAX, .deliver = encode, .arg = &e, .commit = c->committing ? NULL : &c->commit, .read_cold = c->read_cold, .long_apart = true, .wants_references = true, .copy = c->copy};
    int err;

    *ret_arm = false;
    buf_clear(&v->out);
    if (c->warming)
        return 0;
    if (c->broken || c->idle || crowded || c->referring != NULL || free_call(c) == NULL) { /* what it was granted goes to others meanwhile */
        if (!c->full) {
            c->full = true;
            queue_consumer_pause(&c->qc);
        }
        (void)queue_take(&c->qc, &t, now_ms); /* takes nothing, answers its news */
        return 0;
    }
    if (c->full) {
        c->full = false;
        queue_consumer_resume(&c->qc);
    }
    c->read_cold = false;
    err = queue_take(&c->qc, &t, now_ms);
    if (GM_UNLIKELY(c->copy != NULL) && !t.copy_left) {
        queue_copy_unref(c->copy);
        c->copy = NULL;
    }
    if (c->qc.paused) /* the bytes of one DELIVER were full */
        queue_consumer_resume(&c->qc);
    if (err == ERR_AGAIN) {
        c->warming = true;
        c->pins++;
        amqp_warm(v->front, v->worker, &t.cold, warm_done, c);
    } else if (err < 0) {
        DIAG_EVERY(DIAG_ERROR, "amqp: a queue cannot be read", "queue=%llu error=\"%s\"", (unsigned long long)c->queue_id, err_text(err));
    }
    *ret_arm = t.commit_added;
    return t.count - e.there;
}

static void call_gateway(struct deliver_call *d, struct slice request)
{
    const struct amqp_serve *v = d->served->serve;

    d->call.worker = v->worker;
    d->call.done = deliver_done;
    bus_shard_call(v->bus, v->shard, d->served->node_id, BUS_QUEUE_DELIVER, request, DELIVER_TIMEOUT_MS, &d->call);
}

static int replace_references(const struct served *c, struct buf *out)
{
    struct reader r = reader_of(buf_slice(&c->referring_request));
    struct shared_body **body = c->bodies.items;
    uint64_t n;
    int err = 0;

    buf_put_be64(out, reader_be64(&r));
    buf_put_be32(out, reader_be32(&r));
    buf_put_uvarint(out, n = reader_uvarint(&r));
    while (err == 0 && n-- > 0) {
        struct queue_delivery d;
        bool is_shared;

        forward_get_delivery(&r, &d);
        is_shared = d.shared.size != 0;
        d.shared = (struct body_ref){0};
        err = is_shared ? shared_body_load(*body, true, &d.body) : 0;
        if (err == 0)
            forward_put_delivery(out, &d);
        if (err == 0 && is_shared)
            shared_body_unload(*body++);
    }
    return err;
}

/* The messages may be settled already, so this waits while the bus would reject the request. */
static void send_with_bodies(struct served *c)
{
    struct deliver_call *d = c->referring;
    struct buf request = {0};
    int err = bus_is_crowded(c->serve->bus, BUS_QUEUE_DELIVER) ? ERR_AGAIN : replace_references(c, &request);

    c->again = err == ERR_AGAIN || err == ERR_NOFILE;
    c->owes_bodies = c->again;
    if (err == 0)
        call_gateway(d, buf_slice(&request));
    else if (!c->again)
        deliver_done(&d->call, err, SLICE_NONE);
    buf_fini(&request);
}

static void send_deliver(struct served *c, uint32_t n)
{
    struct amqp_serve *v = c->serve;
    struct deliver_call *d = free_call(c);
    struct buf *text = &v->answer;

    buf_clear(text);
    buf_put_be64(text, c->id);
    buf_put_be32(text, c->generation);
    buf_put_uvarint(text, n);
    buf_put_slice(text, buf_slice(&v->out));
    d->busy = true;
    d->generation = c->generation;
    if (c->bodies.count != 0) {
        c->referring = d;
        buf_put_slice(&c->referring_request, buf_slice(text));
    }
    call_gateway(d, buf_slice(text));
    amqp_count(&v->front->workers[worker_index(v->worker)].count.delivered, n);
}

static void serve_one(struct served *c)
{
    struct amqp_serve *v = c->serve;
    struct partition_guard g;
    struct amqp_parked *parked;
    bool arm = false, upkeep, crowded;
    uint32_t n = 0;
    int err;

    if (GM_UNLIKELY(c->owes_bodies)) {
        send_with_bodies(c);
        return;
    }
    if (!c->attached)
        return;
    /* Without acknowledgements a message is settled when it is taken: it must not be one that the bus refuses. */
    crowded = c->qc.no_ack && bus_is_crowded(v->bus, BUS_QUEUE_DELIVER);
    c->again = crowded;
    err = amqp_parks_enter(&v->parks, c->partition, c->home, &g, &parked);
    upkeep = err < 0 && err != ERR_PARKED; /* not led here, or without a lease */
    if (upkeep)
        err = amqp_parks_enter(&v->parks, c->partition, true, &g, &parked);
    if (err == ERR_PARKED) {
        list_push_back(&parked->consumers, &c->ready);
        return;
    }
    if (err < 0 || (upkeep && c->qc.queue != NULL)) {
        if (err == 0)
            (void)partition_leave(&g);
        c->again = true;
        return;
    }
    if (c->qc.queue == NULL) {
        bool deleted = c->qc.cancelled;

        served_detach(c, worker_wall_ms(v->worker));
        holding_clear(&c->holding);
        (void)partition_leave(&g);
        if (deleted)
            c->deleted = true; /* the gateway is to know */
        else
            served_forget(c);
        return;
    }
    n = take(c, crowded, worker_wall_ms(v->worker), &arm);
    err = partition_leave(&g);
    if (err < 0 && n != 0 && !c->qc.no_ack) { /* those are settled: what is not sent now would be lost */
        c->broken = true; /* without a lease nothing is delivered */
        n = 0;
    }
    if (arm) {
        if (log_commit_arm(&c->commit))
            served_ready(c);
        else
            c->committing = true;
    }
    if (n != 0)
        send_deliver(c, n);
    else if (c->referring == NULL)
        body_set_fini(&c->bodies);
}

void served_hook_run(struct worker *w, struct worker_hook *h)
{
    struct amqp_serve *v = CONTAINER_OF(h, struct amqp_serve, hook);
    struct list *n;

    for (unsigned i = 0; !v->stopped && i < 256 && (n = list_pop_front(&v->ready)) != NULL; i++)
        serve_one(LIST_ENTRY(n, struct served, ready));
    if (!v->stopped && !list_empty(&v->ready))
        worker_hook_once(w, h);
}

/* ---- those whose gateway is gone, and those who must attach anew ---- */

/* What it holds is ready again. When the lock is not to be had within the moment a worker may wait, the tick comes again. */
static void drop(struct served *c)
{
    struct amqp_serve *v = c->serve;
    struct partition_guard g;
    struct queue *q;
    int err = partition_enter_upkeep(partitions_get(v->front->o.partitions, c->partition), NULL, &g);

    if (err == ERR_BUSY || err == ERR_AGAIN) { /* held by another, or its keys are being rebuilt */
        c->broken = true;
        return;
    }
    if (err == 0) {
        q = queue_find(partition_queues(g.p), c->queue_id);
        if (q != NULL && c->opened == queue_opened(q))
            served_requeue_all(q, c);
        if (c->attached)
            served_detach(c, worker_wall_ms(v->worker));
        (void)partition_leave(&g);
    } else if (c->attached) {
        c->pins++; /* the partition has failed: the engine may refer to it for ever */
        c->attached = false;
    }
    holding_clear(&c->holding);
    served_forget(c);
}

static void gone_done(struct bus_call *call, int err, struct slice payload)
{
    struct served *c = CONTAINER_OF(call, struct served, gone_call);

    c->gone_busy = false;
    if (c->gone)
        free_if_unused(c);
    else if (err == 0 && c->deleted)
        served_forget(c);
    else if (err == 0 && payload.len == 1 && payload.data[0] == FORWARD_NOT_ATTACHED && c->broken)
        drop(c);
}

static void tell_gone(struct served *c)
{
    struct amqp_serve *v = c->serve;
    struct buf *text = &v->answer;

    if (c->gone_busy || worker_now_us(v->worker) - c->gone_at_us < 900000)
        return;
    buf_clear(text);
    buf_put_be64(text, c->id);
    buf_put_be32(text, c->generation);
    buf_put_u8(text, c->deleted ? FORWARD_DELETED : FORWARD_ATTACH_ANEW);
    c->gone_busy = true;
    c->gone_at_us = worker_now_us(v->worker);
    c->gone_call.worker = v->worker;
    c->gone_call.done = gone_done;
    bus_shard_call(v->bus, v->shard, c->node_id, BUS_QUEUE_GONE, buf_slice(text), GONE_TIMEOUT_MS, &c->gone_call);
}

static bool gateway_ended(const struct topology *view, const struct served *c)
{
    const struct topo_node *n = topo_node_find(view, c->node_id);

    return n == NULL || n->epoch != c->node_epoch || n->state == TOPO_NODE_FENCED;
}

void served_tick(struct worker *w, struct io_timer *t)
{
    struct amqp_serve *v = CONTAINER_OF(t, struct amqp_serve, timer);
    const struct topology *view = topology_view(v->front->o.topology);

    io_periodic_set_idle(w, t, v->count == 0);
    for (unsigned i = 0; v->count != 0 && i < BUCKETS; i++) {
        LIST_FOREACH_SAFE (n, &v->buckets[i]) {
            struct served *c = LIST_ENTRY(n, struct served, node);

            if (gateway_ended(view, c))
                drop(c);
            else if (c->broken || c->deleted)
                tell_gone(c);
            else if (!c->attached && c->holding.count != 0 && partition_role(partitions_get(v->front->o.partitions, c->partition)) < PARTITION_OPENING && !c->home)
                drop(c); /* it held deliveries of a queue that is led elsewhere now */
            else if (c->again && !list_linked(&c->ready))
                served_ready(c);
        }
    }
}
