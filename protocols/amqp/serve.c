/* Serving gateways.
 *
 * A served consumer stands for a consumer (or a holder of deliveries) of a gateway's channel: the engine's consumer, and the set of what its client holds, so that a settlement counts once and the deliveries of a node that
 * died come back. It is known by (node, node epoch, the gateway's number for it); each attachment raises its generation.
 *
 *   ATTACH -> attached -> DELIVER ... -> broken (a DELIVER was not answered: what arrived is unknown) -> GONE until the gateway attaches anew, telling what its client holds: the rest is ready again
 *                      -> holding (DETACH): until what it holds is settled
 *                      -> dropped: requeued when the gateway's node was fenced or has a new epoch, or does not know the consumer; forgotten when this node no longer leads
 *
 * DELIVER is answered when the client's connection has taken it, and few of them are under way at once: that is the credit. Requests for a partition somebody else holds wait in order with the partition's park, those for a queue that is being opened with one of
 * that queue. */
#include "metrics/metrics.h"
#include "protocols/amqp/served.h"

#include "base/diag.h"
#include "base/mem.h"
#include "io/periodic.h"
#include "protocols/amqp/exchanges/recent_history.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/remote.h"
#include "queue/dead_letters.h"
#include "queue/deletion.h"

/* One request in hand. */
struct ask {
    struct amqp_serve *v;
    struct bus_request *request;
    uint32_t node_id;
    uint64_t node_epoch;
    enum bus_type type;
    struct forward_head head;
    struct reader r;
    struct partition_guard g;
    struct queue *q;
    uint64_t mark;      /* of the log's commits, before anything is appended */
    int64_t commit_end; /* > 0: the answer waits for it, in q's log */
    struct log_commit *commit;
    struct body_set bodies; /* that a publish refers to */
    struct buf *answer;     /* borrowed */
    struct waiting *waiting; /* owned: the answer, if it waits for a commit */
    int64_t now_ms;
    bool in_background;
};

/* ---- entering ------------------------------------------------------------------------------------------ */

static void run(struct amqp_serve *v, struct bus_request *r, uint32_t node_id, uint64_t node_epoch, enum bus_type type, struct slice payload);

static void serve_run_job(struct amqp_serve *v, const struct job *j)
{
    run(v, j->request, j->node_id, j->node_epoch, j->type, slice_of(j->payload, j->len));
}

static void retry(struct worker *w, struct partition_park *park)
{
    struct amqp_parked *p = CONTAINER_OF(park, struct amqp_parked, park);
    struct amqp_serve *v = CONTAINER_OF(p->parks, struct amqp_serve, parks);
    struct list *n;

    amqp_parked_unlist(p);
    list_splice(&v->ready, &p->consumers);
    worker_hook_once(w, &v->hook);
    while ((n = list_pop_front(&p->jobs)) != NULL) {
        struct job *j = LIST_ENTRY(n, struct job, node);

        serve_run_job(v, j);
        mem_free(j);
    }
    mem_free(p);
}

/* ---- requests: each writes its answer to v->answer, or returns an error that the gateway takes for "try again" ---- */

static int say(struct ask *a, enum forward_status status)
{
    buf_put_u8(a->answer, (uint8_t)status);
    return 0;
}

static int refuse(struct ask *a, int err)
{
    if (err == ERR_NOT_FOUND)
        return say(a, FORWARD_NO_QUEUE);
    if (err == ERR_LOCKED)
        return say(a, FORWARD_LOCKED);
    forward_put_refused(a->answer, err);
    return 0;
}

/* The answer waits until the queue's log is committed up to its end. */
static void wait_for_commit(struct ask *a)
{
    struct queue_info info;

    queue_info(a->q, &info);
    if (info.durable)
        a->commit_end = log_end(queue_log(a->q));
}

struct ended_arg {
    const struct topology *view;
};

/* Producer ids of queue logs: see remote.h. A node or an epoch that this view does not know yet is one to come, not one that has ended. */
static bool producer_ended(void *arg, int64_t id)
{
    const struct topology *v = ((struct ended_arg *)arg)->view;

    if (((uint64_t)id ^ AMQP_PRODUCER_GENERATION(v)) >> 56 != 0)
        return true;
    return amqp_producer_ended(topo_node_find(v, AMQP_PRODUCER_NODE(id)), v->next_node_id, id);
}

static size_t shortest_body(struct reader r, uint64_t n)
{
    size_t shortest = SIZE_MAX;

    while (n-- > 0) {
        struct forward_message m;

        forward_get_message(&r, &m);
        shortest = MIN_OF(shortest, m.body.len);
    }
    return shortest;
}

static bool lacks_room_for_keys(const struct ask *a, uint64_t n)
{
    struct reader r = a->r;

    if (!queue_lacks_room_for_keys(a->q, NULL))
        return false;
    while (n-- > 0) {
        struct queue_message qm = {0};
        struct forward_message m;
        struct queue_filter filter;

        forward_get_message(&r, &m);
        qm.properties = m.properties;
        if (m.filter != 0)
            qm.filter = amqp_filter_of(topology_view(a->v->front->o.topology), m.filter, m.properties, &filter);
        if (queue_lacks_room_for_keys(a->q, &qm))
            return true;
    }
    return false;
}

static bool keeps_head(const struct ask *a)
{
    return (a->head.flags & FORWARD_KEEP_HEAD) != 0;
}

static int publish_new(struct ask *a, int64_t producer, int16_t incarnation, int32_t number, uint64_t n)
{
    size_t shortest = queue_refuses_when_full(a->q) ? shortest_body(a->r, n) : 0;
    struct buf refused = {0};
    uint64_t refused_count = 0;
    int err;

    for (uint64_t i = 0; i < n; i++) {
        struct forward_message m;
        struct queue_message qm;
        struct queue_filter filter;

        forward_get_message(&a->r, &m);
        qm = (struct queue_message){.exchange = m.exchange,
                                    .routing_key = m.routing_key,
                                    .properties = m.properties,
                                    .blind_keys = m.blind_keys,
                                    .body = &m.body,
                                    .body_count = m.shared.size == 0,
                                    .shared = m.shared,
                                    .persistent = m.persistent,
                                    .keeps_head = keeps_head(a),
                                    .priority = m.priority,
                                    .expiration_ms = m.expiration_ms};
        if (m.filter != 0)
            qm.filter = amqp_filter_of(topology_view(a->v->front->o.topology), m.filter, m.properties, &filter);
        /* All behind a refused one are refused, so none is refused for its size before one that might fit. */
        qm.may_overshoot = refused_count == 0 && i + 1 < n && m.body.len > shortest;
        if (refused_count != 0 && queue_refuses_into_letters(a->q))
            (void)queue_publish(a->q, &qm, a->now_ms, NULL); /* it is as full as before */
        /* What is taken are the first ones, so that the log tells a later leader which these were. */
        if (refused_count != 0 || queue_publish(a->q, &qm, a->now_ms, NULL) != 0) {
            buf_put_uvarint(&refused, i);
            refused_count++;
        }
    }
    err = queue_forward_end(a->q, producer, incarnation, number);
    if (err != 0) {
        buf_fini(&refused);
        (void)queue_table_flush(partition_queues(a->g.p), NULL); /* its error is answered here */
        return refuse(a, err);
    }
    say(a, FORWARD_OK);
    buf_put_uvarint(a->answer, refused_count);
    buf_put_slice(a->answer, buf_slice(&refused));
    buf_fini(&refused);
    return 0;
}

/* Reads the messages first, so that a malformed batch has no effect. Holds their shared bodies and adds their weight. */
static bool check_messages(struct ask *a, uint64_t n, size_t *bytes)
{
    struct reader r = a->r;

    while (n-- > 0) {
        struct forward_message m;

        forward_get_message(&r, &m);
        if (m.shared.size != 0 && body_set_add(&a->bodies, a->v->front->o.store, m.shared) == NULL)
            return false;
        *bytes += body_ref_weight(m.shared);
    }
    return forward_is_whole(&r);
}

/* A batch that came before. Which of its messages a full queue refused is in the log; when a checkpoint stands for that part of it, all are
 * refused, for who asked for that overflow. */
static void answer_repeat(struct ask *a, int64_t producer, int32_t number, uint64_t n)
{
    int64_t taken = queue_forward_taken(a->q, producer, number);
    uint64_t first = n;

    if (queue_refuses_when_full(a->q) || keeps_head(a))
        first = (uint64_t)MAX_OF(taken, 0);
    else if (taken >= 0 && (uint64_t)taken < n)
        first = 0; /* some were refused, although the queue's current overflow setting refuses none */
    say(a, FORWARD_OK);
    buf_put_uvarint(a->answer, n - MIN_OF(first, n));
    for (uint64_t i = first; i < n; i++)
        buf_put_uvarint(a->answer, i);
}

static int on_publish(struct ask *a)
{
    int64_t producer = (int64_t)reader_be64(&a->r);
    int16_t incarnation = (int16_t)reader_be16(&a->r);
    int32_t number = (int32_t)reader_be32(&a->r), expected;
    uint64_t n = forward_get_count(&a->r, 5);
    size_t bytes = reader_left(&a->r);
    int err;

    if (a->r.bad || n == 0 || producer < 0 || incarnation < 0 || number < 0 || !check_messages(a, n, &bytes))
        return ERR_MALFORMED;
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL)
        return refuse(a, err);
    if (queue_producers(a->q) >= 64) {
        struct ended_arg e = {topology_view(a->v->front->o.topology)};

        queue_producers_forget(a->q, producer_ended, &e);
    }
    err = queue_forward_look(a->q, producer, incarnation, number, &expected);
    /* Only what is new is refused: a refusal says that it is not in the log, and frees its number. */
    if (err == 0 && (a->head.flags & FORWARD_COMMIT) != 0 && !partition_quorum_ok(a->g.p))
        return refuse(a, ERR_NO_REPLICAS);
    if (err == 0 && queue_has_ended(a->q))
        return ERR_AGAIN; /* asked again until it is deleted or reopened */
    if (err == 0 && queue_awaits_claims(a->q) && queue_refuses_when_full(a->q))
        return ERR_AGAIN; /* its length is not known yet */
    if (err == 0 && lacks_room_for_keys(a, n))
        return refuse(a, ERR_NOMEM);
    if (err == 0 && !body_set_is_ready(&a->bodies))
        return log_store_engine_may_grow(a->v->front->o.store, ENGINE_QUEUES) ? ERR_NO_BODY : refuse(a, ERR_NOSPACE);
    err = queue_forward_begin(a->q, producer, incarnation, number, &expected);
    switch (err) {
    case 0:
        err = publish_new(a, producer, incarnation, number, n);
        break;
    case ERR_DUPLICATE:
        answer_repeat(a, producer, number, n);
        err = 0;
        break;
    case ERR_OUT_OF_ORDER:
        say(a, FORWARD_EXPECTED);
        buf_put_be32(a->answer, (uint32_t)expected);
        return 0;
    case ERR_FENCED:
        return say(a, FORWARD_FENCED);
    default:
        return refuse(a, err);
    }
    /* A late answer slows the other node's publishers. */
    if ((a->head.flags & FORWARD_COMMIT) != 0 ||
        ((a->in_background || replication_window_add(&a->v->replication, a->v->worker, queue_log(a->q), bytes)) && partition_quorum_ok(a->g.p)))
        wait_for_commit(a);
    return err;
}

static bool claims_are_sound(struct reader r, uint64_t n)
{
    struct queue_handle h;

    while (n-- > 0)
        forward_get_handle(&r, &h);
    return forward_is_whole(&r);
}

/* Which delivery of its message it is. */
static uint64_t turn_of(const struct queue_handle *h)
{
    return h->offset_flags & QUEUE_HANDLE_COUNT;
}

/* What the client holds and what we think it holds become the same: ours that it does not name were lost on the way and are ready again; its that we do not have are claimed.
 * While its node was given up they may have gone to another one. Then they do not come to it a second time, and what it acknowledges of them counts. */
static void reconcile(struct ask *a, struct served *c, uint64_t n)
{
    struct holding told = {0};
    struct holding *h = &c->holding;

    holding_clear(&c->elsewhere);
    while (n-- > 0) {
        struct queue_handle handle, *twin;

        forward_get_handle(&a->r, &handle);
        twin = holding_find(&told, queue_handle_offset(&handle));
        if (twin != NULL) /* it was given back, which is not answered yet, and has come again */
            *twin = turn_of(&handle) > turn_of(twin) ? handle : *twin;
        else if (holding_find(h, queue_handle_offset(&handle)) != NULL || queue_claim(a->q, c->attached ? &c->qc : NULL, &handle))
            holding_put(&told, &handle);
        else
            holding_put(&c->elsewhere, &handle);
    }
    for (uint32_t i = 0; h->slots != NULL && i <= h->mask; i++) {
        if (h->slots[i].offset_flags != UINT64_MAX && holding_find(&told, queue_handle_offset(&h->slots[i])) == NULL)
            queue_settle(a->q, c->attached ? &c->qc : NULL, QUEUE_UNSEEN, &h->slots[i], 1);
    }
    holding_clear(h);
    c->holding = told;
}

static struct served *served_new(struct ask *a, uint64_t id)
{
    struct amqp_serve *v = a->v;
    struct served *c = mem_zalloc(sizeof(*c));

    c->serve = v;
    c->node_id = a->node_id;
    c->node_epoch = a->node_epoch;
    c->id = id;
    c->partition = a->head.partition;
    c->queue_id = a->head.queue_id;
    c->home = (a->head.flags & FORWARD_HOME) != 0;
    c->qc.news = served_news;
    log_commit_init(&c->commit, v->worker, served_reservation_done);
    for (unsigned i = 0; i < DELIVERS_MAX; i++)
        c->delivers[i].served = c;
    list_push_back(served_bucket(v, id), &c->node);
    v->count++;
    io_periodic_set_idle(v->worker, &v->timer, false);
    return c;
}

static int on_attach(struct ask *a)
{
    uint64_t id = reader_be64(&a->r);
    uint32_t generation = reader_be32(&a->r), prefetch = reader_be32(&a->r);
    int32_t priority = (int32_t)reader_be32(&a->r);
    uint64_t n = forward_get_count(&a->r, FORWARD_HANDLE_SIZE);
    struct served *c;
    bool fresh;
    int err;

    if (a->r.bad || id == 0 || !claims_are_sound(a->r, n))
        return ERR_MALFORMED;
    c = served_find(a->v, a->node_id, a->node_epoch, id);
    fresh = c == NULL;
    if (c != NULL && c->queue_id != a->head.queue_id)
        return ERR_MALFORMED;
    if (fresh && a->v->count >= CONSUMERS_MAX)
        return refuse(a, ERR_LIMIT);
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL)
        return refuse(a, err);
    if ((a->head.flags & FORWARD_NEW) != 0 && queue_awaits_claims(a->q))
        return ERR_AGAIN; /* those who were there before go first, an exclusive one above all */
    if ((a->head.flags & FORWARD_HOLD) == 0 && queue_has_ended(a->q))
        return ERR_AGAIN; /* asked again until it is gone */
    if (fresh)
        c = served_new(a, id);
    if (c->opened != queue_opened(a->q)) { /* the queue was lost and found again: what it held is ready */
        if (c->attached)
            served_detach(c, a->now_ms);
        holding_clear(&c->holding);
        c->opened = queue_opened(a->q);
    }
    c->qc.no_ack = (a->head.flags & FORWARD_NO_ACK) != 0;
    c->qc.exclusive = (a->head.flags & FORWARD_EXCLUSIVE) != 0;
    c->qc.prefetch = prefetch;
    c->qc.priority = priority;
    if (c->attached && (a->head.flags & FORWARD_HOLD) != 0)
        served_detach(c, a->now_ms);
    if (!c->attached && (a->head.flags & FORWARD_HOLD) == 0) {
        c->qc.cancelled = c->qc.lost = false;
        err = queue_consumer_add(a->q, &c->qc, a->now_ms);
        if (err != 0) {
            if (fresh)
                served_forget(c);
            return refuse(a, err);
        }
        c->attached = true;
    }
    reconcile(a, c, n);
    c->generation = generation;
    c->broken = c->deleted = false;
    c->idle = (a->head.flags & FORWARD_PAUSED) != 0;
    if (c->attached) {
        c->full = false;
        queue_consumer_resume(&c->qc); /* its prefetch may be another */
        served_ready(c);
    }
    err = say(a, FORWARD_OK);
    if (queue_began_at(a->q) != 0) {
        buf_put_be64(a->answer, (uint64_t)queue_began_at(a->q));
        buf_put_u8(a->answer, queue_was_handed_over(a->q));
    }
    return err;
}

/* What it was sent is settled, and on its way. */
static bool is_owed(const struct served *c)
{
    for (unsigned i = 0; i < DELIVERS_MAX && c->qc.no_ack; i++) {
        if (c->delivers[i].busy)
            return true;
    }
    return false;
}

static int on_detach(struct ask *a)
{
    uint64_t id = reader_be64(&a->r);
    struct served *c;
    int err;

    if (!forward_is_whole(&a->r))
        return ERR_MALFORMED;
    c = served_find(a->v, a->node_id, a->node_epoch, id);
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL && err != ERR_NOT_FOUND)
        return refuse(a, err);
    if (c != NULL) {
        if (a->q == NULL || c->opened != queue_opened(a->q))
            holding_clear(&c->holding);
        else if ((a->head.flags & FORWARD_REQUEUE) != 0)
            served_requeue_all(a->q, c);
        if (c->attached)
            served_detach(c, a->now_ms);
        if (a->q != NULL && is_owed(c))
            return ERR_AGAIN; /* asked again until its client has all */
        if (a->q == NULL || c->holding.count == 0)
            served_forget(c);
    }
    if (a->q == NULL)
        return refuse(a, err); /* the gateway asks until it knows that, too */
    if (queue_has_ended(a->q))
        return ERR_AGAIN; /* asked again until it is gone */
    say(a, FORWARD_OK);
    buf_put_be32(a->answer, queue_consumers(a->q));
    return 0;
}

static bool settles_are_sound(struct reader r, uint64_t n)
{
    while (n-- > 0) {
        struct queue_handle h;
        uint64_t k;

        reader_be64(&r);
        if (reader_u8(&r) > QUEUE_REJECT)
            return false;
        k = forward_get_count(&r, FORWARD_HANDLE_SIZE);
        while (k-- > 0)
            forward_get_handle(&r, &h);
    }
    return forward_is_whole(&r);
}

static void settle_group(struct ask *a, struct served *c, enum queue_settle how, uint64_t k)
{
    while (k-- > 0) {
        const struct queue_handle *held;
        struct queue_handle asked, h;

        forward_get_handle(&a->r, &asked);
        held = holding_find(&c->holding, queue_handle_offset(&asked));
        /* A request whose answer was lost comes twice: what it gave back may have been delivered again since.
         * Or it came back from another one, and was not sent a second time. The gateway knows which:
         * it attaches again and tells what its client holds. */
        if (held != NULL && queue_settle_keeps(how) && turn_of(held) > turn_of(&asked)) {
            c->broken = true;
            continue;
        }
        if (holding_take(&c->holding, queue_handle_offset(&asked), &h)) {
            queue_settle(a->q, c->attached ? &c->qc : NULL, how, &h, 1);
        } else if (holding_take(&c->elsewhere, queue_handle_offset(&asked), &h) && !queue_settle_keeps(how)) {
            (void)queue_claim(a->q, NULL, &h); /* the other one gave it back meanwhile */
            queue_settle(a->q, NULL, how, &h, 1);
        } else if (!queue_settle_keeps(how) && queue_claim(a->q, NULL, &asked)) { /* turns are counted only so far */
            queue_settle(a->q, NULL, how, &asked, 1);
        }
    }
}

static int on_settle(struct ask *a)
{
    uint64_t n = forward_get_count(&a->r, 10);
    struct reader again;
    int err;

    if (a->r.bad || !settles_are_sound(a->r, n))
        return ERR_MALFORMED;
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL)
        return refuse(a, err);
    again = a->r;
    for (uint64_t i = 0; i < n; i++) { /* all are known, or none is settled */
        uint64_t id = reader_be64(&again), k;
        const struct served *c;

        reader_u8(&again);
        k = forward_get_count(&again, FORWARD_HANDLE_SIZE);
        reader_take(&again, (size_t)k * FORWARD_HANDLE_SIZE);
        c = served_find(a->v, a->node_id, a->node_epoch, id);
        if (c == NULL || c->opened != queue_opened(a->q))
            return say(a, FORWARD_NOT_ATTACHED);
    }
    for (uint64_t i = 0; i < n; i++) {
        struct served *c = served_find(a->v, a->node_id, a->node_epoch, reader_be64(&a->r));
        enum queue_settle how = (enum queue_settle)reader_u8(&a->r);
        uint64_t k = forward_get_count(&a->r, FORWARD_HANDLE_SIZE);

        settle_group(a, c, how, k);
    }
    (void)queue_table_flush(partition_queues(a->g.p), NULL);
    if (queue_owes_settles(a->q)) /* the disk is full, say, and they hold in memory alone: asked again until they are in a log, here or at the next leader */
        return ERR_AGAIN;
    wait_for_commit(a);
    return say(a, FORWARD_OK);
}

static bool got(void *arg, const struct queue_delivery *d)
{
    forward_put_delivery(arg, d);
    return true;
}

struct got_arg {
    struct buf *out;
    struct served *served;
    bool no_ack;
};

static bool keep_got(void *arg, const struct queue_delivery *d)
{
    struct got_arg *g = arg;

    if (!g->no_ack)
        holding_put(&g->served->holding, &d->handle);
    return got(g->out, d);
}

static int on_get(struct ask *a)
{
    uint64_t id = reader_be64(&a->r);
    struct served *c;
    struct buf *out = &a->v->out;
    struct log_commit *commit;
    struct got_arg arg;
    struct queue_take take;
    int err;

    if (!forward_is_whole(&a->r))
        return ERR_MALFORMED;
    c = served_find(a->v, a->node_id, a->node_epoch, id);
    if (c == NULL || c->broken)
        return say(a, FORWARD_NOT_ATTACHED);
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL)
        return refuse(a, err);
    if (c->opened != queue_opened(a->q))
        return say(a, FORWARD_NOT_ATTACHED);
    if (queue_awaits_claims(a->q)) /* asked again soon: the gateway may have to attach others first */
        return ERR_AGAIN;
    commit = mem_zalloc(sizeof(*commit));
    log_commit_init(commit, a->v->worker, NULL);
    buf_clear(out);
    arg = (struct got_arg){out, c, (a->head.flags & FORWARD_NO_ACK) != 0};
    /* A cold message is read here: gets are rare, and this worker serves nobody who cannot wait a moment. */
    take = (struct queue_take){.max = 1, .deliver = keep_got, .arg = &arg, .commit = commit, .read_cold = true};
    err = queue_get(a->q, arg.no_ack, &take, a->now_ms);
    if (take.commit_added && take.stalled)
        a->commit = commit; /* arm it, and try again when it is done */
    else {
        if (take.commit_added)
            log_commit_cancel(commit);
        mem_free(commit);
    }
    if (err != 0)
        return refuse(a, err);
    if (take.stalled)
        return take.commit_added ? ERR_AGAIN : refuse(a, ERR_NOSPACE);
    say(a, FORWARD_OK);
    buf_put_u8(a->answer, take.count != 0);
    if (take.count != 0) {
        buf_put_be32(a->answer, (uint32_t)MIN_OF(take.ready, UINT32_MAX));
        buf_put_slice(a->answer, buf_slice(out));
    }
    return 0;
}

/* What is cold is read here, as for a get. */
static int answer_peek(struct ask *a)
{
    struct log_span cold;
    int err;

    say(a, FORWARD_OK);
    err = amqp_history_read(a->q, true, &cold, a->answer);
    if (err == 0)
        return 0;
    buf_clear(a->answer);
    return refuse(a, err);
}

/* A repeated request closes the queue again. */
static int answer_close(struct ask *a, unsigned conditions, uint32_t hold_epoch)
{
    struct queue_usage usage;

    if (queue_close_if(a->q, conditions, hold_epoch, a->now_ms, &usage) == ERR_AGAIN)
        return ERR_AGAIN;
    say(a, FORWARD_OK);
    buf_put_be64(a->answer, usage.messages);
    buf_put_be32(a->answer, usage.consumers);
    buf_put_be32(a->answer, (uint32_t)partition_epoch(a->g.p));
    return 0;
}

static int on_control(struct ask *a)
{
    uint8_t what = reader_u8(&a->r);
    unsigned conditions = what & (QUEUE_IF_UNUSED | QUEUE_IF_EMPTY);
    bool closes = what - conditions == FORWARD_CLOSE_IF && conditions != 0;
    uint32_t hold_epoch = closes ? reader_be32(&a->r) : 0;
    uint64_t n;
    int err;

    if (!forward_is_whole(&a->r) || (what > FORWARD_CONTENT && !closes))
        return ERR_MALFORMED;
    a->q = amqp_queue_open(a->v->front, a->v->worker, partition_queues(a->g.p), a->head.queue_id, &err);
    if (a->q == NULL)
        return refuse(a, err);
    if (queue_awaits_claims(a->q))
        return ERR_AGAIN;
    if (what == FORWARD_TOUCH && queue_has_ended(a->q))
        return ERR_AGAIN; /* asked again until it is gone */
    if (closes)
        return answer_close(a, conditions, hold_epoch);
    if (what == FORWARD_PEEK)
        return answer_peek(a);
    n = queue_ready(a->q) + (what == FORWARD_CONTENT ? queue_waiting_count(a->q) : 0);
    if (what == FORWARD_TOUCH)
        queue_touch(a->q, a->now_ms);
    if (what == FORWARD_PURGE) {
        n = queue_purge(a->q);
        (void)queue_table_flush(partition_queues(a->g.p), NULL);
        wait_for_commit(a);
    }
    say(a, FORWARD_OK);
    buf_put_be64(a->answer, n);
    buf_put_be32(a->answer, queue_consumers(a->q));
    return 0;
}

static const struct {
    enum bus_type type;
    int (*fn)(struct ask *a);
} requests[] = {
    {BUS_QUEUE_PUBLISH, on_publish}, {BUS_QUEUE_ATTACH, on_attach},   {BUS_QUEUE_DETACH, on_detach},
    {BUS_QUEUE_SETTLE, on_settle},   {BUS_QUEUE_GET, on_get},         {BUS_QUEUE_CONTROL, on_control},
};

static int handle(struct ask *a)
{
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        if (requests[i].type == a->type)
            return requests[i].fn(a);
    }
    UNREACHABLE();
}

/* ---- answering ----------------------------------------------------------------------------------------- */

struct waiting {
    struct log_commit commit; /* first */
    struct list node;
    struct amqp_serve *serve;
    struct bus_request *request;
    size_t len;
    uint8_t payload[];
};

static void committed(struct log_commit *commit, int err)
{
    struct waiting *w = CONTAINER_OF(commit, struct waiting, commit);

    list_remove(&w->node);
    bus_reply(w->serve->bus, w->request, err, err == 0 ? slice_of(w->payload, w->len) : SLICE_NONE);
    mem_free(w);
}

/* A get's reservation: whatever came of it, the gateway asks again at once. */
static void get_again(struct log_commit *commit, int err)
{
    struct waiting *w = CONTAINER_OF(commit, struct waiting, commit);

    list_remove(&w->node);
    bus_reply(w->serve->bus, w->request, err != 0 ? err : ERR_BUSY, SLICE_NONE);
    mem_free(w);
}

static struct waiting *waiting_new(struct ask *a, void (*done)(struct log_commit *, int))
{
    struct slice answer = buf_slice(a->answer);
    struct waiting *w = mem_alloc(sizeof(*w) + answer.len);

    memset(w, 0, sizeof(*w));
    log_commit_init(&w->commit, a->v->worker, done);
    log_commit_since(&w->commit, a->mark);
    w->serve = a->v;
    w->request = a->request;
    w->len = answer.len;
    if (answer.len != 0)
        memcpy(w->payload, answer.data, answer.len);
    return w;
}

static struct job *job_new(const struct ask *a, struct slice payload)
{
    struct job *j = mem_alloc(sizeof(*j) + payload.len);

    *j = (struct job){.request = a->request, .node_id = a->node_id, .node_epoch = a->node_epoch, .type = a->type, .len = payload.len};
    memcpy(j->payload, payload.data, payload.len);
    return j;
}

/* Entered. True: the request's queue is being opened, and it waits for that. */
static bool waits_for_opening(struct ask *a, struct amqp_parked **ret)
{
    if (amqp_queue_prepare(topology_view(a->v->front->o.topology), partition_queues(a->g.p), a->head.queue_id,
                           a->type == BUS_QUEUE_PUBLISH, worker_wall_ms(a->v->worker)) == 0)
        return false;
    *ret = amqp_parks_add(&a->v->parks, a->head.partition, a->head.queue_id);
    partition_park_opening(&a->g, &(*ret)->park);
    return true;
}

/* Handles the request and leaves the partition. Without a lease the result is not reported: the gateway asks
 * again, and what was done counts once. */
static int execute(struct ask *a)
{
    int err, left;

    a->mark = log_commit_mark();
    err = handle(a);
    if (a->commit != NULL) {
        a->waiting = waiting_new(a, get_again);
        log_commit_cancel(a->commit);
        mem_free(a->commit);
        log_commit_add(&a->waiting->commit, queue_log(a->q), log_end(queue_log(a->q)));
        err = 0;
    } else if (err == 0 && a->commit_end > 0) {
        a->waiting = waiting_new(a, committed);
        if (a->type == BUS_QUEUE_SETTLE && (a->head.flags & FORWARD_NO_FSYNC) != 0)
            log_commit_add_quorum(&a->waiting->commit, queue_log(a->q), a->commit_end);
        else
            log_commit_add(&a->waiting->commit, queue_log(a->q), a->commit_end);
    }
    left = partition_leave(&a->g);
    return left < 0 ? left : err;
}

static void respond(struct ask *a, int err, struct slice payload)
{
    struct amqp_serve *v = a->v;
    struct waiting *w = a->waiting;

    if (w != NULL && err == 0 && !v->stopped) {
        list_push_back(&v->waits, &w->node);
        if (log_commit_arm(&w->commit))
            w->commit.done(&w->commit, 0);
    } else if (err == ERR_NO_BODY && !v->stopped) {
        serve_bodies_await(v, job_new(a, payload), &a->head, &a->bodies, serve_run_job);
    } else {
        if (w != NULL)
            log_commit_cancel(&w->commit);
        mem_free(w);
        if (!v->stopped)
            bus_reply(v->bus, a->request, err, err == 0 ? buf_slice(a->answer) : SLICE_NONE);
    }
    body_set_fini(&a->bodies);
}

static bool is_home(const struct ask *a)
{
    return (a->head.flags & FORWARD_HOME) != 0;
}

static bool has_other_epoch(const struct ask *a)
{
    return !is_home(a) && partition_epoch(a->g.p) != a->head.epoch;
}

/* ---- large publishes, which a background thread appends so that replication continues ---- */

struct large_publish {
    struct bg_job job;
    struct ask ask;
    struct buf payload, answer;
    int err;
};

static void append_large(struct bg_job *job)
{
    struct large_publish *p = CONTAINER_OF(job, struct large_publish, job);
    struct ask *a = &p->ask;
    const struct amqp_front_options *o = &a->v->front->o;

    p->err = amqp_enter_in_background(partitions_get(o->partitions, a->head.partition), is_home(a), &a->g);
    if (p->err != 0)
        return;
    if (has_other_epoch(a) || queue_find(partition_queues(a->g.p), a->head.queue_id) == NULL) {
        (void)partition_leave(&a->g);
        p->err = ERR_AGAIN;
        return;
    }
    (void)topology_pin(o->topology);
    p->err = execute(a);
    topology_unpin(o->topology);
}

static void large_appended(struct bg_job *job)
{
    struct large_publish *p = CONTAINER_OF(job, struct large_publish, job);

    respond(&p->ask, p->err, buf_slice(&p->payload));
    buf_fini(&p->payload);
    buf_fini(&p->answer);
    mem_free(p);
}

static void submit_large(const struct ask *a, struct slice payload)
{
    struct large_publish *p = mem_alloc(sizeof(*p));

    *p = (struct large_publish){.job = {.run = append_large, .done = large_appended, .reply_to = a->v->worker}, .ask = *a};
    buf_put_slice(&p->payload, payload);
    p->ask.r = reader_of(slice_of(p->payload.data + (a->r.p - payload.data), reader_left(&a->r)));
    p->ask.answer = &p->answer;
    p->ask.in_background = true;
    metrics_add(METRIC_LARGE_FORWARDS, 1);
    bg_submit(a->v->front->o.workers, BG_MESSAGE, &p->job);
}

/* ---- dispatching ---- */

/* A gateway with an outdated or early view of the leader gets an error, and looks again. */
static void run(struct amqp_serve *v, struct bus_request *r, uint32_t node_id, uint64_t node_epoch, enum bus_type type, struct slice payload)
{
    struct ask a = {.v = v, .request = r, .node_id = node_id, .node_epoch = node_epoch, .type = type, .r = reader_of(payload),
                    .answer = &v->answer, .now_ms = worker_wall_ms(v->worker)};
    struct amqp_parked *parked;
    int err;

    if (v->stopped)
        return;
    forward_get_head(&a.r, &a.head);
    if (a.r.bad || a.head.partition >= partitions_count(v->front->o.partitions) || node_id == 0) {
        bus_reply(v->bus, r, ERR_MALFORMED, SLICE_LIT("a malformed request"));
        return;
    }
    /* It would be settled, and its answer might be refused. */
    if (type == BUS_QUEUE_GET && (a.head.flags & FORWARD_NO_ACK) != 0 && bus_answers_are_crowded(v->bus, type)) {
        bus_reply(v->bus, r, ERR_AGAIN, SLICE_NONE);
        return;
    }
    parked = amqp_parks_find(&v->parks, a.head.partition, a.head.queue_id);
    err = parked != NULL ? ERR_PARKED : amqp_parks_enter(&v->parks, a.head.partition, is_home(&a), &a.g, &parked);
    buf_clear(&v->answer);
    if (err == ERR_PARKED) {
        list_push_back(&parked->jobs, &job_new(&a, payload)->node);
    } else if (err < 0) {
        bus_reply(v->bus, r, err, SLICE_NONE);
    } else if (has_other_epoch(&a)) {
        (void)partition_leave(&a.g);
        bus_reply(v->bus, r, ERR_NOT_LEADER, SLICE_NONE);
    } else if (!is_home(&a) && waits_for_opening(&a, &parked)) {
        list_push_back(&parked->jobs, &job_new(&a, payload)->node);
        (void)partition_leave(&a.g);
    } else if (type == BUS_QUEUE_PUBLISH && payload.len >= AMQP_LONG_BODY && queue_find(partition_queues(a.g.p), a.head.queue_id) != NULL) {
        (void)partition_leave(&a.g);
        submit_large(&a, payload);
    } else {
        respond(&a, execute(&a), payload);
    }
}

static unsigned route_by_partition(void *arg, struct slice payload)
{
    const struct amqp_serve *shards = arg;
    struct reader in = reader_of(payload);
    struct forward_head head;

    forward_get_head(&in, &head);
    return bus_shard_of(shards->bus, head.partition);
}

static struct amqp_serve *current_shard(struct amqp_serve *shards)
{
    return &shards[bus_current_shard(shards->bus)];
}

#define HANDLER(name)                                                                                                    \
    static void take_##name(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)         \
    {                                                                                                                    \
        struct amqp_serve *v = current_shard(arg);                                                                       \
                                                                                                                         \
        if (r != NULL)                                                                                                   \
            run(v, r, from->node_id, from->node_epoch, BUS_##name, payload);                                             \
    }
HANDLER(QUEUE_PUBLISH)
HANDLER(QUEUE_ATTACH)
HANDLER(QUEUE_DETACH)
HANDLER(QUEUE_SETTLE)
HANDLER(QUEUE_GET)
HANDLER(QUEUE_CONTROL)

/* ---- life ---------------------------------------------------------------------------------------------- */

static void start(struct worker *w, struct mail *m)
{
    struct amqp_serve *v = CONTAINER_OF(m, struct amqp_serve, start);

    io_periodic_start(w, &v->timer, TICK_MS);
}

static void init_shard(struct amqp_serve *v, struct amqp_front *f, unsigned shard)
{
    v->front = f;
    v->bus = f->o.bus;
    v->shard = shard;
    v->shard_count = bus_shard_count(v->bus);
    v->worker = bus_shard_worker(v->bus, shard);
    for (unsigned i = 0; i < BUCKETS; i++)
        list_init(&v->buckets[i]);
    list_init(&v->ready);
    list_init(&v->parks.all);
    v->parks.worker = v->worker;
    v->parks.partitions = f->o.partitions;
    v->parks.retry = retry;
    list_init(&v->waits);
    serve_bodies_init(v);
    v->hook.run = served_hook_run;
    io_timer_init(&v->timer, served_tick);
    v->start.deliver = start;
    worker_post(v->worker, &v->start);
}

struct amqp_serve *amqp_serve_new(struct amqp_front *f)
{
    struct bus *bus = f->o.bus;
    struct amqp_serve *shards = mem_calloc(bus_shard_count(bus), sizeof(*shards));

    for (unsigned i = 0; i < bus_shard_count(bus); i++)
        init_shard(&shards[i], f, i);
    bus_handle_sharded(bus, BUS_QUEUE_PUBLISH, route_by_partition, take_QUEUE_PUBLISH, shards);
    bus_handle_sharded(bus, BUS_QUEUE_ATTACH, route_by_partition, take_QUEUE_ATTACH, shards);
    bus_handle_sharded(bus, BUS_QUEUE_DETACH, route_by_partition, take_QUEUE_DETACH, shards);
    bus_handle_sharded(bus, BUS_QUEUE_SETTLE, route_by_partition, take_QUEUE_SETTLE, shards);
    bus_handle_sharded(bus, BUS_QUEUE_GET, route_by_partition, take_QUEUE_GET, shards);
    bus_handle_sharded(bus, BUS_QUEUE_CONTROL, route_by_partition, take_QUEUE_CONTROL, shards);
    return shards;
}

static void stop_shard(struct amqp_serve *v)
{
    struct list *n;

    v->stopped = true;
    body_fetcher_stop(v->body_fetcher);
    replication_window_fini(&v->replication);
    io_timer_stop(v->worker, &v->timer);
    while ((n = list_pop_front(&v->ready)) != NULL)
        ;
    while ((n = list_pop_front(&v->waits)) != NULL) {
        struct waiting *w = LIST_ENTRY(n, struct waiting, node);

        log_commit_cancel(&w->commit);
        mem_free(w);
    }
    for (unsigned i = 0; i < BUCKETS; i++) {
        LIST_FOREACH (k, &v->buckets[i]) {
            struct served *c = LIST_ENTRY(k, struct served, node);

            for (unsigned d = 0; d < DELIVERS_MAX; d++)
                bus_call_cancel(&c->delivers[d].call);
            bus_call_cancel(&c->gone_call);
            if (c->committing)
                log_commit_cancel(&c->commit);
            c->committing = false;
        }
    }
}

void amqp_serve_stop(struct amqp_serve *shards, struct worker *w)
{
    for (unsigned i = 0; i < shards->shard_count; i++)
        if (shards[i].worker == w)
            stop_shard(&shards[i]);
}

static void fini_shard(struct amqp_serve *v)
{
    for (unsigned i = 0; i < BUCKETS; i++) {
        struct list *n;

        while ((n = list_pop_front(&v->buckets[i])) != NULL) {
            struct served *c = LIST_ENTRY(n, struct served, node);
            struct partition_guard g;

            if (c->attached) {
                partition_enter_background(partitions_get(v->front->o.partitions, c->partition), PARTITION_NO_KEYS, &g);
                served_take_off(c, 0);
                (void)partition_leave(&g);
            }
            served_free(c);
        }
    }
    while (!list_empty(&v->parks.all)) {
        struct amqp_parked *p = LIST_ENTRY(v->parks.all.next, struct amqp_parked, node);
        struct list *n;

        while ((n = list_pop_front(&p->jobs)) != NULL)
            mem_free(LIST_ENTRY(n, struct job, node));
        amqp_parked_free(p);
    }
    serve_bodies_fini(v);
    buf_fini(&v->answer);
    buf_fini(&v->out);
}

void amqp_serve_free(struct amqp_serve *shards)
{
    for (unsigned i = 0; shards != NULL && i < shards->shard_count; i++)
        fini_shard(&shards[i]);
    mem_free(shards);
}
