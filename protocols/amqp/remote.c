/* Queues led elsewhere: their numbered publishes, and what wakes all of it. */
#include "protocols/amqp/remote_private.h"

#include "base/memory_budget.h"
#include "base/diag.h"
#include "cluster/topology/cluster_link.h"
#include "io/periodic.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/deleted_target.h"

bool remote_is_attached(struct amqp_worker *aw, uint64_t queue_id, uint32_t node, int32_t epoch)
{
    struct amqp_remote *q = remote_find(aw, queue_id);

    return q == NULL || attach_is_done(q, node, epoch);
}

/* ---- life ---------------------------------------------------------------------------------------------- */

static void publish_done(struct bus_call *call, int err, struct slice payload);

/* Its numbers must not be used again, so it stays while the leader may remember them... as long as this node epoch lives, unless it never published. */
static bool may_go(const struct amqp_remote *q, uint64_t now_us)
{
    return !list_linked(&q->active) && !list_linked(&q->dirty) && now_us - q->used_us > REMOTE_IDLE_US && ((q->number == 0 && q->incarnation == 0) || !remote_exists(q));
}

static bool is_idle(const struct amqp_remote *q)
{
    return list_empty(&q->batches) && list_empty(&q->ops) && list_empty(&q->attachments) && list_empty(&q->waits) && !q->publishing && !q->op_running;
}

static void remote_free(struct amqp_remote *q)
{
    struct amqp_remotes *all = q->aw->remotes;

    list_remove(&q->node);
    list_remove(&q->dirty);
    list_remove(&q->retrying);
    list_remove(&q->active);
    if (--all->count == 0)
        io_timer_stop(q->aw->worker, &all->timer);
    mem_free(q);
}

/* ---- publishing ---------------------------------------------------------------------------------------- */

/* A follower reads a batch with references in one piece, so a large body does not join one. */
static bool has_room_for(const struct remote_batch *b, const struct amqp_publish *p)
{
    return b->messages.len + b->body_weight < REMOTE_BATCH_BYTES && b->count < REMOTE_BATCH_COUNT &&
           (b->bodies.count == 0 || p->shared != NULL || p->body.len < REMOTE_BATCH_BYTES);
}

static struct remote_batch *open_batch(struct amqp_remote *q, const struct amqp_publish *p, bool keeps_head)
{
    struct remote_batch *b = list_empty(&q->batches) ? NULL : LIST_ENTRY(q->batches.prev, struct remote_batch, node);

    if (b != NULL && !b->closed && b->keeps_head == keeps_head && has_room_for(b, p))
        return b;
    if (b != NULL)
        b->closed = true;
    b = mem_zalloc(sizeof(*b));
    b->seq = ++q->batched;
    b->keeps_head = keeps_head;
    list_init(&b->parts);
    list_push_back(&q->batches, &b->node);
    return b;
}

static void add_part(struct remote_batch *b, struct amqp_session *s, const struct amqp_publish *p, struct amqp_round *round)
{
    struct remote_part *part = list_empty(&b->parts) ? NULL : LIST_ENTRY(b->parts.prev, struct remote_part, node);

    if (part == NULL || part->round != round || part->conn_id != s->conn_id || part->serial != p->channel->serial || part->first + part->count != b->count) {
        part = mem_zalloc(sizeof(*part));
        part->round = round;
        part->conn_id = s->conn_id;
        part->serial = p->channel->serial;
        part->channel = p->channel->number;
        part->first = b->count;
        list_push_back(&b->parts, &part->node);
        if (round != NULL) {
            round->remote_left++;
            round->forget = amqp_remote_round_forget;
            list_push_back(&round->remote_parts, &part->round_node);
        }
    }
    part->count++;
}

void remote_batch_note(struct remote_batch *b, struct amqp_session *s, const struct amqp_publish *p, struct amqp_round *round)
{
    if (b->count == b->confirm_cap) {
        b->confirm_cap = b->confirm_cap == 0 ? 8 : b->confirm_cap * 2;
        b->confirms = mem_realloc(b->confirms, b->confirm_cap * sizeof(b->confirms[0]));
    }
    b->confirms[b->count] = p->confirm;
    add_part(b, s, p, round);
    b->count++;
}

void amqp_remote_publish(struct amqp_session *s, const struct amqp_publish *p, const struct amqp_target *t, struct amqp_round *round)
{
    struct amqp_remote *q = remote_get(s->aw, t->queue_id, t->partition, t->home, t->durable);
    struct remote_batch *b;
    size_t before, added;

    if (GM_UNLIKELY(q->shortage != 0) && amqp_is_internal(s))
        return;
    if (GM_UNLIKELY(q->unreachable) && remote_is_unreachable(q)) {
        remote_reject_publish(q, s, round);
        return;
    }
    b = open_batch(q, p, (s->capabilities & AMQP_CAP_KEEP_HEAD) != 0);
    before = b->messages.len;
    remote_batch_note(b, s, p, round);
    forward_put_message(&b->messages, &(struct forward_message){p->exchange, p->routing_key, p->properties, p->body, p->persistent, p->priority, p->expiration_ms, t->filter, p->blind_keys, amqp_publish_body_ref(p)});
    added = b->messages.len - before;
    if (GM_UNLIKELY(p->shared != NULL)) {
        (void)body_set_add(&b->bodies, s->front->o.store, shared_body_ref(p->shared));
        b->body_weight += body_ref_weight(shared_body_ref(p->shared));
        added += amqp_publish_share(p);
    }
    buf_put_u8(&b->routing, (uint8_t)((p->mandatory ? REMOTE_MANDATORY : 0) | (p->has_one_target ? REMOTE_ONE_TARGET : 0)));
    b->after = q->frees_keys;
    b->commit |= round != NULL && p->persistent && t->durable;
    b->bytes += added;
    s->aw->remotes->bytes += added;
    remote_mark_dirty(q);
}

static void send_batch(struct amqp_remote *q)
{
    struct amqp_worker *aw = q->aw;
    struct buf *text = &aw->scratch;
    struct remote_batch *b;
    struct topology_store *topology = aw->front->o.topology;
    uint32_t node;
    int32_t epoch;

    if (q->publishing || aw->left_cluster || list_empty(&q->batches) || worker_now_us(aw->worker) < q->retry_us)
        return;
    node = remote_target(q, &epoch);
    if (node == 0 || topology_node_id(topology) == 0)
        return;
    b = LIST_ENTRY(q->batches.next, struct remote_batch, node);
    if (worker_now_us(aw->worker) < b->resend_us)
        return;
    b->closed = true;
    if (!list_empty(&q->ops) && LIST_ENTRY(q->ops.next, struct remote_op, node)->seq <= b->after)
        return;
    buf_clear(text);
    remote_put_head(q, text, epoch, (uint8_t)((b->commit ? FORWARD_COMMIT : 0) | (b->keeps_head ? FORWARD_KEEP_HEAD : 0)));
    buf_put_be64(text, AMQP_PRODUCER_GENERATION(topology_view(topology)) |
                           (uint64_t)AMQP_PRODUCER_ID(topology_node_id(topology), worker_index(aw->worker), topology_node_epoch(topology)));
    buf_put_be16(text, (uint16_t)q->incarnation);
    buf_put_be32(text, (uint32_t)q->number);
    buf_put_uvarint(text, b->count);
    buf_put_slice(text, buf_slice(&b->messages));
    q->publishing = true;
    q->publish_node = node;
    q->publish_epoch = epoch;
    q->publish_call.worker = aw->worker;
    q->publish_call.done = publish_done;
    bus_shard_call(aw->front->o.bus, bus_shard_of(aw->front->o.bus, q->partition), node, BUS_QUEUE_PUBLISH, buf_slice(text), REMOTE_CALL_MS, &q->publish_call);
}

static void note_nack(struct amqp_round *r, const struct remote_part *part, uint64_t confirm, int err)
{
    if (confirm != 0)
        amqp_round_nack(r, part->serial, confirm);
    else if (r->err == 0)
        r->err = err; /* a transaction's */
}

/* NULL if it is no longer open. */
static struct amqp_channel *channel_of(struct amqp_worker *aw, const struct remote_part *part)
{
    struct conn *conn = worker_find_conn(aw->worker, part->conn_id);
    struct amqp_session *s = conn == NULL ? NULL : conn->session;
    struct amqp_channel *ch;

    if (s == NULL || s->state != AMQP_RUNNING)
        return NULL;
    ch = amqp_channel_find(s, part->channel);
    return ch == NULL || ch->serial != part->serial || ch->state != AMQP_CHANNEL_OPEN ? NULL : ch;
}

/* Nobody waits for it, but the client is not to believe that its messages are kept. */
static void fail_channel(struct amqp_worker *aw, const struct remote_part *part, int err)
{
    struct amqp_channel *ch = channel_of(aw, part);

    if (ch == NULL)
        return;
    ch->session->method = AMQP_ID_basic_publish;
    amqp_fail(ch, AMQP_PRECONDITION_FAILED, "the queue refused the message: %s", err_text(err));
}

/* `refused`: indices in ascending order, taken as they are needed; err: all of them. */
static void finish_part(struct amqp_worker *aw, struct remote_batch *b, struct remote_part *part, int err, struct reader *refused, uint64_t *next_refused, uint64_t *left)
{
    for (uint32_t i = part->first; i < part->first + part->count; i++) {
        bool is_refused = err != 0;

        if (*next_refused == i) {
            is_refused = true;
            *next_refused = *left > 0 ? (--*left, reader_uvarint(refused)) : UINT64_MAX;
        }
        if (is_refused && part->round != NULL)
            note_nack(part->round, part, b->confirms[i], err != 0 ? err : ERR_LIMIT);
    }
    if (part->round == NULL && err != 0 && err != ERR_LIMIT)
        fail_channel(aw, part, err);
    if (part->round != NULL) {
        struct amqp_round *r = part->round;

        part->round = NULL;
        list_remove(&part->round_node);
        remote_round_step(r);
    }
}

void remote_batch_answer(struct amqp_worker *aw, struct remote_batch *b, int err, struct reader *refused)
{
    uint64_t left = refused == NULL ? 0 : reader_uvarint(refused), next = left > 0 ? (left--, reader_uvarint(refused)) : UINT64_MAX;
    struct list *n;

    while ((n = list_pop_front(&b->parts)) != NULL) {
        struct remote_part *part = LIST_ENTRY(n, struct remote_part, node);

        finish_part(aw, b, part, err, refused, &next, &left);
        mem_free(part);
    }
    mem_free(b->confirms);
}

/* Their publishers are blocked until all of them are taken, so they no longer count as a reason to hold up others. */
void remote_batches_stall(struct amqp_worker *aw, struct list *batches, size_t size)
{
    enum { RESENT_BYTES_PER_US = 32 };
    struct remote_batch *first = LIST_ENTRY(batches->next, struct remote_batch, node);
    uint64_t delay_us = backoff_next_us(&first->refusals, REMOTE_RETRY_US, REMOTE_RETRY_US << REMOTE_DOUBLINGS_MAX);

    first->resend_us = worker_now_us(aw->worker) + MAX_OF(delay_us, size / RESENT_BYTES_PER_US);
    LIST_FOREACH (n, batches) {
        struct remote_batch *b = LIST_ENTRY(n, struct remote_batch, node);

        aw->remotes->bytes -= b->bytes;
        b->bytes = 0;
    }
}

static void set_shortage(struct amqp_remote *q, int err)
{
    q->aw->stalled_queues += (uint32_t)((err != 0) - (q->shortage != 0));
    q->shortage = err;
}

int amqp_remote_shortage(struct amqp_worker *aw, uint64_t queue_id)
{
    const struct amqp_remote *q = aw->stalled_queues == 0 ? NULL : remote_find(aw, queue_id);

    return q == NULL ? 0 : q->shortage;
}

static void finish_batch(struct amqp_remote *q, int err, struct reader *refused)
{
    struct remote_batch *b = LIST_ENTRY(q->batches.next, struct remote_batch, node);

    list_remove(&b->node);
    q->aw->remotes->bytes -= b->bytes;
    if (list_empty(&q->batches))
        set_shortage(q, 0);
    remote_batch_answer(q->aw, b, err, refused);
    buf_fini(&b->messages);
    buf_fini(&b->routing);
    body_set_fini(&b->bodies);
    mem_free(b);
}

static void finish_batch_of_deleted_queue(struct amqp_remote *q)
{
    const struct remote_batch *b = LIST_ENTRY(q->batches.next, struct remote_batch, node);
    struct reader messages = reader_of(buf_slice(&b->messages));

    LIST_FOREACH (n, &b->parts) { /* they cover the messages in order */
        const struct remote_part *part = LIST_ENTRY(n, struct remote_part, node);
        struct amqp_channel *ch = channel_of(q->aw, part);

        for (uint32_t i = part->first; i < part->first + part->count; i++) {
            struct forward_message m;
            struct amqp_publish p;

            forward_get_message(&messages, &m);
            p = (struct amqp_publish){.channel = ch, .exchange = m.exchange, .routing_key = m.routing_key,
                                      .properties = m.properties, .blind_keys = m.blind_keys, .body = m.body,
                                      .mandatory = (b->routing.data[i] & REMOTE_MANDATORY) != 0,
                                      .has_one_target = (b->routing.data[i] & REMOTE_ONE_TARGET) != 0};
            CHECK(m.shared.size == 0 || !p.has_one_target); /* only such a message is returned, with its body */
            if (ch != NULL && !amqp_publish_missed(&p) && part->round != NULL)
                note_nack(part->round, part, b->confirms[i], ERR_NOT_FOUND);
        }
    }
    finish_batch(q, 0, NULL);
}

static size_t kept_max(const struct amqp_worker *aw)
{
    uint64_t share = budget_limit() / 16 / workers_client_count(aw->front->o.workers);

    return budget_limit() == 0 ? REMOTE_KEPT_MAX : MIN_OF(MAX_OF(share, 4ull * REMOTE_BATCH_BYTES), (uint64_t)REMOTE_KEPT_MAX);
}

void remote_let_clients_go_on(struct amqp_worker *aw)
{
    struct list *n;

    if (aw->remotes->bytes > kept_max(aw) / 2)
        return;
    while (!amqp_remote_is_full(aw) && (n = list_pop_front(&aw->remotes->full)) != NULL)
        amqp_session_continue(LIST_ENTRY(n, struct amqp_session, remote_full));
}

/* The leader has no memory of our numbers (it was lost with a queue in memory, or with writes that nobody waited for): begin again under a new incarnation. */
static void begin_again(struct amqp_remote *q)
{
    q->incarnation = q->incarnation == INT16_MAX ? 0 : q->incarnation + 1; /* queue_forward_look goes round with it */
    q->number = 0;
}

static void take_answer(struct amqp_remote *q, struct reader *r)
{
    switch (reader_u8(r)) {
    case FORWARD_OK:
        q->number = q->number == INT32_MAX ? 0 : q->number + 1;
        finish_batch(q, 0, r);
        break;
    case FORWARD_NO_QUEUE:
        if (remote_exists(q)) { /* the leader's view is behind ours */
            remote_retry_later(q, ERR_NOT_FOUND);
            return;
        }
        while (!list_empty(&q->batches))
            finish_batch_of_deleted_queue(q);
        break;
    case FORWARD_EXPECTED:
    case FORWARD_FENCED:
        begin_again(q);
        break;
    case FORWARD_REFUSED: {
        const struct remote_batch *b = LIST_ENTRY(q->batches.next, struct remote_batch, node);
        bool unsure = b->unsure;
        int err = forward_get_refused(r);

        if (amqp_is_shortage(err)) {
            set_shortage(q, err);
            remote_batches_stall(q->aw, &q->batches, b->messages.len);
            break;
        }
        finish_batch(q, err, NULL);
        /* This leader has not taken it; one that was asked before may have, and come to lead again. What got its number then would be taken for its repeat, and confirmed without being there. */
        if (unsure)
            begin_again(q);
        break;
    }
    default:
        r->bad = 1;
    }
    if (r->bad) {
        DIAG_EVERY(DIAG_ERROR, "amqp: invalid response from a queue's leader", "queue=%llu", (unsigned long long)q->queue_id);
        remote_retry_later(q, ERR_MALFORMED);
    }
}

static void publish_done(struct bus_call *call, int err, struct slice payload)
{
    struct amqp_remote *q = CONTAINER_OF(call, struct amqp_remote, publish_call);
    struct reader r = reader_of(payload);

    q->publishing = false;
    if (err == ERR_TOO_LARGE) {
        finish_batch(q, err, NULL);
    } else if (err == ERR_AGAIN) { /* it may wait for this worker's claims, which must not wait with it */
        struct remote_batch *b = LIST_ENTRY(q->batches.next, struct remote_batch, node);

        b->unsure = true;
        b->resend_us = worker_now_us(q->aw->worker) + REMOTE_RETRY_US;
    } else if (err != 0) {
        LIST_ENTRY(q->batches.next, struct remote_batch, node)->unsure |= err != ERR_NOT_FOUND && err != ERR_LIMIT; /* else it was not sent */
        remote_retry_later(q, err);
    } else {
        take_answer(q, &r);
    }
    remote_let_clients_go_on(q->aw);
    remote_mark_dirty(q);
}

bool amqp_remote_is_full(const struct amqp_worker *aw)
{
    return aw->remotes != NULL && aw->remotes->bytes > REMOTE_BATCH_BYTES && aw->remotes->bytes > kept_max(aw);
}

void amqp_remote_await_room(struct amqp_session *s)
{
    list_remove(&s->remote_full);
    list_push_back(&s->aw->remotes->full, &s->remote_full);
    amqp_session_park(s);
}

/* ---- what wakes it ------------------------------------------------------------------------------------- */

/* The leader that was asked leads no more: whether it answers or is silent, the next one is asked, with the same number (rule 16). Waiting for the old one's connection to be given up would cost seconds. */
static void turn_to_new_leader(struct amqp_remote *q)
{
    int32_t epoch;
    uint32_t node = remote_target(q, &epoch);

    if (!q->publishing || node == 0 || (node == q->publish_node && epoch == q->publish_epoch))
        return;
    bus_call_cancel(&q->publish_call);
    LIST_ENTRY(q->batches.next, struct remote_batch, node)->unsure = true;
    q->publishing = false;
    q->retry_us = 0;
}

/* The batches stay queued. Their backlog no longer grows, and must not pause other clients. */
static void nack_kept_batches(struct amqp_remote *q)
{
    LIST_FOREACH (n, &q->batches) {
        struct remote_batch *b = LIST_ENTRY(n, struct remote_batch, node);

        remote_batch_answer(q->aw, b, ERR_TIMEOUT, NULL);
        b->confirms = NULL;
        b->closed = true;
        q->aw->remotes->bytes -= b->bytes;
        b->bytes = 0;
    }
}

/* Their clients have moved to the other cluster, so none of this may be sent after a switch back. */
static void abandon_on_standby(struct amqp_remote *q)
{
    if (!topo_is_standby(topology_view(q->aw->front->o.topology)))
        return;
    if (!q->publishing && !list_empty(&q->batches))
        begin_again(q);
    while (!q->publishing && !list_empty(&q->batches))
        finish_batch(q, ERR_STANDBY, NULL);
    attach_queue_is_gone(q);
}

static bool has_work(const struct amqp_remote *q)
{
    return !list_empty(&q->batches) || !list_empty(&q->ops) || !list_empty(&q->reattaching) || !list_empty(&q->subscribing) || q->op_running ||
           q->at_node == 0 || q->unreachable || q->unsynced_us != 0;
}

static void tick_one(struct amqp_remote *q, uint64_t now_us)
{
    turn_to_new_leader(q);
    abandon_on_standby(q);
    if ((!list_empty(&q->batches) || !list_empty(&q->ops) || !list_empty(&q->attachments)) && !remote_exists(q)) {
        while (!q->publishing && !list_empty(&q->batches))
            finish_batch_of_deleted_queue(q);
        attach_queue_is_gone(q);
    }
    remote_fail_if_unreachable(q);
    if (q->unreachable)
        nack_kept_batches(q);
    attach_tick(q, now_us);
    send_batch(q);
    attach_run(q);
    list_remove(&q->active);
    q->only_attached = !has_work(q);
    if (!is_idle(q))
        list_push_back(q->only_attached ? &q->aw->remotes->attached : &q->aw->remotes->active, &q->active);
}

/* A worker may have consumers on 100,000 queues. They all need attention only if leaders may have changed. */
static void tick_due(struct amqp_remotes *all, uint64_t now_us)
{
    const struct amqp_front *f = all->aw->front;
    uintptr_t partitions = (uintptr_t)topology_view(f->o.topology)->partitions;
    struct list due, *n;

    list_init(&due);
    list_splice(&due, &all->active);
    if (partitions != all->partitions_seen || !partitions_lease_ok(f->o.partitions))
        list_splice(&due, &all->attached);
    all->partitions_seen = partitions;
    for (unsigned i = 0; i < REMOTE_TURN_MAX && (n = list_pop_front(&all->attached)) != NULL; i++)
        list_push_back(&due, n);
    LIST_FOREACH (k, &due)
        LIST_ENTRY(k, struct amqp_remote, active)->only_attached = false;
    while (!list_empty(&due))
        tick_one(LIST_ENTRY(due.next, struct amqp_remote, active), now_us);
}

static void tick(struct worker *w, struct io_timer *t)
{
    struct amqp_remotes *all = CONTAINER_OF(t, struct amqp_remotes, timer);

    /* Consumers that only wait for messages need the tick after a leader change or the end of the lease, and both are notified. */
    io_periodic_set_idle(w, t, list_empty(&all->active) && all->bytes == 0 && all->count <= REMOTE_TURN_MAX && partitions_lease_ok(all->aw->front->o.partitions));
    tick_due(all, worker_now_us(w));
    if (!list_empty(&all->active))
        remote_needs_tick(all->aw);
    /* A few buckets a turn: thousands that are only remembered cost next to nothing. */
    for (unsigned i = 0; i < REMOTE_TICK_BUCKETS; i++) {
        struct list *bucket = &all->buckets[all->looked_at++ % REMOTE_BUCKETS];

        LIST_FOREACH_SAFE (n, bucket) {
            struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, node);

            if (may_go(q, worker_now_us(w)))
                remote_free(q);
        }
    }
    remote_let_clients_go_on(all->aw);
}

void amqp_remote_turn(struct amqp_worker *aw)
{
    struct list now, *n;

    if (aw->remotes->count != 0 && !io_timer_active(&aw->remotes->timer)) {
        io_timer_init(&aw->remotes->timer, tick);
        io_periodic_start(aw->worker, &aw->remotes->timer, REMOTE_TICK_MS);
    }
    list_init(&now);
    list_splice(&now, &aw->remotes->dirty);
    for (unsigned i = 0; i < REMOTE_TURN_MAX && (n = list_pop_front(&now)) != NULL; i++) {
        struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, dirty);

        send_batch(q);
        attach_run(q);
    }
    if (!list_empty(&now)) {
        list_splice(&aw->remotes->dirty, &now);
        worker_hook_once(aw->worker, &aw->hook);
    }
}

void amqp_remote_stop(struct amqp_worker *aw)
{
    aw->left_cluster = true;
    if (aw->remotes != NULL && io_timer_active(&aw->remotes->retry_timer))
        io_timer_stop(aw->worker, &aw->remotes->retry_timer);
    for (unsigned i = 0; aw->remotes != NULL && i < REMOTE_BUCKETS; i++) {
        LIST_FOREACH (n, &aw->remotes->buckets[i]) {
            struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, node);

            bus_call_cancel(&q->publish_call);
            attach_stop(q);
        }
    }
}

void amqp_remote_fini(struct amqp_worker *aw)
{
    struct amqp_remotes *all = aw->remotes;

    if (all == NULL)
        return;
    for (unsigned i = 0; i < REMOTE_BUCKETS; i++) {
        struct list *n;

        while ((n = list_pop_front(&all->buckets[i])) != NULL) {
            struct amqp_remote *q = LIST_ENTRY(n, struct amqp_remote, node);

            while (!list_empty(&q->batches))
                finish_batch(q, 0, NULL); /* no session is left to hear it */
            attach_fini(q);
            mem_free(q);
        }
    }
    mem_free(all);
    aw->remotes = NULL;
}
