/* Relays, one a worker, move the letters of queues that this node leads. Their work is *RPCs*, which
 * remember nothing that the logs do not: one may be dropped at any point.
 *
 *   a queue's   routes its dead, starts an RPC for each new lane, and ends when there are no dead
 *   a lane's    reads a message batch -> waits until its intents are committed -> takes it to the target, or
 *               sends it to that one's leader -> waits for the commit there -> tells the lane, and again
 *   an outbox's starts an RPC for each lane of a partition that this node has begun to lead; the lanes
 *               of an outbox (partition/outbox.h) go the way of a queue's
 *
 * After any failure an RPC pauses, longer each time, and begins again with reading. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "cluster/rpc/leader_call.h"
#include "metrics/metrics.h"
#include "partition/key_reservation.h"
#include "protocols/amqp/deadletter/letters.h"
#include "server/outbox/outbox.h"
#include "protocols/amqp/streams/stream_private.h"

enum {
    TURN_US = 2000,
    PAUSE_SHIFT_MAX = 8, /* 256 ms */
    DORMANT_FAILURES = 2 * PAUSE_SHIFT_MAX,
    DORMANT_MS_MAX = 4000,
    WATCH_MS = 50, /* for another leader of the target */
    CALL_MS = 30000,
    MESSAGE_BATCH_BYTES = 256 << 10,
    CARRIED_MAX = 16 << 20, /* beyond it a message batch is one letter */
};

struct relay {
    struct amqp_front *front;
    struct worker *worker;
    struct mail mail;
    size_t carried;    /* bytes of its RPCs' requests */
    unsigned dormant;  /* its RPCs that pause after more than DORMANT_FAILURES */
    struct mutex lock; /* a leaf, for the rest */
    struct list all, ready;
    bool posted, stopped;
};

struct amqp_relays {
    struct amqp_arrivals arrivals;
    struct outbox_host outbox;
    uint64_t *terms; /* owned, atomic: how often this node has begun to lead each partition */
    unsigned count;
    struct relay each[];
};

struct errand {
    struct list node, ready;
    struct relay *relay;
    uint64_t source, opened;
    uint64_t target; /* 0: the queue's RPC */
    uint32_t partition;
    bool exclusive;
    bool read_cold;
    bool stuck;        /* the target has refused */
    unsigned failures; /* in a row */
    int64_t taken_end; /* to be told to the lane; 0: nothing */
    struct buf request;
    size_t carried;
    struct io_timer timer;
    struct log_commit commit;
    int64_t commit_end; /* becomes taken_end */
    struct leader_call call;
    struct stream_call stream; /* instead, to a stream queue */
    /* Of an outbox, whose `opened` is one of `terms`. */
    bool of_outbox;
    struct outbox_lane lane;
    size_t message_batch_max;
    uint64_t cursor; /* of the search for lanes */
    struct partition_park park;
};

/* ---- turns ---- */

/* Any thread. */
static void make_ready(struct errand *e)
{
    struct relay *c = e->relay;

    mutex_lock(&c->lock);
    if (!list_linked(&e->node))
        list_push_back(&c->all, &e->node);
    list_push_back(&c->ready, &e->ready);
    if (!c->posted && !c->stopped) {
        c->posted = true;
        worker_post(c->worker, &c->mail);
    }
    mutex_unlock(&c->lock);
}

static void drop_request(struct errand *e)
{
    e->relay->carried -= e->carried;
    e->carried = 0;
    buf_fini(&e->request);
    stream_call_fini(&e->stream);
}

static void rpc_free(struct errand *e)
{
    mutex_lock(&e->relay->lock);
    list_remove(&e->node);
    mutex_unlock(&e->relay->lock);
    drop_request(e);
    mem_free(e);
}

static void pause_over(struct worker *w, struct io_timer *t)
{
    (void)w;
    make_ready(CONTAINER_OF(t, struct errand, timer));
}

static void dormancy_over(struct worker *w, struct io_timer *t)
{
    CONTAINER_OF(t, struct errand, timer)->relay->dormant--;
    pause_over(w, t);
}

/* RPCs that have failed for seconds take turns, about one a millisecond: thousands of them cost little. */
static void try_later(struct errand *e)
{
    struct relay *c = e->relay;
    unsigned ms = 1u << MIN_OF(e->failures, (unsigned)PAUSE_SHIFT_MAX);
    bool dormant = e->failures > DORMANT_FAILURES;

    drop_request(e);
    if (dormant) {
        c->dormant++;
        ms = MAX_OF(ms, MIN_OF(c->dormant, (unsigned)DORMANT_MS_MAX));
    }
    io_timer_init(&e->timer, dormant ? dormancy_over : pause_over);
    io_timer_start(c->worker, &e->timer, ms, 0);
    e->failures++;
}

static void warmed(void *arg, struct queue_copy *copy)
{
    struct errand *e = arg;

    queue_copy_unref(copy);
    e->read_cold = true;
    make_ready(e);
}

static struct errand *rpc_new(struct relay *c, uint32_t partition, uint64_t source, uint64_t opened,
                              bool exclusive)
{
    struct errand *e = mem_alloc(sizeof(*e));

    *e = (struct errand){
        .relay = c, .partition = partition, .source = source, .opened = opened, .exclusive = exclusive};
    io_timer_init(&e->timer, pause_over);
    log_commit_init(&e->commit, c->worker, NULL);
    return e;
}

/* ---- a message batch's way ---- */

static void message_batch_ended(struct errand *e, int err, int64_t end)
{
    if (err != 0) {
        e->stuck |= err != ERR_BUSY && err != ERR_AGAIN;
        metrics_add(METRIC_LETTERS_RETRIES, e->stuck);
        if (e->failures > DORMANT_FAILURES)
            DIAG_EVERY(DIAG_WARN,
                       e->of_outbox ? "outbox: messages or records wait for their target"
                                    : "amqp: dead letters or delayed messages wait for their target",
                       "source=%llu target=%llu error=\"%s\"", (unsigned long long)e->source,
                       (unsigned long long)e->target, err_text(err));
        try_later(e);
        return;
    }
    drop_request(e);
    e->taken_end = end;
    e->failures = 0;
    e->stuck = false;
    make_ready(e);
}

static void taken_by_stream(struct stream_call *call, int err, struct reader *answer)
{
    struct errand *e = CONTAINER_OF(call, struct errand, stream);

    (void)answer;
    message_batch_ended(e, err, e->commit_end);
}

static void send_to_stream(struct errand *e, const struct topo_queue *q)
{
    struct relay *c = e->relay;
    struct slice letters =
        slice_of(e->request.data + AMQP_MESSAGE_BATCH_HEAD, e->request.len - AMQP_MESSAGE_BATCH_HEAD);

    if (!amqp_letters_permitted(&c->front->workers[worker_index(c->worker)], q)) {
        message_batch_ended(e, ERR_ACCESS, 0);
        return;
    }
    e->stream.done = taken_by_stream;
    e->commit_end = stream_letters_request(&e->stream, &c->front->workers[worker_index(c->worker)], q,
                                           e->source, letters);
    if (e->commit_end == 0)
        message_batch_ended(e, ERR_MALFORMED, 0);
    else
        stream_call_send(&e->stream);
}

static void send_to_topic(struct errand *e, const struct topology *v)
{
    const struct topo_topic *t = topo_topic_by_uuid(v, e->lane.uuid);
    struct relay *c = e->relay;
    struct slice intents =
        slice_of(e->request.data + AMQP_MESSAGE_BATCH_HEAD, e->request.len - AMQP_MESSAGE_BATCH_HEAD);

    if (t == NULL || t->id != e->target) { /* as of a queue */
        message_batch_ended(e, e->target < v->next_id ? 0 : ERR_AGAIN, INT64_MAX);
        return;
    }
    e->stream.done = taken_by_stream;
    e->commit_end = stream_intents_request(&e->stream, &c->front->workers[worker_index(c->worker)], t,
                                           e->lane.index, e->source, intents);
    buf_fini(&e->request);
    if (e->commit_end == 0)
        message_batch_ended(e, ERR_MALFORMED, 0);
    else
        stream_call_send(&e->stream);
}

static struct leader locate_queue(struct leader_call *call)
{
    const struct errand *e = CONTAINER_OF(call, struct errand, call);
    struct topology_store *topology = e->relay->front->o.topology;
    const struct topo_queue *q = topo_queue_by_id(topology_view(topology), e->target);

    if (q == NULL)
        return (struct leader){0};
    if (!q->exclusive || call->bus == NULL)
        return leader_of_partition(topology, call->bus, q->partition);
    return (struct leader){.node =
                               q->owner_node == topology_node_id(topology) ? LEADER_LOCAL : q->owner_node};
}

static void local_committed(struct log_commit *commit, int err)
{
    struct errand *e = CONTAINER_OF(commit, struct errand, commit);
    uint8_t end[8];

    be64_put(end, (uint64_t)e->commit_end);
    leader_call_complete(&e->call, err, slice_of(end, sizeof(end)));
}

static void deliver_local(struct leader_call *call)
{
    struct errand *e = CONTAINER_OF(call, struct errand, call);
    int err;

    log_commit_init(&e->commit, call->worker, local_committed);
    err = amqp_message_batch_take(e->relay->front, call->worker, buf_slice(&e->request), &e->commit,
                                  &e->commit_end);
    if (err != 0 || log_commit_arm(&e->commit))
        local_committed(&e->commit, err);
}

static void cancel_local(struct leader_call *call)
{
    log_commit_cancel(&CONTAINER_OF(call, struct errand, call)->commit);
}

static void queue_call_done(struct leader_call *call, int err, struct slice response)
{
    int64_t end = response.len == 8 ? (int64_t)be64_get(response.data) : 0;

    message_batch_ended(CONTAINER_OF(call, struct errand, call), err == 0 && end <= 0 ? ERR_MALFORMED : err,
                        end);
}

static const struct leader_call_ops queue_call_ops = {.locate = locate_queue,
                                                      .run_local = deliver_local,
                                                      .cancel_local = cancel_local,
                                                      .done = queue_call_done,
                                                      .timeout_ms = CALL_MS,
                                                      .watch_ms = WATCH_MS};

/* Not before the intents are committed: a next leader without them would dead-letter the messages again,
 * under other offsets. */
static void send_message_batch(struct log_commit *commit, int err)
{
    struct errand *e = CONTAINER_OF(commit, struct errand, commit);
    struct relay *c = e->relay;
    const struct amqp_front *f = c->front;
    const struct topology *v = topology_view(f->o.topology);
    const struct topo_queue *q = topo_queue_by_id(v, e->target);

    io_timer_stop(c->worker, &e->timer);
    if (err != 0) {
        message_batch_ended(e, err, 0);
    } else if (e->of_outbox && e->lane.index != OUTBOX_QUEUE) {
        send_to_topic(e, v);
    } else if (q == NULL) { /* deleted; or the last leader's view was ahead of this one */
        message_batch_ended(e, e->target < v->next_id ? 0 : ERR_AGAIN, INT64_MAX);
    } else if (q->stream) {
        send_to_stream(e, q);
    } else {
        leader_call_init(&e->call, &queue_call_ops, c->worker, f->o.bus, BUS_QUEUE_LETTERS, &e->request);
        leader_call_start(&e->call);
        buf_fini(&e->request); /* a retry reads the batch again */
    }
}

/* Followers let go of a deleted queue's log, so nothing is committed there any more. Nor need it be: the
 * queue gets no next leader. */
static bool source_is_deleted(const struct errand *e)
{
    return topo_queue_by_id(topology_view(e->relay->front->o.topology), e->source) == NULL;
}

static void watch_source(struct worker *w, struct io_timer *t)
{
    struct errand *e = CONTAINER_OF(t, struct errand, timer);

    (void)w;
    if (!source_is_deleted(e))
        return;
    log_commit_cancel(&e->commit);
    send_message_batch(&e->commit, 0);
}

/* ---- steps; each leaves the partition ---- */

static void step_lane(struct errand *e, struct queue *q, struct partition_guard *g)
{
    struct relay *c = e->relay;
    struct queue_message_batch p = {.max_bytes =
                                        e->stuck || c->carried > CARRIED_MAX ? 1 : MESSAGE_BATCH_BYTES,
                                    .read_cold = e->read_cold,
                                    .out = &e->request};
    struct queue_info info;
    int err, left;

    if (e->taken_end != 0)
        queue_message_batch_done(q, e->target, e->taken_end);
    if (e->stuck)
        queue_message_batch_failed(q, e->target);
    e->taken_end = 0;
    e->read_cold = false;
    amqp_message_batch_begin(&e->request, e->target, e->source, amqp_letters_may_drop(c->front, e->source));
    err = queue_message_batch_read(q, e->target, &p);
    queue_info(q, &info);
    log_commit_init(&e->commit, c->worker, send_message_batch);
    if (err == 0 && info.durable && !source_is_deleted(e))
        log_commit_add(&e->commit, queue_log(q), p.end);
    left = partition_leave(g);
    if (err == ERR_NOT_FOUND) {
        rpc_free(e);
    } else if (err == ERR_AGAIN) {
        drop_request(e);
        amqp_warm(c->front, c->worker, &p.cold, warmed, e);
    } else if (err != 0 || left < 0) {
        log_commit_cancel(&e->commit);
        try_later(e);
    } else {
        e->carried = e->request.len;
        c->carried += e->carried;
        if (log_commit_arm(&e->commit)) {
            send_message_batch(&e->commit, 0);
        } else if (c->front->o.bus != NULL) {
            io_timer_init(&e->timer, watch_source);
            io_timer_start(c->worker, &e->timer, WATCH_MS, WATCH_MS);
        }
    }
}

static void step_queue(struct errand *e, struct queue *q, struct partition_guard *g)
{
    struct relay *c = e->relay;
    struct queue_routing r = {.read_cold = e->read_cold};
    int err = amqp_letters_route(c->front, c->worker, q, &r);
    uint64_t target;
    bool rests;

    e->read_cold = false;
    while ((target = queue_lane_adopt(q)) != 0) {
        struct errand *lane = rpc_new(c, e->partition, e->source, e->opened, e->exclusive);

        lane->target = target;
        make_ready(lane);
    }
    /* Only a step that found nothing rests: routing also drives expiry, of which more may be due. */
    rests = err == 0 && r.count == 0 && queue_letters_rest(q);
    (void)partition_leave(g); /* what it appended is sent only when it is committed */
    if (rests) {
        rpc_free(e);
    } else if (err == ERR_AGAIN) {
        amqp_warm(c->front, c->worker, &r.cold, warmed, e);
    } else if (err != 0 || (r.put_off && r.count == 0)) {
        try_later(e);
    } else {
        e->failures = 0;
        make_ready(e);
    }
}

/* ---- the same for outboxes ---- */

static void start_outbox_rpc(struct amqp_front *f, uint32_t partition, const struct outbox_lane *lane)
{
    struct amqp_relays *all = f->relays;
    struct errand *e = rpc_new(&all->each[partition % all->count], partition, OUTBOX_SOURCE(partition),
                               __atomic_load_n(&all->terms[partition], __ATOMIC_ACQUIRE), false);

    e->of_outbox = true;
    e->message_batch_max = MESSAGE_BATCH_BYTES;
    if (lane != NULL) {
        e->lane = *lane;
        e->target = lane->id;
    }
    make_ready(e);
}

static void wake_outbox(void *front, uint32_t partition, const struct outbox_lane *lane)
{
    struct amqp_front *f = front;

    if (lane == NULL)
        __atomic_fetch_add(&f->relays->terms[partition], 1, __ATOMIC_ACQ_REL);
    start_outbox_rpc(f, partition, lane);
}

static void adopt_outbox_lane(const struct outbox_backlog *b, void *arg)
{
    const struct errand *e = arg;

    start_outbox_rpc(e->relay->front, e->partition, &b->lane);
}

static void step_outbox(struct errand *e, struct partition_guard *g)
{
    e->cursor = outbox_scan(g, e->cursor, adopt_outbox_lane, e);
    (void)partition_leave(g);
    if (e->cursor == 0)
        rpc_free(e);
    else
        make_ready(e);
}

/* False: another RPC has done it. A search may start a second one for a lane, which ends here. */
static bool tell_outbox_lane(struct errand *e, struct partition_guard *g)
{
    uint64_t count = outbox_message_batch_done(g, e->lane, e->taken_end);

    metrics_add(e->taken_end == INT64_MAX ? METRIC_OUTBOX_DROPPED : METRIC_OUTBOX_CARRIED, count);
    e->message_batch_max = MIN_OF(2 * e->message_batch_max + 1, (size_t)MESSAGE_BATCH_BYTES);
    e->taken_end = 0;
    return count != 0;
}

static void step_outbox_lane(struct errand *e, struct partition_guard *g)
{
    struct relay *c = e->relay;
    bool more = e->taken_end == 0 || tell_outbox_lane(e, g);

    if (e->stuck) /* a topic refuses a batch of which it has a part: halving finds where that ends */
        e->message_batch_max /= 2;
    amqp_message_batch_begin(&e->request, e->target, e->source, false);
    more = more && outbox_message_batch_read(g, e->lane, c->carried > CARRIED_MAX ? 1 : e->message_batch_max,
                                             &e->request);
    log_commit_init(&e->commit, c->worker, send_message_batch);
    if (more)
        log_commit_add(&e->commit, g->main, log_end(g->main));
    if (partition_leave(g) < 0) {
        log_commit_cancel(&e->commit);
        try_later(e);
    } else if (!more) {
        rpc_free(e);
    } else {
        e->carried = e->request.len;
        c->carried += e->carried;
        if (log_commit_arm(&e->commit))
            send_message_batch(&e->commit, 0);
    }
}

static void step_of_outbox(struct errand *e);

static void unparked(struct worker *w, struct partition_park *park)
{
    (void)w;
    step_of_outbox(CONTAINER_OF(park, struct errand, park));
}

/* Retrying by a timer would rarely hit the gap between two long scripts. */
static int enter_outbox(struct errand *e, struct partition_guard *g)
{
    struct partition *p = partitions_get(e->relay->front->o.partitions, e->partition);

    e->park.worker = e->relay->worker;
    e->park.retry = unparked;
    return partition_enter(p, 0, partition_is_reserved(p) ? &e->park : NULL, g);
}

static void step_of_outbox(struct errand *e)
{
    const struct amqp_front *f = e->relay->front;
    struct partition_guard g;
    int err = e->opened != __atomic_load_n(&f->relays->terms[e->partition], __ATOMIC_ACQUIRE)
                  ? ERR_NOT_LEADER
                  : enter_outbox(e, &g);

    if (err == ERR_PARKED)
        return;
    if (err == 0)
        (e->target == 0 ? step_outbox : step_outbox_lane)(e, &g);
    else if (err == ERR_NOT_LEADER) /* the next term has RPCs of its own */
        rpc_free(e);
    else
        try_later(e);
}

static void step_of_queue(struct errand *e)
{
    struct partition_guard g;
    int err = amqp_letters_enter(e->relay->front, e->partition, e->exclusive, &g);
    struct queue *q = err == 0 ? queue_find(partition_queues(g.p), e->source) : NULL;

    if (q != NULL && queue_opened(q) == e->opened) {
        (e->target == 0 ? step_queue : step_lane)(e, q, &g);
        return;
    }
    if (err == 0)
        (void)partition_leave(&g);
    if (err == 0 || err == ERR_NOT_LEADER) /* closed: its next opening has RPCs of its own */
        rpc_free(e);
    else
        try_later(e);
}

static void turn(struct worker *w, struct mail *m)
{
    struct relay *c = CONTAINER_OF(m, struct relay, mail);
    uint64_t until_us = clock_mono_us() + TURN_US;
    struct list *n;

    mutex_lock(&c->lock);
    while (!c->stopped && clock_mono_us() < until_us && (n = list_pop_front(&c->ready)) != NULL) {
        struct errand *e = LIST_ENTRY(n, struct errand, ready);

        mutex_unlock(&c->lock);
        (e->of_outbox ? step_of_outbox : step_of_queue)(e);
        mutex_lock(&c->lock);
    }
    c->posted = !c->stopped && !list_empty(&c->ready);
    if (c->posted)
        worker_post(w, m);
    mutex_unlock(&c->lock);
}

/* ---- life ---- */

void amqp_front_letters(struct amqp_front *f, uint32_t partition, uint64_t queue_id, uint64_t opened,
                        bool exclusive)
{
    struct relay *c = &f->relays->each[partition % f->relays->count];

    make_ready(rpc_new(c, partition, queue_id, opened, exclusive));
}

void amqp_outbox_open(struct amqp_front *f)
{
    outbox_set_host(f->o.partitions, &f->relays->outbox);
}

void amqp_outbox_start(struct amqp_front *f)
{
    for (uint32_t i = 0; i < partitions_count(f->o.partitions); i++)
        wake_outbox(f, i, NULL);
}

void amqp_outbox_set_record_max(struct amqp_front *f, uint64_t bytes)
{
    __atomic_store_n(&f->record_max, bytes, __ATOMIC_RELAXED);
}

struct amqp_relays *amqp_relays_new(struct amqp_front *f)
{
    unsigned count = workers_client_count(f->o.workers);
    struct amqp_relays *all = mem_zalloc(sizeof(*all) + count * sizeof(all->each[0]));

    all->count = count;
    all->outbox = (struct outbox_host){amqp_outbox_draft_record, amqp_outbox_draft_message, wake_outbox, f};
    all->terms = mem_calloc(partitions_count(f->o.partitions), sizeof(all->terms[0]));
    amqp_arrivals_init(&all->arrivals, f);
    for (unsigned i = 0; i < count; i++) {
        struct relay *c = &all->each[i];

        c->front = f;
        c->worker = workers_get(f->o.workers, i);
        c->mail.deliver = turn;
        mutex_init(&c->lock);
        list_init(&c->all);
        list_init(&c->ready);
    }
    return all;
}

static void stop(struct worker *w, void *arg)
{
    struct amqp_front *f = arg;
    struct relay *c;

    if (w == f->o.data)
        amqp_arrivals_stop(&f->relays->arrivals);
    if (worker_index(w) >= f->relays->count)
        return;
    c = &f->relays->each[worker_index(w)];
    mutex_lock(&c->lock);
    c->stopped = true;
    LIST_FOREACH (n, &c->all) {
        struct errand *e = LIST_ENTRY(n, struct errand, node);

        io_timer_stop(w, &e->timer);
        log_commit_cancel(&e->commit);
        partition_park_cancel(&e->park);
        leader_call_cancel(&e->call);
        stream_call_fini(&e->stream);
    }
    mutex_unlock(&c->lock);
}

void amqp_front_stop_letters(struct amqp_front *f)
{
    if (f != NULL)
        workers_run_each(f->o.workers, stop, f);
}

void amqp_relays_free(struct amqp_relays *all)
{
    for (unsigned i = 0; i < all->count; i++) {
        struct relay *c = &all->each[i];

        while (!list_empty(&c->all))
            rpc_free(LIST_ENTRY(c->all.next, struct errand, node));
        mutex_fini(&c->lock);
    }
    mem_free(all->terms);
    mem_free(all);
}
