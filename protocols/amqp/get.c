/* basic.get. May wait for the disk (cold messages, P16) or for a reservation (rule 8); the frame is then
 * handled again. */
#include "base/mem.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/forward.h"
#include "protocols/amqp/deadletter/death_headers.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/streams/stream.h"
#include "protocols/amqp/exchanges/trace.h"

#define SCRATCH_KEPT (1u << 20) /* of a large message nothing stays with the worker */

struct getting {
    struct amqp_channel *channel;
    const struct topo_queue *queue;
    uint64_t opened; /* of the engine's queue */
    size_t count_at; /* of message-count, in the worker's scratch */
    bool no_ack;
    struct slice body; /* of a long message: behind the scratch */
    struct queue_copy *copy; /* in which it lies, counted; NULL: it is no such */
};

static void count_get(struct amqp_channel *ch, bool no_ack, const struct queue_delivery *d)
{
    amqp_count_event(ch, no_ack ? AMQP_EVENT_GET_NO_ACK : AMQP_EVENT_GET, 1);
    amqp_count_event(ch, AMQP_EVENT_REDELIVER, d->redelivered);
}

static bool deliver_get(void *arg, const struct queue_delivery *d)
{
    struct getting *get = arg;
    struct amqp_channel *ch = get->channel;
    struct amqp_session *s = ch->session;
    struct queue_handle h = d->handle;
    struct amqp_basic_get_ok m = {
        .redelivered = d->redelivered, .exchange = d->exchange, .routing_key = d->routing_key};
    struct buf *out = &s->aw->scratch;

    if (GM_UNLIKELY(d->returns != 0))
        return amqp_deliver_with_counts(d, deliver_get, arg);
    if (get->no_ack) {
        m.delivery_tag = amqp_unacked_skip(&ch->unacked);
    } else {
        h.consumer = amqp_source_new(ch, get->queue, NULL, get->opened);
        ch->sources[h.consumer].outstanding++;
        m.delivery_tag = amqp_unacked_push(&ch->unacked, &h);
    }
    /* The count of what is left is known only after the taking; it stands before the frame's end octet. */
    buf_clear(out);
    amqp_put_basic_get_ok(out, ch->number, &m);
    get->count_at = out->len - 5;
    if (GM_UNLIKELY(d->copy != NULL)) {
        amqp_put_content_header(out, ch->number, d->body.len, amqp_session_fit(s, d->properties));
        get->body = d->body;
        get->copy = d->copy;
        queue_copy_ref(d->copy);
    } else {
        amqp_put_content(out, ch->number, s->frame_max, amqp_session_fit(s, d->properties), d->body);
    }
    count_get(ch, get->no_ack, d);
    if (amqp_may_trace(s))
        amqp_trace_delivery(ch, get->queue->id, d);
    return true;
}

static void reserved(struct log_commit *commit, int err)
{
    struct amqp_wait *w = CONTAINER_OF(commit, struct amqp_wait, commit);
    struct amqp_session *s = w->session;

    w->committing = false;
    if (err < 0 && err != ERR_NOT_LEADER && s->conn != NULL) /* nothing was taken yet: who leads now is asked */
        conn_abort(s->conn, err);
    else
        amqp_session_continue(s);
}

static int locked(struct amqp_channel *ch, struct slice name)
{
    char text[AMQP_RS_MAX];

    return amqp_fail(ch, AMQP_RESOURCE_LOCKED,
                     "cannot obtain access to locked %s. basic.get operations are not supported by "
                     "quorum queues with single active consumer",
                     amqp_rs(text, AMQP_QUEUE, name, ch->session->vhost));
}

static int get_empty(struct amqp_channel *ch)
{
    amqp_count_event(ch, AMQP_EVENT_GET_EMPTY, 1);
    amqp_put_basic_get_empty(conn_out(ch->session->conn), ch->number, &(struct amqp_basic_get_empty){});
    return 0;
}

/* Of a queue that another node leads. */
static int get_remote(struct amqp_channel *ch, const struct amqp_basic_get *m, const struct topo_queue *tq, struct slice name)
{
    struct amqp_session *s = ch->session;
    struct amqp_basic_get_ok ok;
    struct queue_delivery d;
    struct queue_handle h;
    struct reader r;
    uint16_t source;
    int err;

    if (amqp_remote_get(ch, tq, m->no_ack, &source, &err, &r) == AMQP_AGAIN)
        return AMQP_AGAIN;
    if (err == ERR_LOCKED)
        return locked(ch, name);
    if (err < 0)
        return amqp_queue_unavailable(ch, name, err);
    if (reader_u8(&r) == 0)
        return get_empty(ch);
    ok = (struct amqp_basic_get_ok){.message_count = reader_be32(&r)};
    forward_get_delivery(&r, &d);
    r.bad |= d.shared.size != 0; /* only consumers are sent references */
    if (!forward_is_whole(&r))
        return amqp_queue_unavailable(ch, name, ERR_MALFORMED);
    h = d.handle;
    h.consumer = source;
    if (m->no_ack) {
        ok.delivery_tag = amqp_unacked_skip(&ch->unacked);
    } else {
        ch->sources[source].outstanding++;
        ok.delivery_tag = amqp_unacked_push(&ch->unacked, &h);
    }
    ok.redelivered = d.redelivered;
    ok.exchange = d.exchange;
    ok.routing_key = d.routing_key;
    amqp_put_basic_get_ok(conn_out(s->conn), ch->number, &ok);
    amqp_put_content(conn_out(s->conn), ch->number, s->frame_max, amqp_session_fit(s, d.properties), d.body);
    count_get(ch, m->no_ack, &d);
    if (amqp_may_trace(s))
        amqp_trace_delivery(ch, tq->id, &d);
    return 0;
}

int amqp_on_basic_get(struct amqp_channel *ch, const struct amqp_basic_get *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *wait = amqp_session_wait(s);
    struct getting get = {.channel = ch, .no_ack = m->no_ack};
    struct queue_take take = {
        .max = 1, .deliver = deliver_get, .arg = &get, .commit = &wait->commit, .read_cold = wait->read_cold,
        .long_apart = true, .copy = wait->copy};
    struct partition_guard g;
    struct slice name = m->queue;
    struct queue *q;
    int err;

    if (!amqp_queue_name(ch, &name) || !amqp_permitted(ch, AMQP_READ, AMQP_QUEUE, name))
        return 0;
    get.queue = amqp_queue_usable(ch, name);
    if (get.queue == NULL)
        return 0;
    if (get.queue->stream)
        return amqp_stream_refuse(ch, get.queue, "basic.get");
    if (!wait->asked && !amqp_source_has_slot(ch))
        return 0;
    if (wait->asked || amqp_queue_is_remote(s->aw, get.queue))
        return get_remote(ch, m, get.queue, name);
    err = amqp_session_enter_queue(s, get.queue, &g);
    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (amqp_is_role_error(s->aw, err))
        return get_remote(ch, m, get.queue, name);
    if (err < 0)
        return amqp_queue_unavailable(ch, name, err);
    log_commit_init(&wait->commit, s->aw->worker, reserved);
    q = amqp_queue_enter(s, partition_queues(g.p), get.queue->id, &err);
    if (q != NULL)
        get.opened = queue_opened(q);
    if (q != NULL)
        err = queue_get(q, m->no_ack, &take, worker_wall_ms(s->aw->worker));
    (void)partition_leave(&g);
    if (q == NULL)
        return amqp_queue_unavailable(ch, name, err);
    if (take.commit_added && (take.count != 0 || err < 0 || !take.stalled))
        log_commit_cancel(&wait->commit); /* it is not awaited, but holds a reference to the log */
    if (err == ERR_LOCKED)
        return locked(ch, name);
    if (take.count != 0) {
        be32_put(s->aw->scratch.data + get.count_at, (uint32_t)MIN_OF(take.ready, UINT32_MAX));
        conn_write(s->conn, s->aw->scratch.data, s->aw->scratch.len);
        if (GM_UNLIKELY(get.copy != NULL))
            amqp_write_long_body(s, ch->number, get.body, get.copy);
        if (s->aw->scratch.cap > SCRATCH_KEPT)
            buf_fini(&s->aw->scratch);
        return 0;
    }
    if (err == ERR_AGAIN)
        return amqp_session_await_disk(s, &take.cold);
    if (err < 0)
        return amqp_queue_unavailable(ch, name, err);
    if (take.stalled) {
        if (!take.commit_added)
            return amqp_queue_unavailable(ch, name, ERR_NOSPACE); /* the reservation could not be logged */
        if (!log_commit_arm(&wait->commit)) {
            wait->committing = true;
            return AMQP_AGAIN;
        }
        return amqp_on_basic_get(ch, m); /* committed meanwhile */
    }
    return get_empty(ch);
}
