/* Attachments at a remote queue's leader, the operations behind them, and the deliveries that come back.
 *
 * At each new leader every attachment is made anew before the next operation is sent, telling what its client still holds: deliveries that are unsettled on the channel, and those whose settlement was sent and not answered
 * yet. Whatever the leader believed beyond that was lost on the way and is ready again. */
#include "base/diag.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/remote_private.h"
#include "protocols/amqp/tx.h"

#define SYNC_SETTLEMENTS_US 1000000 /* after the last one, so that much later replies do not depend on the leader */

static void op_done(struct bus_call *call, int err, struct slice payload);
static void attach_done(struct bus_call *call, int err, struct slice payload);
static void keep_or_lend(struct amqp_attachment *a, uint64_t now_us);

/* ---- attachments --------------------------------------------------------------------------------------- */

/* A prefetch that the channel shares is kept here, where all its deliveries come by; no leader needs to send more than that. */
static uint32_t prefetch_of(const struct amqp_channel *ch, const struct amqp_consumer *c)
{
    uint32_t own = c->qc.prefetch, shared = ch->prefetch_global;

    return shared != 0 && !c->qc.no_ack && (own == 0 || own > shared) ? shared : own;
}

static void mark_unattached(struct amqp_attachment *a)
{
    if (!list_linked(&a->unattached))
        list_push_back(a->asker != NULL ? &a->remote->subscribing : &a->remote->reattaching, &a->unattached);
}

/* Returns the previous one. */
static struct amqp_session *set_asker(struct amqp_attachment *a, struct amqp_session *asker)
{
    struct amqp_session *previous = a->asker;

    a->asker = asker;
    if (asker != previous) {
        list_remove(&a->unattached);
        mark_unattached(a);
    }
    return previous;
}

static struct amqp_attachment *attachment_new(struct amqp_remote *q, struct amqp_channel *ch, uint16_t source, struct amqp_consumer *consumer)
{
    struct amqp_worker *aw = q->aw;
    struct amqp_attachment *a = mem_zalloc(sizeof(*a));

    a->remote = q;
    a->id = (uint64_t)worker_index(aw->worker) << 48 | ++aw->remotes->serial;
    a->channel = ch;
    a->source = source;
    a->consumer = consumer;
    if (consumer != NULL) {
        a->no_ack = consumer->qc.no_ack;
        a->exclusive = consumer->qc.exclusive;
        a->prefetch = consumer->qc.prefetch;
        a->priority = consumer->qc.priority;
        a->prefetch = prefetch_of(ch, consumer);
        consumer->remote = a;
    }
    list_init(&a->held);
    mark_unattached(a);
    list_push_back(&q->attachments, &a->node);
    list_push_back(&aw->remotes->attachments[a->id % REMOTE_BUCKETS], &a->hash);
    ch->sources[source].attachment = a;
    ch->sources[source].end = amqp_remote_source_end;
    return a;
}

static struct amqp_attachment *find(struct amqp_worker *aw, uint64_t id)
{
    if (aw->remotes == NULL)
        return NULL;
    LIST_FOREACH (n, &aw->remotes->attachments[id % REMOTE_BUCKETS]) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, hash);

        if (a->id == id)
            return a;
    }
    return NULL;
}

static void reply_status(struct amqp_worker *aw, struct bus_request *r, enum forward_status status)
{
    uint8_t byte = (uint8_t)status;

    bus_reply(aw->front->o.bus, r, 0, slice_of(&byte, 1));
}

static void drop_held(struct amqp_attachment *a)
{
    struct list *n;

    while ((n = list_pop_front(&a->held)) != NULL) {
        struct remote_delivery *d = LIST_ENTRY(n, struct remote_delivery, node);

        reply_status(d->aw, d->request, FORWARD_OK); /* what it held is given back with the rest */
        remote_delivery_free(d);
    }
}

/* What a leader sent to a consumer without acknowledgements is settled there: the client gets it from here, whoever leads now. */
static bool is_owed(const struct amqp_attachment *a)
{
    return a->no_ack && a->consumer != NULL;
}

/* Its basic.consume is not answered yet: it holds nothing, and waits behind those that were there before. */
static bool is_new(const struct amqp_attachment *a)
{
    return a->asker != NULL;
}

static void attachment_free(struct amqp_attachment *a)
{
    drop_held(a);
    list_remove(&a->node);
    list_remove(&a->unattached);
    list_remove(&a->hash);
    buf_fini(&a->left);
    mem_free(a);
}

/* ---- operations ---------------------------------------------------------------------------------------- */

static struct remote_op *op_new(struct amqp_remote *q, enum bus_type type, uint8_t flags, struct amqp_attachment *a)
{
    struct remote_op *op = mem_zalloc(sizeof(*op));

    op->type = type;
    op->flags = flags;
    op->attachment = a;
    op->seq = ++q->issued;
    list_push_back(&q->ops, &op->node);
    remote_mark_dirty(q);
    return op;
}

static void op_free(struct remote_op *op)
{
    mem_free(op->settles);
    mem_free(op);
}

static void check_waits(struct amqp_remote *q)
{
    uint64_t done = list_empty(&q->ops) ? q->issued : LIST_ENTRY(q->ops.next, struct remote_op, node)->seq - 1;

    while (!list_empty(&q->waits)) {
        struct remote_wait *w = LIST_ENTRY(q->waits.next, struct remote_wait, node);
        struct amqp_round *round = w->round;

        if (w->until > done)
            break;
        list_remove(&w->node);
        list_remove(&w->round_node);
        mem_free(w);
        remote_round_step(round);
    }
}

bool amqp_remote_is_led(const struct amqp_attachment *a)
{
    int32_t epoch;

    return remote_target(a->remote, &epoch) != 0 && partitions_lease_ok(a->remote->aw->front->o.partitions) && !remote_is_unreachable(a->remote);
}

bool amqp_remote_deduplicates(const struct amqp_attachment *a)
{
    return a->remote->deduplicates;
}

static bool is_own_node_in(const struct amqp_remote *q, struct topo_replica_set (*set_of)(const struct topo_partition *))
{
    struct topology_store *topology = q->aw->front->o.topology;
    const struct topo_partition *p = topo_partition_at(topology_view(topology), q->partition);
    struct topo_replica_set set;

    if (p == NULL)
        return false;
    set = set_of(p);
    return topo_set_has(&set, topology_node_id(topology));
}

/* As on the leader, a consumer's acks need an fsync only before a synchronous reply. This node must be in the
 * ISR: a power failure of the others then cannot lose acks that it will report as final. */
static bool may_skip_fsync(const struct amqp_remote *q)
{
    return q->acks_synced && !q->deduplicates && list_empty(&q->waits) && is_own_node_in(q, topo_insync);
}

/* The replica may have rejoined the ISR before this worker notices the new epoch. */
static bool missed_an_election(const struct amqp_remote *q)
{
    const struct partition *p = partitions_get(q->aw->front->o.partitions, q->partition);

    return is_own_node_in(q, topo_replicas) && (!is_own_node_in(q, topo_insync) || partition_epoch_outside_isr(p) > q->at_epoch);
}

/* A leader that was elected after this replica fell out of the ISR may lack them. */
static void check_unsynced_acks(struct amqp_remote *q, int32_t epoch)
{
    if (!q->has_unsynced_acks || epoch == q->at_epoch || !missed_an_election(q))
        return;
    LIST_FOREACH (n, &q->attachments) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);

        a->acks_may_be_lost |= a->channel != NULL && a->channel->sources[a->source].dirty;
    }
    LIST_FOREACH (n, &q->waits)
        LIST_ENTRY(n, struct remote_wait, node)->round->err = ERR_NOT_LEADER;
}

/* The answer to an empty settlement waits for the fsync of the earlier ones. */
static void sync_settlements(struct amqp_remote *q)
{
    if (q->unsynced_us != 0)
        (void)op_new(q, BUS_QUEUE_SETTLE, 0, NULL);
    q->unsynced_us = 0;
}

void amqp_remote_wait(struct amqp_attachment *a, struct amqp_round *round)
{
    struct amqp_remote *q = a->remote;
    struct remote_wait *w;

    if (a->acks_may_be_lost)
        round->err = ERR_NOT_LEADER;
    sync_settlements(q);
    if (list_empty(&q->ops))
        return;
    w = mem_zalloc(sizeof(*w));
    w->round = round;
    w->until = q->issued;
    round->remote_left++;
    round->forget = amqp_remote_round_forget;
    list_push_back(&q->waits, &w->node);
    list_push_back(&round->remote_waits, &w->round_node);
}

static void tell_asker(struct amqp_session *s, int err, struct slice rest)
{
    struct amqp_wait *w = s->wait;

    CHECK(w != NULL && w->asking);
    w->asking = false;
    w->asked = true;
    w->ask_err = err;
    buf_clear(&w->ask_answer);
    buf_put_slice(&w->ask_answer, rest);
    amqp_session_continue(s);
}

static void consumer_is_gone(struct amqp_attachment *a);

/* The first operation is over. */
static void finish_op(struct amqp_remote *q, int err, struct slice rest)
{
    struct remote_op *op = LIST_ENTRY(q->ops.next, struct remote_op, node);
    struct amqp_session *asker = op->asker;
    struct amqp_attachment *ended = op->last ? op->attachment : NULL;
    struct amqp_attachment *cancelled = op->cancels ? op->attachment : NULL;

    list_remove(&op->node);
    op_free(op);
    if (cancelled != NULL) {
        cancelled->cancelling = false;
        consumer_is_gone(cancelled);
    }
    if (ended != NULL)
        attachment_free(ended);
    if (asker != NULL)
        tell_asker(asker, err, rest);
    check_waits(q);
}

static void put_settles(struct buf *out, const struct remote_op *op)
{
    uint32_t groups = 0;

    for (uint32_t i = 0; i < op->settle_count; i++)
        groups += i == 0 || op->settles[i].consumer != op->settles[i - 1].consumer || op->settles[i].how != op->settles[i - 1].how;
    buf_put_uvarint(out, groups);
    for (uint32_t i = 0, k; i < op->settle_count; i = k) {
        for (k = i + 1; k < op->settle_count && op->settles[k].consumer == op->settles[i].consumer && op->settles[k].how == op->settles[i].how; k++)
            ;
        buf_put_be64(out, op->settles[i].consumer);
        buf_put_u8(out, (uint8_t)op->settles[i].how);
        buf_put_uvarint(out, k - i);
        for (uint32_t j = i; j < k; j++)
            forward_put_handle(out, &op->settles[j].handle);
    }
}

/* Sends what is in the worker's scratch. attaching: what is attached by it, NULL for an operation. */
static void call_leader(struct amqp_remote *q, uint32_t node, int32_t epoch, struct amqp_attachment *attaching, enum bus_type type,
                        void (*done)(struct bus_call *call, int err, struct slice payload))
{
    q->op_running = true;
    q->attaching = attaching;
    q->op_node = node;
    q->op_epoch = epoch;
    q->op_call.worker = q->aw->worker;
    q->op_call.done = done;
    bus_shard_call(q->aw->front->o.bus, bus_shard_of(q->aw->front->o.bus, q->partition), node, type, buf_slice(&q->aw->scratch), REMOTE_CALL_MS, &q->op_call);
}

/* With too few replicas in sync a commit may take for ever. Only a purge waits for that: it needs one itself. */
static bool waits_for_publishes(const struct amqp_remote *q, const struct remote_op *op)
{
    const struct remote_batch *b = list_empty(&q->batches) ? NULL : LIST_ENTRY(q->batches.next, struct remote_batch, node);
    const struct topology *v = topology_view(q->aw->front->o.topology);
    const struct topo_partition *p;

    if (b == NULL || b->seq > op->after)
        return false;
    if (b->refusals.failures > REMOTE_DOUBLINGS_MAX) /* a lasting alarm, which this operation may be meant to end */
        return false;
    if (!b->commit || (op->type == BUS_QUEUE_CONTROL && op->what == FORWARD_PURGE))
        return true;
    p = topo_partition_at(v, q->partition);
    return p == NULL || topo_insync(p).count >= topo_partition_min_insync(v, p);
}

static void send_op(struct amqp_remote *q, struct remote_op *op, uint32_t node, int32_t epoch)
{
    struct amqp_worker *aw = q->aw;
    struct buf *text = &aw->scratch;

    if (waits_for_publishes(q, op))
        return;
    if (op->type == BUS_QUEUE_SETTLE) {
        if (!may_skip_fsync(q))
            op->flags = 0;
        q->unsynced_us = op->flags == FORWARD_NO_FSYNC ? worker_now_us(aw->worker) : 0;
    }
    buf_clear(text);
    remote_put_head(q, text, epoch, op->flags);
    switch (op->type) {
    case BUS_QUEUE_SETTLE:
        put_settles(text, op);
        break;
    case BUS_QUEUE_DETACH:
    case BUS_QUEUE_GET:
        buf_put_be64(text, op->attachment->id);
        break;
    case BUS_QUEUE_CONTROL:
        buf_put_u8(text, op->what);
        if (op->what & FORWARD_CLOSE_IF)
            buf_put_be32(text, op->hold_epoch);
        break;
    default:
        UNREACHABLE();
    }
    call_leader(q, node, epoch, NULL, op->type, op_done);
}

/* ---- attaching ----------------------------------------------------------------------------------------- */

static uint32_t put_settled_from(const struct amqp_channel *ch, uint16_t source, uint32_t first, struct buf *out)
{
    const struct amqp_batch *b = ch->session->batch;
    uint32_t n = 0;

    for (uint32_t i = first; i != 0; i = b->ops[i].next) {
        const struct amqp_op *op = &b->ops[i];

        if (op->kind != AMQP_OP_SETTLE || op->channel != ch || op->source != source)
            continue;
        for (uint32_t k = 0; k < op->count; k++)
            forward_put_handle(out, &b->handles[op->item + k]);
        n += op->count;
    }
    return n;
}

/* Those that the session's batch has yet to settle. One that it has given back would stay claimed, with nobody to settle it. */
static uint32_t put_settled(const struct amqp_channel *ch, uint16_t source, struct buf *out)
{
    const struct amqp_batch *b = ch->session->batch;
    uint32_t n = 0;

    if (b == NULL)
        return 0;
    for (uint32_t i = b->done_parts; i < b->part_count; i++) {
        n += put_settled_from(ch, source, b->parts[i].first, out);
        if (b->parts[i].cut)
            n += put_settled_from(ch, source, b->parts[i].rest, out);
    }
    return n;
}

static uint64_t put_unsettled(struct buf *out, const struct amqp_attachment *a)
{
    const struct amqp_unacked *u = a->channel == NULL ? NULL : &a->channel->unacked;
    const struct queue_handle *h;
    uint64_t n = 0;

    if (a->no_ack)
        return 0;
    for (uint32_t i = u == NULL ? 0 : u->old_first; u != NULL && i < u->old_count; i++) {
        if (u->old[i].handle.consumer == a->source) {
            forward_put_handle(out, &u->old[i].handle);
            n++;
        }
    }
    for (uint64_t tag = u == NULL ? 0 : u->base; u != NULL && tag < u->next; tag++) {
        h = &u->ring[tag & (u->cap - 1)];
        if (h->offset_flags != UINT64_MAX && h->consumer == a->source) {
            forward_put_handle(out, h);
            n++;
        }
    }
    /* Acknowledged in a transaction that is not committed: held all the same. */
    for (uint32_t i = 0; u != NULL && (h = amqp_tx_settled(a->channel, i)) != NULL; i++) {
        if (h->consumer == a->source) {
            forward_put_handle(out, h);
            n++;
        }
    }
    /* Settled by a batch that waits for the partition, which is handed over meanwhile. */
    if (u != NULL)
        n += put_settled(a->channel, a->source, out);
    return n;
}

static uint64_t put_claims(struct buf *out, const struct amqp_attachment *a)
{
    uint64_t n = put_unsettled(out, a) + a->left.len / FORWARD_HANDLE_SIZE;

    buf_put_slice(out, buf_slice(&a->left));
    LIST_FOREACH (i, &a->remote->ops) {
        const struct remote_op *op = LIST_ENTRY(i, struct remote_op, node);

        if (op->seq > a->last_settle)
            break;
        for (uint32_t k = 0; k < op->settle_count; k++) {
            if (op->settles[k].consumer == a->id) {
                forward_put_handle(out, &op->settles[k].handle);
                n++;
            }
        }
    }
    return n;
}

static void send_attach(struct amqp_remote *q, struct amqp_attachment *a, uint32_t node, int32_t epoch)
{
    struct amqp_worker *aw = q->aw;
    struct buf *text = &aw->scratch, claims = {0};
    uint64_t n = put_claims(&claims, a);
    /* It stays the single active consumer until its detachment gives all back, or the next one would begin behind that. */
    bool keeps_place = a->left.len != 0 && !a->as_holder;
    int flags;

    if (!is_owed(a))
        drop_held(a); /* the leader takes back what is not claimed */
    a->generation++;
    a->changed = false;
    a->as_holder = a->consumer == NULL;
    flags = (keeps_place ? FORWARD_PAUSED : a->consumer == NULL ? FORWARD_HOLD : 0) | (a->no_ack ? FORWARD_NO_ACK : 0) | (a->exclusive ? FORWARD_EXCLUSIVE : 0);
    flags |= (is_new(a) ? FORWARD_NEW : 0) | (a->lent && a->consumer != NULL ? FORWARD_PAUSED : 0);
    buf_clear(text);
    remote_put_head(q, text, epoch, (uint8_t)flags);
    buf_put_be64(text, a->id);
    buf_put_be32(text, a->generation);
    buf_put_be32(text, a->prefetch);
    buf_put_be32(text, (uint32_t)a->priority);
    buf_put_uvarint(text, n);
    buf_put_slice(text, buf_slice(&claims));
    buf_fini(&claims);
    call_leader(q, node, epoch, a, BUS_QUEUE_ATTACH, attach_done);
}

/* The answer to an attachment that is under way does not stand for this. */
static void tell_change(struct amqp_attachment *a)
{
    a->changed = true;
    mark_unattached(a);
    remote_mark_dirty(a->remote);
}

/* They attach in the order of their creation, which selects the single active consumer. */
static void detach_all(struct amqp_remote *q)
{
    LIST_FOREACH (n, &q->attachments) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);

        list_remove(&a->unattached);
        mark_unattached(a);
    }
}

static struct amqp_attachment *next_to_attach(const struct amqp_remote *q)
{
    const struct list *first = list_empty(&q->reattaching) ? &q->subscribing : &q->reattaching;

    return list_empty(first) ? NULL : LIST_ENTRY(first->next, struct amqp_attachment, unattached);
}

void attach_run(struct amqp_remote *q)
{
    struct amqp_attachment *next;
    uint32_t node;
    int32_t epoch;

    if (q->op_running || q->aw->left_cluster || (list_empty(&q->ops) && list_empty(&q->attachments)) || worker_now_us(q->aw->worker) < q->retry_us)
        return;
    node = remote_target(q, &epoch);
    if (node == 0)
        return;
    q->used_us = worker_now_us(q->aw->worker);
    if (node != q->at_node || epoch != q->at_epoch) {
        check_unsynced_acks(q, epoch);
        q->at_node = node;
        q->at_epoch = epoch;
        detach_all(q);
    }
    next = next_to_attach(q);
    if (next != NULL) {
        send_attach(q, next, node, epoch);
        return;
    }
    if (!list_empty(&q->ops))
        send_op(q, LIST_ENTRY(q->ops.next, struct remote_op, node), node, epoch);
}

/* The consumer came to its end at the leader: the client is told, if it said that it understands. */
static void consumer_is_gone(struct amqp_attachment *a)
{
    struct amqp_consumer *c = a->consumer;
    struct amqp_channel *ch;
    struct amqp_session *s;

    if (c == NULL || a->asker != NULL)
        return;
    ch = c->channel;
    s = ch->session;
    /* Its basic.consume or the deletion is answered first; the tick comes again. */
    if ((s->wait != NULL && s->wait->consumer == c) || amqp_session_deletes(s, a->remote->queue_id))
        return;
    if (s->conn != NULL && s->capabilities & AMQP_CAP_CANCEL_NOTIFY && ch->state == AMQP_CHANNEL_OPEN && s->state == AMQP_RUNNING)
        amqp_put_basic_cancel(conn_out(s->conn), ch->number, &(struct amqp_basic_cancel){c->tag, true});
    amqp_remote_consumer_end(c);
}

static void attach_answered(struct amqp_remote *q, struct amqp_attachment *a, int err)
{
    struct amqp_session *asker = set_asker(a, NULL);

    /* A consumer that ended meanwhile is attached anew, as a holder. With an error it is not attached, and not asked again. */
    if (err != 0 || (a->as_holder == (a->consumer == NULL) && !a->changed))
        list_remove(&a->unattached);
    if (asker != NULL)
        tell_asker(asker, err, SLICE_NONE);
    else if (err != 0)
        consumer_is_gone(a);
    remote_mark_dirty(q);
}

/* A queue in memory that has started empty since the consumer last attached has lost its messages. A client
 * that does not understand basic.cancel stays subscribed. */
static void attach_accepted(struct amqp_remote *q, struct amqp_attachment *a, struct reader *answer)
{
    uint64_t began_at = reader_left(answer) == 0 ? 0 : reader_be64(answer);
    bool handed_over = began_at != 0 && reader_u8(answer) != 0;
    bool was_local = a->began_at == 0; /* this node was the leader */
    bool lost = began_at != 0 && began_at != a->began_at && !is_new(a) && !(was_local && handed_over);

    a->began_at = began_at;
    attach_answered(q, a, 0);
    if (lost && a->consumer != NULL && (a->consumer->channel->session->capabilities & AMQP_CAP_CANCEL_NOTIFY))
        consumer_is_gone(a);
}

static void attach_done(struct bus_call *call, int err, struct slice payload)
{
    struct amqp_remote *q = CONTAINER_OF(call, struct amqp_remote, op_call);
    struct amqp_attachment *a = q->attaching;
    struct reader r = reader_of(payload);

    q->op_running = false;
    q->attaching = NULL;
    if (err != 0) {
        remote_retry_later(q, err);
        return;
    }
    switch (reader_u8(&r)) {
    case FORWARD_OK:
        attach_accepted(q, a, &r);
        break;
    case FORWARD_NO_QUEUE:
        if (remote_exists(q))
            remote_retry_later(q, ERR_NOT_FOUND);
        else
            attach_answered(q, a, ERR_NOT_FOUND);
        break;
    case FORWARD_LOCKED:
        attach_answered(q, a, ERR_LOCKED);
        break;
    case FORWARD_REFUSED:
        attach_answered(q, a, forward_get_refused(&r));
        break;
    default:
        remote_retry_later(q, ERR_MALFORMED);
    }
}

static void op_done(struct bus_call *call, int err, struct slice payload)
{
    struct amqp_remote *q = CONTAINER_OF(call, struct amqp_remote, op_call);
    struct remote_op *op = LIST_ENTRY(q->ops.next, struct remote_op, node);
    struct reader r = reader_of(payload);

    q->op_running = false;
    if (err != 0) {
        if (op->type == BUS_QUEUE_GET && err != ERR_BUSY && err != ERR_AGAIN)
            mark_unattached(op->attachment); /* what it may have been given is taken back */
        remote_retry_later(q, err);
        return;
    }
    switch (reader_u8(&r)) {
    case FORWARD_OK:
        if (op->type == BUS_QUEUE_SETTLE)
            q->has_unsynced_acks = op->flags == FORWARD_NO_FSYNC;
        finish_op(q, 0, slice_of(r.p, reader_left(&r)));
        break;
    case FORWARD_NO_QUEUE:
        if (remote_exists(q)) {
            remote_retry_later(q, ERR_NOT_FOUND);
            return;
        }
        finish_op(q, ERR_NOT_FOUND, SLICE_NONE);
        break;
    case FORWARD_NOT_ATTACHED:
        detach_all(q);
        break;
    case FORWARD_LOCKED:
        finish_op(q, ERR_LOCKED, SLICE_NONE);
        break;
    case FORWARD_REFUSED:
        finish_op(q, forward_get_refused(&r), SLICE_NONE);
        break;
    default:
        remote_retry_later(q, ERR_MALFORMED);
        return;
    }
    remote_mark_dirty(q);
}

/* A message that is settled as it is taken is in the answer alone. Who has handed over and is well gives it. */
static bool answer_has_the_message(const struct amqp_remote *q)
{
    const struct remote_op *op = q->attaching != NULL || list_empty(&q->ops) ? NULL : LIST_ENTRY(q->ops.next, struct remote_op, node);
    const struct topo_node *asked = topo_node_find(topology_view(q->aw->front->o.topology), q->op_node);

    return op != NULL && op->type == BUS_QUEUE_GET && (op->flags & FORWARD_NO_ACK) && asked != NULL && asked->state != TOPO_NODE_FENCED;
}

/* Another leads: the one that was asked may be silent for long, and whatever it did counts once, or is taken back by attaching anew. */
static void turn_to_new_leader(struct amqp_remote *q)
{
    int32_t epoch;
    uint32_t node = remote_target(q, &epoch);

    if (!q->op_running || node == 0 || (node == q->op_node && epoch == q->op_epoch) || answer_has_the_message(q))
        return;
    bus_call_cancel(&q->op_call);
    q->op_running = false;
    q->attaching = NULL;
    q->retry_us = 0;
}

bool attach_is_done(struct amqp_remote *q, uint32_t node, int32_t epoch)
{
    LIST_FOREACH (n, &q->attachments) {
        const struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);

        if (is_new(a) || (!list_linked(&a->unattached) && q->at_node == node && q->at_epoch == epoch))
            continue;
        turn_to_new_leader(q);
        remote_mark_dirty(q);
        return false;
    }
    return true;
}

/* Who waits for too long is told; the operation goes on by itself, or is dropped when it was not sent. */
void attach_tick(struct amqp_remote *q, uint64_t now_us)
{
    /* Cut off for so long, this node may have been fenced, and leaders may have given away what its clients hold: whoever it finds then is told anew. */
    if (!partitions_lease_ok(q->aw->front->o.partitions))
        q->at_node = 0;
    turn_to_new_leader(q);
    if (now_us - q->unsynced_us > SYNC_SETTLEMENTS_US)
        sync_settlements(q);
    LIST_FOREACH_SAFE (n, &q->ops) {
        struct remote_op *op = LIST_ENTRY(n, struct remote_op, node);
        struct amqp_session *asker = op->asker;

        if (asker == NULL || now_us < op->deadline_us)
            continue;
        op->asker = NULL;
        if (!(q->op_running && q->attaching == NULL && n == q->ops.next)) {
            list_remove(n);
            op_free(op);
        }
        tell_asker(asker, ERR_TIMEOUT, SLICE_NONE);
    }
    LIST_FOREACH_SAFE (n, &q->attachments) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);
        struct amqp_session *asker = a->asker;

        if (a->consumer != NULL)
            keep_or_lend(a, now_us);
        if (asker == NULL || now_us < a->deadline_us)
            continue;
        tell_asker(set_asker(a, NULL), ERR_TIMEOUT, SLICE_NONE);
    }
    check_waits(q);
}

void attach_queue_is_gone(struct amqp_remote *q)
{
    LIST_FOREACH_SAFE (n, &q->attachments) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);

        if (a != q->attaching && a->asker != NULL) {
            attach_answered(q, a, ERR_NOT_FOUND);
        } else {
            consumer_is_gone(a);
        }
    }
    while (!q->op_running && !list_empty(&q->ops))
        finish_op(q, ERR_NOT_FOUND, SLICE_NONE);
}

/* ---- what sessions do ---------------------------------------------------------------------------------- */

void amqp_remote_settle(struct amqp_channel *ch, uint16_t source, enum queue_settle how, const struct queue_handle *h)
{
    struct amqp_attachment *a = ch->sources[source].attachment;
    struct amqp_remote *q = a->remote;
    struct remote_op *op = list_empty(&q->ops) ? NULL : LIST_ENTRY(q->ops.prev, struct remote_op, node);

    if (op == NULL || op->type != BUS_QUEUE_SETTLE || op->settle_count >= 4096 || (q->op_running && q->attaching == NULL && q->ops.next == q->ops.prev))
        op = op_new(q, BUS_QUEUE_SETTLE, ch->sources[source].get ? 0 : FORWARD_NO_FSYNC, NULL);
    if (op->settle_count == op->settle_cap) {
        op->settle_cap = op->settle_cap == 0 ? 16 : op->settle_cap * 2;
        op->settles = mem_realloc(op->settles, op->settle_cap * sizeof(op->settles[0]));
    }
    op->settles[op->settle_count++] = (struct remote_settle){a->id, *h, how};
    a->last_settle = op->seq;
    if (q->deduplicates)
        q->frees_keys = op->seq;
    amqp_source_settled(ch, source, 1, true);
}

void amqp_remote_adopt(struct amqp_channel *ch, uint16_t source)
{
    struct amqp_source *src = &ch->sources[source];
    struct amqp_worker *aw = ch->session->aw;
    struct amqp_consumer *c = src->consumer;
    struct amqp_attachment *a;

    if (src->attachment != NULL)
        return;
    CHECK(c == NULL || c->qc.queue == NULL); /* as a remote one it is freed without the engine hearing of it */
    if (c != NULL && c->committing) {
        log_commit_cancel(&c->commit);
        c->committing = false;
    }
    a = attachment_new(remote_get(aw, src->queue_id, src->partition, 0, src->durable), ch, source, c);
    a->announced = true;
    remote_mark_dirty(a->remote);
}

static int answer_of(struct amqp_session *s, int *ret_err, struct reader *ret_answer)
{
    struct amqp_wait *w = s->wait;

    w->asked = false;
    *ret_err = w->ask_err;
    *ret_answer = reader_of(buf_slice(&w->ask_answer));
    return 0;
}

static int ask(struct amqp_session *s, const struct amqp_remote *q, struct remote_op *op)
{
    op->asker = s;
    op->deadline_us = worker_now_us(s->aw->worker) + REMOTE_ASK_US;
    amqp_session_wait(s)->asking = true;
    s->wait->asked_queue = q->queue_id;
    amqp_session_park(s);
    return AMQP_AGAIN;
}

/* The answer is to know of what the connection has published. Its last batch takes no more,
 * since a later message might make that wait for this operation in turn. */
static int ask_behind_publishes(struct amqp_session *s, struct amqp_remote *q, struct remote_op *op)
{
    for (struct list *n = q->batches.prev; n != &q->batches && op->after == 0; n = n->prev) {
        struct remote_batch *b = LIST_ENTRY(n, struct remote_batch, node);

        LIST_FOREACH (k, &b->parts) {
            if (LIST_ENTRY(k, struct remote_part, node)->conn_id == s->conn_id) {
                op->after = b->seq;
                b->closed = true;
            }
        }
    }
    return ask(s, q, op);
}

int amqp_remote_control(struct amqp_session *s, const struct topo_queue *q, uint8_t what, int *ret_err, struct reader *ret_answer)
{
    struct amqp_remote *remote;
    struct remote_op *op;

    if (s->wait != NULL && s->wait->asked)
        return answer_of(s, ret_err, ret_answer);
    remote = remote_get(s->aw, q->id, q->partition, q->exclusive ? q->owner_node : 0, topo_queue_is_on_disk(q));
    op = op_new(remote, BUS_QUEUE_CONTROL, 0, NULL);
    op->what = what;
    if (what & FORWARD_CLOSE_IF)
        op->hold_epoch = s->wait->hold_epoch;
    return ask_behind_publishes(s, remote, op);
}

int amqp_remote_get(struct amqp_channel *ch, const struct topo_queue *tq, bool no_ack, uint16_t *ret_source, int *ret_err, struct reader *ret_answer)
{
    struct amqp_session *s = ch->session;
    struct amqp_remote *q;
    struct amqp_attachment *a;

    *ret_source = amqp_source_new(ch, tq, NULL, 0);
    if (s->wait != NULL && s->wait->asked)
        return answer_of(s, ret_err, ret_answer);
    q = remote_get(s->aw, tq->id, tq->partition, tq->exclusive ? tq->owner_node : 0, topo_queue_is_on_disk(tq));
    a = ch->sources[*ret_source].attachment;
    if (a == NULL)
        a = attachment_new(q, ch, *ret_source, NULL);
    return ask_behind_publishes(s, q, op_new(q, BUS_QUEUE_GET, no_ack ? FORWARD_NO_ACK : 0, a));
}

void amqp_remote_forget(struct amqp_session *s)
{
    struct amqp_remote *q = remote_find(s->aw, s->wait->asked_queue);

    s->wait->asking = false;
    if (q == NULL)
        return;
    LIST_FOREACH (k, &q->ops) {
        struct remote_op *op = LIST_ENTRY(k, struct remote_op, node);

        if (op->asker == s)
            op->asker = NULL;
    }
    LIST_FOREACH_SAFE (k, &q->subscribing) {
        struct amqp_attachment *a = LIST_ENTRY(k, struct amqp_attachment, unattached);

        if (a->asker == s)
            (void)set_asker(a, NULL);
    }
}

/* ---- consumers ----------------------------------------------------------------------------------------- */

void amqp_remote_consume_begin(struct amqp_consumer *c, const struct topo_queue *tq)
{
    struct amqp_session *s = c->channel->session;
    struct amqp_remote *q = remote_get(s->aw, tq->id, tq->partition, tq->exclusive ? tq->owner_node : 0, topo_queue_is_on_disk(tq));
    struct amqp_attachment *a = attachment_new(q, c->channel, c->source, c);

    (void)set_asker(a, s);
    a->deadline_us = worker_now_us(s->aw->worker) + REMOTE_ASK_US;
    amqp_session_wait(s)->asking = true;
    s->wait->asked_queue = q->queue_id;
    amqp_session_park(s);
    remote_mark_dirty(q);
}

void amqp_remote_prefetch_changed(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;
    uint32_t prefetch = prefetch_of(c->channel, c);

    if (a->prefetch == prefetch)
        return;
    a->prefetch = prefetch;
    tell_change(a);
}

int amqp_remote_consumer_stop(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;
    struct amqp_session *s = c->channel->session;
    struct reader answer;
    int err;

    if (s->wait != NULL && s->wait->asked)
        return answer_of(s, &err, &answer);
    return ask(s, a->remote, op_new(a->remote, BUS_QUEUE_DETACH, 0, a));
}

void amqp_remote_consumer_revoke(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;

    if (!a->no_ack) {
        consumer_is_gone(a);
    } else if (!a->cancelling) {
        a->cancelling = true;
        op_new(a->remote, BUS_QUEUE_DETACH, 0, a)->cancels = true;
    }
}

/* What a consumer without acknowledgements is owed it gets before its end, however much waits to be sent. */
static void write_owed(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;
    struct amqp_session *s = c->channel->session;

    if (!a->no_ack || !a->announced || s->conn == NULL || s->state != AMQP_RUNNING || c->channel->state != AMQP_CHANNEL_OPEN)
        return;
    LIST_FOREACH (n, &a->held) {
        struct remote_delivery *d = LIST_ENTRY(n, struct remote_delivery, node);

        while (d->left > 0) {
            struct queue_delivery one;

            remote_delivery_next(d, &one);
            amqp_consumer_deliver(c, &one);
        }
    }
}

void amqp_remote_consumer_end(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;
    struct amqp_channel *ch = c->channel;
    uint16_t source = c->source;

    write_owed(c);
    a->consumer = NULL;
    c->remote = NULL;
    drop_held(a); /* the leader has them as held by the client: they are given back when the source ends */
    amqp_consumer_unlist(c);
    c->channel = NULL;
    ch->sources[source].consumer = NULL;
    amqp_consumer_release(c);
    mark_unattached(a); /* anew, as a holder, telling what really arrived */
    remote_mark_dirty(a->remote);
    amqp_source_release(ch, source);
}

void amqp_remote_source_end(struct amqp_channel *ch, uint16_t source)
{
    struct amqp_attachment *a = ch->sources[source].attachment;

    /* The leader takes what is not claimed for lost on the way, which counts towards no delivery limit. */
    if (ch->sources[source].outstanding != 0 && remote_spec(a->remote).counts_returns)
        (void)put_unsettled(&a->left, a);
    ch->sources[source].attachment = NULL;
    a->channel = NULL;
    a->consumer = NULL;
    op_new(a->remote, BUS_QUEUE_DETACH, FORWARD_REQUEUE, a)->last = true;
}

/* ---- deliveries ---------------------------------------------------------------------------------------- */

/* The channel's shared prefetch is used up by other queues: after a while what waits here is better off with other consumers. */
static void keep_or_lend(struct amqp_attachment *a, uint64_t now_us)
{
    if (a->full_us == 0 || a->lent || list_empty(&a->held))
        return;
    if (now_us - a->full_us < REMOTE_HOLD_US) {
        remote_needs_tick(a->remote->aw);
        return;
    }
    a->lent = true;
    tell_change(a);
}

static void room_again(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;

    a->full_us = 0;
    if (!a->lent)
        return;
    a->lent = false;
    tell_change(a);
}

/* Writes what the connection takes, `*share` at most. True: all of it. */
static bool write_delivery(struct amqp_consumer *c, struct remote_delivery *d, uint32_t *share)
{
    while (d->left > 0) {
        struct queue_delivery one;

        if (conn_output_full(c->channel->session->conn)) {
            c->full = true;
            return false;
        }
        if (*share == 0) {
            if (amqp_consumer_share(c) != 0) {
                amqp_consumer_ready(c); /* behind the others */
            } else {
                c->shared_out = true;
                if (c->remote->full_us == 0)
                    c->remote->full_us = worker_now_us(c->aw->worker);
                remote_needs_tick(c->aw);
            }
            return false;
        }
        *share -= !c->qc.no_ack;
        remote_delivery_next(d, &one);
        amqp_consumer_deliver(c, &one);
    }
    return true;
}

void amqp_remote_consumer_serve(struct amqp_consumer *c)
{
    struct amqp_attachment *a = c->remote;
    struct amqp_session *s = c->channel->session;
    uint32_t share;

    c->full = c->shared_out = false;
    if (s->conn == NULL || s->state != AMQP_RUNNING || c->channel->state != AMQP_CHANNEL_OPEN || !a->announced)
        return;
    share = amqp_consumer_share(c);
    if (share != 0)
        room_again(c);
    else if (a->lent) /* nothing is here to notice it by */
        c->shared_out = true;
    if (!list_empty(&a->held) && share != 0)
        amqp_consumer_served(c);
    while (!list_empty(&a->held)) {
        struct remote_delivery *d = LIST_ENTRY(a->held.next, struct remote_delivery, node);

        if (!write_delivery(c, d, &share))
            return;
        list_remove(&d->node);
        reply_status(d->aw, d->request, FORWARD_OK);
        remote_delivery_free(d);
    }
}

void amqp_remote_consume_announced(struct amqp_consumer *c)
{
    c->remote->announced = true;
    amqp_remote_consumer_serve(c);
}

void attach_take_delivery(struct worker *w, struct mail *m)
{
    struct remote_delivery *d = CONTAINER_OF(m, struct remote_delivery, mail);
    struct amqp_attachment *a = find(d->aw, d->consumer);

    (void)w;
    if (d->aw->left_cluster) {
        remote_delivery_free(d);
        return;
    }
    if (a == NULL || a->consumer == NULL || (a->generation != d->generation && !is_owed(a))) {
        /* Of a consumer that was cancelled meanwhile: its detachment is on the way and gives them back. */
        reply_status(d->aw, d->request, a != NULL ? FORWARD_OK : FORWARD_NOT_ATTACHED);
        remote_delivery_free(d);
        return;
    }
    list_push_back(&a->held, &d->node);
    if (a->held.next == &d->node)
        amqp_remote_consumer_serve(a->consumer);
}

void attach_take_gone(struct worker *w, struct mail *m)
{
    struct remote_delivery *d = CONTAINER_OF(m, struct remote_delivery, mail);
    struct amqp_attachment *a = find(d->aw, d->consumer);

    (void)w;
    if (d->aw->left_cluster) {
        remote_delivery_free(d);
        return;
    }
    reply_status(d->aw, d->request, a == NULL ? FORWARD_NOT_ATTACHED : FORWARD_OK);
    if (a != NULL && a->generation == d->generation) {
        if (d->why == FORWARD_DELETED) {
            consumer_is_gone(a);
        } else {
            mark_unattached(a);
            remote_mark_dirty(a->remote);
        }
    }
    remote_delivery_free(d);
}

/* Requests that are not answered go with the bus. */
void attach_stop(struct amqp_remote *q)
{
    bus_call_cancel(&q->op_call);
    LIST_FOREACH (n, &q->attachments) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);
        struct list *k;

        while ((k = list_pop_front(&a->held)) != NULL)
            remote_delivery_free(LIST_ENTRY(k, struct remote_delivery, node));
    }
}

void attach_fini(struct amqp_remote *q)
{
    struct list *n;

    while ((n = list_pop_front(&q->ops)) != NULL)
        op_free(LIST_ENTRY(n, struct remote_op, node));
    while ((n = list_pop_front(&q->waits)) != NULL)
        mem_free(LIST_ENTRY(n, struct remote_wait, node));
    while ((n = list_pop_front(&q->attachments)) != NULL) {
        struct amqp_attachment *a = LIST_ENTRY(n, struct amqp_attachment, node);
        struct list *k;

        while ((k = list_pop_front(&a->held)) != NULL)
            remote_delivery_free(LIST_ENTRY(k, struct remote_delivery, node));
        list_remove(&a->hash);
        buf_fini(&a->left);
        mem_free(a);
    }
}
