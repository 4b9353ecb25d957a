#include "cluster/wan/server.h"

#include "base/err.h"
#include "base/mem.h"
#include "io/listener.h"

enum { RUNNING_MAX = 16, REQUEST_MAX = 64 << 10 };

struct wan_session {
    struct wan_server *server;
    unsigned running;
    bool paused;
};

static void update_pause(struct conn *c)
{
    struct wan_session *s = c->session;
    bool pause = s->running >= RUNNING_MAX || conn_output_full(c);

    if (pause != s->paused)
        (pause ? conn_pause_input : conn_resume_input)(c);
    s->paused = pause;
}

void wan_respond(const struct wan_request *q, int err, struct slice payload)
{
    struct conn *c = worker_find_conn(worker_current(), q->conn_id);

    if (c == NULL || conn_closing(c))
        return;
    wan_message_put(conn_out(c), &(struct wan_message){q->type, q->id, err, payload});
    ((struct wan_session *)c->session)->running--;
    update_pause(c);
}

static int dispatch(struct conn *c, const struct wan_message *m)
{
    struct wan_session *s = c->session;
    struct wan_request q = {.conn_id = c->id, .id = m->id, .type = m->type};
    struct reader r = reader_of(m->payload);
    const uint8_t *ids = reader_take(&r, 32);

    if (ids == NULL || m->err != 0)
        return ERR_MALFORMED;
    if (!s->server->is_available(s->server))
        return ERR_CLOSED;
    memcpy(q.sender, ids, 16);
    memcpy(q.receiver, ids + 16, 16);
    s->running++;
    s->server->handle(s->server, &q, reader_slice(&r, reader_left(&r)));
    update_pause(c);
    return 0;
}

static ssize_t on_input(struct conn *c, const uint8_t *data, size_t len)
{
    const struct wan_session *s = c->session;
    struct buf scratch = {0};
    size_t at = 0, used = 0;
    int err = 0;

    while (at < len && !s->paused && err == 0) {
        struct wan_message m;

        err = wan_message_get(slice_of(data + at, len - at), &scratch, &m, &used);
        if (err == 0) {
            at += used;
            err = dispatch(c, &m);
        }
    }
    buf_fini(&scratch);
    if (err == ERR_MORE)
        conn_want_input(c, used);
    return err == 0 || err == ERR_MORE ? (ssize_t)at : err;
}

static void send_heartbeat(struct conn *c, uint64_t now_us)
{
    (void)now_us;
    if (conn_output_pending(c) == 0)
        wan_message_put(conn_out(c), &(struct wan_message){.type = WAN_HEARTBEAT});
}

static int on_open(struct conn *c)
{
    struct wan_server *server = conn_listener_arg(c);
    struct wan_session *s;

    if (!server->is_available(server))
        return ERR_CLOSED;
    s = c->session = mem_zalloc(sizeof(*s));
    s->server = server;
    send_heartbeat(c, 0);
    return 0;
}

static void on_closed(struct conn *c, int reason)
{
    (void)reason;
    mem_free(c->session);
}

const struct conn_ops wan_server_ops = {
    .protocol = CONN_BUS,
    .name = "link",
    .open = on_open,
    .input = on_input,
    .writable = update_pause,
    .tick = send_heartbeat,
    .closed = on_closed,
    .input_max = REQUEST_MAX,
    .output_hard_max = 1 << 20,
};
