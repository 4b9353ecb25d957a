/* The primary's side of forwarding: turns tunnels and its own listener's connections into sessions. */
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "io/listener.h"
#include "protocols/resp/forward/private.h"
#include "protocols/resp/forward/session_state.h"

bool forward_serves_here(const struct forward *fw)
{
    const struct resp_front *f = fw->front;

    if (!cluster_on(f))
        return true;
    return primary_mode(f) && partitions_lease_ok(f->o.partitions) &&
           partition_role(partitions_get(f->o.partitions, PRIMARY_PARTITION)) >= PARTITION_OPENING;
}

static bool relay_is_up(const struct forward *fw, const struct conn *c, uint32_t node_id)
{
    return forward_node_is_up(&fw->workers[worker_index(c->worker)], node_id);
}

/* ---- limits: all tunnels together count as one listener ---- */

static bool acquire_slot(struct forward *fw)
{
    const struct resp_options *o = &fw->front->o;

    if (atomic_fetch_add(&fw->incoming, 1) < (uint64_t)CONFIG_GET(o->config, resp_max_connections) &&
        workers_acquire_socket(o->workers))
        return true;
    fw->incoming--;
    fw->refused++;
    return false;
}

static void release_slot(struct forward *fw)
{
    workers_release_socket(fw->front->o.workers);
    fw->incoming--;
}

/* ---- sessions ---- */

static struct forward *forward_of(const struct conn *c)
{
    return CONTAINER_OF(c->ops, struct forward, session_ops);
}

/* An administrative command still gets its reply: it may be the one that deposed this node. */
static void close_deposed(struct session *s)
{
    if (s->runs_admin_call)
        s->kill_me = true;
    else
        conn_close_soon(s->c, ERR_NOT_LEADER);
}

static void session_tick(struct conn *c, uint64_t now_us)
{
    struct forward *fw = forward_of(c);
    const struct conn_origin *origin = conn_get_origin(c);

    /* A relay that is cut off cannot close its tunnels, and a blocked pop would still take an element. */
    if (origin != NULL && !relay_is_up(fw, c, origin->node_id))
        conn_abort(c, ERR_CLOSED);
    else if (!forward_serves_here(fw)) /* primary_check_deposed keeps administrative sessions */
        close_deposed(c->session);
    else
        fw->front->ops.tick(c, now_us);
}

static void session_closed(struct conn *c, int reason)
{
    struct forward *fw = forward_of(c);

    fw->front->ops.closed(c, reason);
    if (conn_get_origin(c) != NULL)
        release_slot(fw);
}

bool forward_has_accepted(const struct session *s)
{
    return s->w->front->forward != NULL && s->c->ops == &s->w->front->forward->session_ops;
}

int forward_serve(struct forward *fw, struct conn *c)
{
    return conn_switch(c, &fw->session_ops, fw->front);
}

/* ---- accepting tunnels ---- */

struct arrival {
    struct mail mail;
    struct forward *forward; /* borrowed */
    struct conn_socket socket;
    struct conn_origin origin;
    struct buf greeting;
};

/* False: the connection closes. */
static bool begin_session(struct forward *fw, struct conn *c, const struct conn_origin *origin)
{
    conn_set_origin(c, origin);
    if (!acquire_slot(fw)) {
        buf_put_str(conn_out(c), resp_refuse_text);
    } else if (forward_serve(fw, c) < 0) {
        release_slot(fw);
    } else {
        return true;
    }
    conn_close_soon(c, ERR_LIMIT);
    return false;
}

/* A tunnel whose session's state has yet to arrive. */
struct awaited_state {
    struct forward *forward; /* borrowed */
    struct conn_origin origin;
};

static int await_state(struct conn *c)
{
    const struct arrival *a = conn_listener_arg(c);
    struct awaited_state *awaited = mem_alloc(sizeof(*awaited));

    *awaited = (struct awaited_state){a->forward, a->origin};
    c->session = awaited;
    return 0;
}

static ssize_t read_state(struct conn *c, const uint8_t *data, size_t len)
{
    struct awaited_state *awaited = c->session;
    size_t size = len < 4 ? 4 : 4 + (size_t)be32_get(data);
    struct reader r;
    bool has_begun;
    ssize_t rest;

    if (len < size)
        return size > SESSION_STATE_MAX ? ERR_TOO_LARGE : 0;
    r = reader_of(slice_of(data + 4, size - 4));
    session_state_read_policy(&r, &awaited->origin.policy);
    c->session = NULL;
    has_begun = begin_session(awaited->forward, c, &awaited->origin);
    mem_free(awaited);
    if (!has_begun)
        return (ssize_t)len;
    session_of(c)->is_handed_over = true;
    if (!session_state_apply(session_of(c), &r))
        return ERR_AUTH;
    rest = size == len ? 0 : c->ops->input(c, data + size, len - size);
    return rest < 0 ? rest : (ssize_t)size + rest;
}

static void check_awaited(struct conn *c, uint64_t now_us)
{
    const struct awaited_state *awaited = c->session;

    (void)now_us;
    if (awaited != NULL && !relay_is_up(awaited->forward, c, awaited->origin.node_id))
        conn_abort(c, ERR_CLOSED);
}

static void stop_awaiting(struct conn *c, int reason)
{
    (void)reason;
    mem_free(c->session);
}

/* The relay retries a tunnel that closes before the greeting. After it, a refusal reaches the client. */
static int open_tunnel(struct conn *c)
{
    static const struct conn_ops state_ops = {.protocol = CONN_RESP,
                                              .name = "resp",
                                              .open = await_state,
                                              .input = read_state,
                                              .tick = check_awaited,
                                              .closed = stop_awaiting,
                                              .input_max = 2 * SESSION_STATE_MAX};
    struct arrival *a = conn_listener_arg(c);
    struct forward *fw = a->forward;

    if (!forward_serves_here(fw) || !relay_is_up(fw, c, a->origin.node_id))
        return ERR_NOT_LEADER;
    conn_write(c, a->greeting.data, a->greeting.len);
    if (a->origin.has_session)
        return conn_switch(c, &state_ops, a);
    (void)begin_session(fw, c, &a->origin);
    return 0;
}

static ssize_t discard_input(struct conn *c, const uint8_t *data, size_t len)
{
    (void)c;
    (void)data;
    return (ssize_t)len;
}

static void adopt_tunnel(struct worker *worker, struct mail *m)
{
    static const struct conn_ops ops = {
        .protocol = CONN_RESP, .name = "resp", .open = open_tunnel, .input = discard_input};
    struct arrival *a = CONTAINER_OF(m, struct arrival, mail);

    (void)conn_adopt_socket(worker, a->socket, &ops, a);
    buf_fini(&a->greeting);
    mem_free(a);
}

static void assign_tunnel(void *arg, struct conn_socket socket, const struct conn_origin *origin,
                          struct slice greeting)
{
    struct forward *fw = arg;
    struct arrival *a = mem_alloc(sizeof(*a));

    *a = (struct arrival){.mail.deliver = adopt_tunnel, .forward = fw, .socket = socket, .origin = *origin};
    buf_put_slice(&a->greeting, greeting);
    worker_post(fw->workers[fw->next_worker++ % fw->workers_count].worker, &a->mail);
}

void forward_serve_init(struct forward *fw)
{
    fw->session_ops = fw->front->ops;
    fw->session_ops.tick = session_tick;
    fw->session_ops.closed = session_closed;
    if (fw->bus != NULL)
        bus_handle_tunnels(fw->bus, assign_tunnel, fw);
}
