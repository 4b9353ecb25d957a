/* queue.delete. With if-unused or if-empty, the queue's leader checks and closes the queue in one step, and the
 * proposal is valid only in that leader's epoch (queue/deletion.h), with if-empty also only in one hold epoch. The
 * handler runs again after each wait. */
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/forward.h"
#include "protocols/amqp/inbound_backlog.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/streams/stream.h"
#include "queue/dead_letters.h"
#include "queue/deletion.h"

struct check {
    unsigned conditions;
    bool only_looks; /* does not close the queue */
    struct queue_usage usage;
    int32_t epoch; /* of the leader that has closed the queue; 0: the proposal needs no guard */
};

/* Its consumers on this connection are cancelled after the reply. */
static void notify_consumers(struct amqp_session *s, uint64_t queue_id)
{
    for (uint32_t i = 0; i < s->channel_count; i++) {
        LIST_FOREACH (n, &s->channels[i]->consumers) {
            struct amqp_consumer *c = LIST_ENTRY(n, struct amqp_consumer, node);

            if (c->qc.queue_id == queue_id)
                amqp_consumer_ready(c);
        }
    }
}

static int delete_ok(struct amqp_channel *ch, const struct amqp_queue_delete *m, uint64_t count)
{
    if (!m->nowait)
        amqp_put_queue_delete_ok(conn_out(ch->session->conn), ch->number,
                                 &(struct amqp_queue_delete_ok){(uint32_t)MIN_OF(count, UINT32_MAX)});
    return 0;
}

/* Then its leader is asked even with nowait, because the request follows the rejections in transit. */
static bool has_dead_letters(struct amqp_session *s, const struct topo_queue *tq)
{
    struct buf space = {0};
    struct topo_queue effective = amqp_queue_effective(amqp_session_view(s), tq, &space);
    struct queue_spec spec;

    amqp_queue_spec(&effective, &spec);
    buf_fini(&space);
    return spec.dead_letters;
}

/* The checks return 0, AMQP_AGAIN or an error. */
static int check_remote(struct amqp_session *s, const struct topo_queue *tq, struct check *c)
{
    bool closes = c->conditions != 0 && !c->only_looks && amqp_session_view(s)->level >= CLOSED_QUEUES_LEVEL;
    unsigned what = (c->conditions & QUEUE_IF_EMPTY) != 0 ? FORWARD_CONTENT : FORWARD_COUNTS;
    struct reader r;
    int err;

    if (closes)
        what = FORWARD_CLOSE_IF | c->conditions;
    if (amqp_remote_control(s, tq, (uint8_t)what, &err, &r) == AMQP_AGAIN)
        return AMQP_AGAIN;
    c->usage.messages = reader_be64(&r);
    c->usage.consumers = reader_be32(&r);
    if (reader_left(&r) != 0)
        c->epoch = (int32_t)reader_be32(&r);
    return err == 0 && !forward_is_whole(&r) ? ERR_MALFORMED : err;
}

static int check_local(struct amqp_session *s, const struct topo_queue *tq, struct check *c)
{
    struct partition_guard g;
    struct queue *q;
    int err = amqp_session_enter_queue(s, tq, &g);

    if (err != 0)
        return err == ERR_PARKED ? AMQP_AGAIN : err;
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL && (c->conditions == 0 || c->only_looks)) {
        c->usage = (struct queue_usage){queue_ready(q), queue_consumers(q)};
    } else if (q != NULL) {
        if (queue_close_if(q, c->conditions, s->wait->hold_epoch, worker_wall_ms(s->aw->worker), &c->usage) ==
            ERR_AGAIN) {
            (void)amqp_session_await_queue(s, &g);
            return AMQP_AGAIN;
        }
        amqp_session_wait(s)->closed_opening = queue_opened(q);
        if (s->front->o.bus != NULL && !tq->exclusive)
            c->epoch = partition_epoch(g.p);
    }
    (void)partition_leave(&g);
    return err;
}

static int check(struct amqp_session *s, const struct topo_queue *tq, bool nowait, struct check *c)
{
    if (!amqp_session_wait(s)->asked && !amqp_queue_is_remote(s->aw, tq)) {
        int err = check_local(s, tq, c);

        if (err >= 0 || !amqp_is_role_error(s->aw, err))
            return err < 0 && c->conditions == 0 ? 0
                                                 : err; /* a failed queue can be deleted unconditionally */
    }
    return c->conditions != 0 || !nowait || has_dead_letters(s, tq) ? check_remote(s, tq, c) : 0;
}

/* Outboxes are held only for a queue that looks empty, so that they go on while a deletion keeps failing. */
static int check_with_inbound(struct amqp_session *s, const struct topo_queue *tq, struct check *c)
{
    int err;

    if (!amqp_inbound_is_for(s->wait->inbound, tq->id)) {
        c->only_looks = true;
        err = check(s, tq, false, c);
        if (err != 0 || !queue_usage_allows(&c->usage, c->conditions))
            return err;
        c->only_looks = false;
    }
    err = amqp_inbound_await(s, tq->id);
    if (err != 0)
        return err;
    s->wait->hold_epoch = amqp_inbound_hold_epoch(s->wait->inbound);
    err = check(s, tq, false, c);
    amqp_inbound_set_closing(s->wait->inbound, err != 0 || queue_usage_allows(&c->usage, c->conditions));
    return err;
}

static int propose(struct amqp_session *s, const struct topo_queue *tq, const struct check *c)
{
    struct amqp_wait *w = amqp_session_wait(s);

    w->count = c->usage.messages;
    w->queue_id = tq->id;
    buf_clear(&w->proposal.command);
    if (w->hold_epoch != 0)
        topo_cmd_guard_holds(&w->proposal.command, tq->partition, c->epoch, w->hold_epoch);
    else if (c->epoch != 0)
        topo_cmd_guard_epoch(&w->proposal.command, tq->partition, c->epoch);
    topo_cmd_queue_delete(&w->proposal.command, tq->id);
    return amqp_propose(s);
}

/* For a proposal that will never be applied. Returns ERR_PARKED or 0. */
static int reopen(struct amqp_session *s, const struct amqp_wait *w)
{
    const struct topo_queue *tq = topo_queue_by_id(amqp_session_view(s), w->queue_id);
    struct partition_guard g;
    struct queue *q;
    int err;

    if (tq == NULL || w->closed_opening == 0)
        return 0;
    err = amqp_session_enter_upkeep(s, tq->partition, &g);
    if (err != 0)
        return err == ERR_PARKED ? err : 0;
    q = queue_find(partition_queues(g.p), tq->id);
    if (q != NULL && queue_opened(q) == w->closed_opening) {
        queue_deletion_failed(q, w->hold_epoch);
        amqp_inbound_set_closing(w->inbound, queue_has_ended(q));
    }
    (void)partition_leave(&g);
    return 0;
}

static int start(struct amqp_channel *ch, const struct amqp_queue_delete *m)
{
    struct amqp_session *s = ch->session;
    struct check c = {.conditions =
                          (m->if_unused ? QUEUE_IF_UNUSED : 0u) | (m->if_empty ? QUEUE_IF_EMPTY : 0u)};
    char text[AMQP_RS_MAX], clean[256];
    struct slice name = amqp_clean_name(s, AMQP_QUEUE, m->queue, clean);
    const struct topo_queue *tq;
    int err;

    if (!amqp_queue_name(ch, &name) || !amqp_permitted(ch, AMQP_CONFIGURE, AMQP_QUEUE, name))
        return 0;
    tq = topo_queue_find(amqp_session_view(s), s->vhost, name);
    if (tq == NULL)
        return amqp_view_is_current(s) ? delete_ok(ch, m, 0) : 0; /* idempotent since RabbitMQ 3.2 */
    if (!amqp_queue_is_mine(ch, tq)) {
        (void)amqp_queue_locked(ch, name);
        return 0;
    }
    amqp_rs(text, AMQP_QUEUE, name, s->vhost);
    if (tq->stream && c.conditions != 0) /* RabbitMQ ignores the conditions */
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                         "%s is a stream, which cannot be deleted with if-unused or if-empty", text);
    if (tq->stream)
        return amqp_stream_delete(ch, tq);
    if (amqp_session_wait(s)->asked && s->wait->asked_queue != tq->id) /* it was declared again meanwhile */
        s->wait->asked = false;
    s->wait->closed_opening = 0;
    s->wait->hold_epoch = 0;
    err = m->if_empty ? check_with_inbound(s, tq, &c) : check(s, tq, m->nowait, &c);
    if (err == ERR_EXISTS)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%s not empty", text);
    if (err != 0)
        return err == AMQP_AGAIN ? err : amqp_queue_unavailable(ch, name, err);
    if (m->if_unused && c.usage.consumers != 0)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%s in use", text);
    if (m->if_empty && c.usage.messages != 0)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%s not empty", text);
    return propose(s, tq, &c);
}

int amqp_on_queue_delete(struct amqp_channel *ch, const struct amqp_queue_delete *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w = s->wait;
    bool deleted;

    if (w == NULL || !w->answered)
        return start(ch, m);
    deleted = w->proposal.err == 0 || w->proposal.err == ERR_NOT_FOUND;
    if (!deleted && w->proposal.err != ERR_TIMEOUT && reopen(s, w) == ERR_PARKED)
        return AMQP_AGAIN;
    w->answered = w->proposed = false;
    if (w->proposal.err ==
        ERR_MISMATCH) { /* an epoch has ended, so the nodes and the leader are asked again */
        amqp_inbound_set_closing(w->inbound, false);
        amqp_inbound_free(w->inbound);
        w->inbound = NULL;
        return start(ch, m);
    }
    if (!deleted)
        return amqp_proposal_failed(ch, w->proposal.err);
    amqp_exclusive_drop(s->front, w->queue_id);
    notify_consumers(s, w->queue_id);
    w->queue_id = 0;
    return delete_ok(ch, m, w->count);
}
