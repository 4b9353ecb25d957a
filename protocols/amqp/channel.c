/* Channels: finding, dispatching methods, ending. Class channel, access and confirm. */
#include "protocols/amqp/batch.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/connection_limits.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"

#include "base/mem.h"

/* ---- dispatch ------------------------------------------------------------------------------------------ */

static int undecodable(struct amqp_session *s, const char *name, int err)
{
    if (err == ERR_SYNTAX)
        return amqp_connection_fail(s, AMQP_FRAME_ERROR, "Malformed UTF-8 in shortstr");
    return amqp_connection_fail(s, AMQP_FRAME_ERROR, "cannot decode method %s", name);
}

/* Publishes and acknowledgements gather; they are one-way, so the worker may nap (P5). */
static int gathered_method(struct amqp_channel *ch, uint32_t id, struct slice fields)
{
    struct amqp_session *s = ch->session;

    switch (id) {
#define ON(class, method)                                                                                    \
    case AMQP_ID_##class##_##method: {                                                                       \
        struct amqp_##class##_##method m;                                                                    \
        int err = amqp_get_##class##_##method(fields, &m);                                                   \
                                                                                                             \
        if (err < 0)                                                                                         \
            return undecodable(s, #class "." #method, err);                                                  \
        return amqp_on_##class##_##method(ch, &m);                                                           \
    }
        ON(basic, publish)
        ON(basic, ack)
        ON(basic, nack)
        ON(basic, reject)
    }
    UNREACHABLE();
}

/* Every method a client may send on a channel: one case a row of methods.def. */
static int other_method(struct amqp_channel *ch, uint32_t id, struct slice fields)
{
    struct amqp_session *s = ch->session;

    switch (id) {
#define ON_connection(method)
#define ON_channel(method) ON(channel, method)
#define ON_access(method) ON(access, method)
#define ON_exchange(method) ON(exchange, method)
#define ON_queue(method) ON(queue, method)
#define ON_basic(method) ON(basic, method)
#define ON_tx(method) ON(tx, method)
#define ON_confirm(method) ON(confirm, method)
#define CLIENT(class, class_id, method, method_id, sync, list) ON_##class(method)
#define SERVER(class, class_id, method, method_id, sync, list)
#define BOTH CLIENT
#include "protocols/amqp/methods.def"
#undef CLIENT
#undef SERVER
#undef BOTH
#undef ON
    default:
        return amqp_connection_fail(s, AMQP_COMMAND_INVALID, "unimplemented method {%u,%u}", id >> 16,
                                    id & 0xffff);
    }
}

/* channel.close was sent: only the end of that handshake counts (section 1.5.2.5). */
static int closing_method(struct amqp_channel *ch, uint32_t id)
{
    if (id == AMQP_ID_channel_close)
        amqp_put_channel_close_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_channel_close_ok){});
    if (id == AMQP_ID_channel_close_ok) {
        if (amqp_channel_drain(ch) == ERR_PARKED)
            return AMQP_AGAIN;
        amqp_channel_free(ch);
    }
    return 0;
}

static int channel_open(struct amqp_session *s, uint16_t number, uint32_t id, struct slice fields)
{
    struct amqp_channel_open m;
    int admitted;

    s->method = id;
    if (id != AMQP_ID_channel_open)
        return amqp_connection_fail(s, AMQP_CHANNEL_ERROR, "expected 'channel.open'");
    if (amqp_get_channel_open(fields, &m) < 0)
        return undecodable(s, "channel.open", ERR_MALFORMED);
    if (s->channel_count >= s->channel_max)
        return amqp_connection_fail(
            s, AMQP_NOT_ALLOWED, "number of channels opened (%u) has reached the negotiated channel_max (%u)",
            s->channel_count, s->channel_max);
    admitted = amqp_limits_admit_channel(s);
    if (admitted != 0)
        return admitted == AMQP_AGAIN ? AMQP_AGAIN : 0;
    amqp_channel_new(s, number);
    worker_note_reply(s->aw->worker);
    amqp_put_channel_open_ok(conn_out(s->conn), number, &(struct amqp_channel_open_ok){});
    return 0;
}

/* What is gathered comes first. Apart from the frames that gather, which pass by here in great numbers. */
static __attribute__((noinline)) int ordered_method(struct amqp_channel *ch, uint32_t id, struct slice fields)
{
    struct amqp_session *s = ch->session;
    const struct amqp_method_info *info;
    int r;

    if (amqp_batch_flush(s) == ERR_PARKED)
        return AMQP_AGAIN;
    amqp_failures_flush(s);
    if (ch->state != AMQP_CHANNEL_OPEN) /* by what was flushed */
        return closing_method(ch, id);
    s->method = id;
    info = amqp_method_find(id);
    if (info != NULL && info->synchronous) {
        worker_note_reply(s->aw->worker);
        if (amqp_channel_settle_acks(ch) == AMQP_AGAIN)
            return AMQP_AGAIN;
    }
    r = other_method(ch, id, fields);
    if (r == AMQP_AGAIN)
        amqp_session_park(s);
    else
        amqp_session_wait_drop(s);
    return r;
}

static int channel_method(struct amqp_channel *ch, uint32_t id, struct slice fields)
{
    struct amqp_session *s = ch->session;

    if (ch->state != AMQP_CHANNEL_OPEN)
        return closing_method(ch, id);
    s->method = id;
    if (GM_UNLIKELY(ch->content.stage != AMQP_CONTENT_NONE))
        return amqp_connection_fail(
            s, AMQP_UNEXPECTED_FRAME,
            ch->content.stage == AMQP_CONTENT_HEADER
                ? "expected content header for class 60, got non content header frame instead"
                : "expected content body, got non content body frame instead");
    if (id == AMQP_ID_basic_publish || id == AMQP_ID_basic_ack || id == AMQP_ID_basic_nack ||
        id == AMQP_ID_basic_reject)
        return gathered_method(ch, id, fields);
    return ordered_method(ch, id, fields);
}

int amqp_channel_frame(struct amqp_session *s, const struct amqp_frame *f)
{
    struct amqp_channel *ch = amqp_channel_find(s, f->channel);
    struct slice fields;
    uint32_t id;

    if (f->type != AMQP_FRAME_METHOD) {
        if (ch != NULL)
            return ch->state == AMQP_CHANNEL_OPEN ? amqp_content_frame(ch, f) : 0;
        s->method = 0;
        return amqp_connection_fail(s, AMQP_CHANNEL_ERROR, "expected 'channel.open'");
    }
    id = be32_get(f->payload.data);
    fields = slice_of(f->payload.data + 4, f->payload.len - 4);
    return ch == NULL ? channel_open(s, f->channel, id, fields) : channel_method(ch, id, fields);
}

/* ---- class channel ------------------------------------------------------------------------------------- */

int amqp_on_channel_open(struct amqp_channel *ch, const struct amqp_channel_open *m)
{
    (void)m;
    return amqp_fail(ch, AMQP_CHANNEL_ERROR, "second 'channel.open' seen");
}

int amqp_on_channel_flow(struct amqp_channel *ch, const struct amqp_channel_flow *m)
{
    if (!m->active)
        return amqp_fail(ch, AMQP_NOT_IMPLEMENTED, "active=false");
    amqp_put_channel_flow_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_channel_flow_ok){true});
    return 0;
}

/* We never send channel.flow; RabbitMQ calls its answer an unknown command, too. */
int amqp_on_channel_flow_ok(struct amqp_channel *ch, const struct amqp_channel_flow_ok *m)
{
    (void)m;
    return amqp_fail(ch, AMQP_COMMAND_INVALID, "unimplemented method");
}

int amqp_on_channel_close(struct amqp_channel *ch, const struct amqp_channel_close *m)
{
    struct amqp_session *s = ch->session;
    uint16_t number = ch->number;

    (void)m;
    if (amqp_channel_drain(ch) == ERR_PARKED || amqp_await_ended_queues(s) == AMQP_AGAIN) {
        ch->state = AMQP_CHANNEL_OPEN; /* so that this frame is handled again */
        return AMQP_AGAIN;
    }
    amqp_channel_free(ch);
    amqp_put_channel_close_ok(conn_out(s->conn), number, &(struct amqp_channel_close_ok){});
    return 0;
}

int amqp_on_channel_close_ok(struct amqp_channel *ch, const struct amqp_channel_close_ok *m)
{
    (void)m;
    return amqp_fail(ch, AMQP_COMMAND_INVALID, "unimplemented method");
}

/* Left from AMQP 0-8; tickets mean nothing, RabbitMQ answers 1. */
int amqp_on_access_request(struct amqp_channel *ch, const struct amqp_access_request *m)
{
    (void)m;
    amqp_put_access_request_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_access_request_ok){1});
    return 0;
}

/* ---- confirm ------------------------------------------------------------------------------------------- */

int amqp_on_confirm_select(struct amqp_channel *ch, const struct amqp_confirm_select *m)
{
    if (ch->tx != NULL)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "cannot switch from tx to confirm mode");
    ch->confirming = true;
    if (!m->nowait)
        amqp_put_confirm_select_ok(conn_out(ch->session->conn), ch->number,
                                   &(struct amqp_confirm_select_ok){});
    return 0;
}
