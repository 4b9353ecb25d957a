/* Reading the history of an x-recent-history exchange for a new binding; see recent_history.h. */
#include "protocols/amqp/exchanges/recent_history.h"

#include "protocols/amqp/forward.h"
#include "protocols/amqp/remote.h"

#define READ_MAX (64u << 20) /* the queue bounds the bodies, but not the properties */

static bool put_message(const struct queue_message_view *m, void *arg)
{
    struct buf *out = arg;

    forward_put_message(out, &(struct forward_message){.exchange = m->exchange,
                                                       .routing_key = m->routing_key,
                                                       .properties = m->properties,
                                                       .body = m->body,
                                                       .persistent = m->flags & QUEUE_MESSAGE_PERSISTENT,
                                                       .priority = m->priority,
                                                       .expiration_ms = -1});
    return out->len <= READ_MAX;
}

int amqp_history_read(struct queue *q, bool read_cold, struct log_span *cold, struct buf *out)
{
    int err = queue_peek(q, read_cold, cold, put_message, out);

    return err == 0 && out->len > READ_MAX ? ERR_TOO_LARGE : err;
}

static int fetch_remote(struct amqp_session *s, const struct topo_queue *history, struct buf *out)
{
    struct reader r;
    int err;

    if (amqp_remote_control(s, history, FORWARD_PEEK, &err, &r) == AMQP_AGAIN)
        return AMQP_AGAIN;
    if (err == 0)
        buf_put_slice(out, slice_of(r.p, reader_left(&r)));
    return err;
}

/* 0, AMQP_AGAIN, or the error. */
static int fetch(struct amqp_session *s, const struct topo_queue *history, struct buf *out)
{
    struct amqp_wait *w = amqp_session_wait(s);
    struct partition_guard g;
    struct log_span cold;
    struct queue *q;
    int err;

    if (w->asked || amqp_queue_is_remote(s->aw, history))
        return fetch_remote(s, history, out);
    err = amqp_session_enter_queue(s, history, &g);
    if (amqp_is_role_error(s->aw, err))
        return fetch_remote(s, history, out);
    if (err != 0)
        return err == ERR_PARKED ? AMQP_AGAIN : err;
    q = amqp_queue_enter(s, partition_queues(g.p), history->id, &err);
    if (q != NULL)
        err = amqp_history_read(q, w->read_cold, &cold, out);
    (void)partition_leave(&g);
    return q != NULL && err == ERR_AGAIN ? amqp_session_await_disk(s, &cold) : err;
}

static void replay_one(struct amqp_channel *ch, const struct forward_message *m, enum amqp_kind kind,
                       struct slice destination)
{
    struct amqp_session *s = ch->session;
    struct amqp_properties properties;
    struct amqp_route *route;
    struct amqp_publish p = {.channel = ch,
                             .exchange = m->exchange,
                             .routing_key = m->routing_key,
                             .properties = m->properties,
                             .body = m->body,
                             .persistent = m->persistent,
                             .priority = m->priority,
                             .held = true};
    struct amqp_routed to = {.vhost = s->vhost,
                             .exchange = kind == AMQP_QUEUE ? SLICE_LIT("") : destination,
                             .routing_key = kind == AMQP_QUEUE ? destination : m->routing_key,
                             .properties = &properties,
                             .node = topology_node_id(s->front->o.topology),
                             .inside = true};

    if (amqp_properties_read(m->properties, &properties) != 0)
        return;
    p.expiration_ms = amqp_expiration_of(&properties); /* the TTL restarts */
    if (kind == AMQP_QUEUE)
        properties.headers = SLICE_NONE; /* CC would name other queues */
    if (amqp_route_message(amqp_session_view(s), &to, &route) != 0)
        return;
    amqp_route_charge_copies(route, p.properties.len + p.body.len);
    if (amqp_streams_permitted(ch, route))
        amqp_batch_publish(s, &p, route, NULL);
    amqp_route_free(route);
}

int amqp_history_replay(struct amqp_channel *ch, struct slice source, enum amqp_kind kind,
                        struct slice destination)
{
    struct amqp_session *s = ch->session;
    const struct topo_exchange *x = topo_exchange_find(amqp_session_view(s), s->vhost, source);
    const struct topo_queue *history = x == NULL ? NULL : topo_history_of(amqp_session_view(s), x);
    struct buf messages = {0};
    char text[AMQP_RS_MAX];
    struct reader r;
    int err;

    if (history == NULL)
        return 0;
    err = fetch(s, history, &messages);
    if (err < 0 && err != ERR_NOT_FOUND)
        amqp_fail(ch, AMQP_PRECONDITION_FAILED, "bound, but the history of %s is unavailable: %s",
                  amqp_rs(text, AMQP_EXCHANGE, source, s->vhost), err_text(err));
    if (err != 0) {
        buf_fini(&messages);
        return err == AMQP_AGAIN ? AMQP_AGAIN : 0;
    }
    r = reader_of(buf_slice(&messages));
    amqp_batch_keep(amqp_batch_get(s), &messages);
    while (!r.bad && reader_left(&r) > 0) {
        struct forward_message m;

        forward_get_message(&r, &m);
        if (!r.bad && m.shared.size == 0) /* a history is sent with its bodies */
            replay_one(ch, &m, kind, destination);
    }
    return 0;
}
