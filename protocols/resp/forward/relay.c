/* Relays a client's bytes to the primary and back. A relay has these states:
 *
 *   1. waiting       for a primary, or for its turn to dial
 *   2. dialing       a failure returns to 1
 *   3. established   bytes are copied until one side closes or the primary changes
 *   4. finishing     only the former primary's remaining replies are copied, such as the OK of FAILOVER
 *
 * Nothing is read from the client before state 3, so a retry never repeats a command. A session that is handed
 * over keeps its connection until then, and goes on here if no tunnel opens. */
#include <sys/socket.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "io/listener.h"
#include "io/periodic.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/forward/private.h"
#include "protocols/resp/forward/session_state.h"

enum {
    CHECK_INTERVAL_MS = 50,
    WAIT_MAX_US = 5000000,
    BUFFER_MAX = 128 << 10, /* per direction; one read can exceed it */
    /* Per node. Handshakes use the primary's control worker and the connection limit of its bus port. */
    DIALS_MAX = 4, /* more would delay the lease renewals on that worker */
};

static const char no_primary_error[] =
    "-MASTERDOWN No primary is reachable from this node. Try again later.\r\n";
static const char cluster_mode_error[] =
    "-ERR This port forwards to the primary, but resp.mode is cluster. Connect to resp.listen.\r\n";

struct relay {
    struct list node;         /* in w->waiting, w->established or w->finishing */
    struct forward_worker *w; /* borrowed */
    struct conn *client;      /* borrowed */
    struct session *session;  /* borrowed: the client's, until it is handed over; else NULL */
    bool has_handed_over;
    struct conn *tunnel;          /* borrowed; NULL until established */
    struct bus_tunnel_dial *dial; /* owned; NULL unless dialing */
    uint64_t since_us;            /* the start of waiting or finishing */
    uint64_t retry_us;
    uint32_t former_primary; /* 0 unless finishing */
    unsigned attempts;
};

static void advance_waiting(struct forward_worker *w);

/* ---- closing ---- */

static void forget_dial(struct relay *r)
{
    r->dial = NULL;
    r->w->dials--;
}

static void cancel_dial(struct relay *r)
{
    if (r->dial == NULL)
        return;
    bus_tunnel_cancel(r->dial);
    forget_dial(r);
}

/* Leaves the client's connection open. */
static void relay_free(struct relay *r)
{
    struct forward *fw = r->w->forward;

    cancel_dial(r);
    if (r->tunnel != NULL) {
        r->tunnel->session = NULL;
        conn_abort(r->tunnel, ERR_CLOSED);
        fw->outgoing--;
    }
    if (r->session != NULL)
        r->session->handover = NULL;
    else
        r->client->session = NULL;
    workers_release_socket(fw->front->o.workers);
    list_remove(&r->node);
    mem_free(r);
}

static void relay_close(struct relay *r)
{
    conn_close_soon(r->client, ERR_CLOSED);
    conn_linger_briefly(r->client);
    relay_free(r);
}

static void side_closed(struct conn *c, int reason)
{
    struct relay *r = c->session;

    (void)reason;
    if (r == NULL)
        return;
    /* The primary would take an orderly close for a client that still awaits replies. */
    if (c == r->client && r->tunnel != NULL)
        conn_reset_on_close(r->tunnel);
    relay_close(r);
}

static void refuse(struct forward *fw, struct conn *client, const char *error)
{
    fw->refused++;
    DIAG_EVERY(DIAG_WARN, "resp: cannot forward a connection", "error=\"%.*s\"",
               (int)strcspn(error + 1, "\r"), error + 1);
    buf_put_str(conn_out(client), error);
    conn_close_soon(client, ERR_NO_LEADER);
}

/* ---- copying ---- */

static struct conn *other_side(const struct conn *c)
{
    const struct relay *r = c->session;

    return c == r->client ? r->tunnel : r->client;
}

static ssize_t side_input(struct conn *c, const uint8_t *data, size_t len)
{
    const struct relay *r = c->session;
    struct conn *to;

    if (r == NULL) /* a tunnel that is not needed any more */
        return (ssize_t)len;
    to = other_side(c);
    worker_note_reply(c->worker);
    if (conn_closing(to) || (c == r->client && r->former_primary != 0))
        return (ssize_t)len;
    if (r->has_handed_over && c == r->tunnel)
        r->w->forward->relayed_replies++;
    conn_write(to, data, len);
    if (conn_output_full(to))
        conn_pause_input(c);
    return (ssize_t)len;
}

static void side_writable(struct conn *c)
{
    struct conn *from = other_side(c);

    if (conn_input_paused(from))
        conn_resume_input(from);
}

static void client_hangup(struct conn *c)
{
    struct relay *r = c->session;

    if (r->tunnel != NULL)
        conn_end_output(r->tunnel);
    else
        relay_close(r); /* it sent nothing */
}

/* No input is kept. input_max bytes are discarded on close, so that a client that is sending can read an error. */
#define CLIENT_OPS                                                                                           \
    .protocol = CONN_RESP, .name = "resp", .input = side_input, .hangup = client_hangup,                     \
    .writable = side_writable, .closed = side_closed, .input_max = REQUEST_BULK_MAX,                         \
    .output_soft_max = BUFFER_MAX

/* ---- dialing ---- */

static int attach_client(struct conn *c)
{
    c->session = conn_listener_arg(c);
    return 0;
}

static const struct conn_ops handed_over_ops = {CLIENT_OPS, .open = attach_client};

/* Ends the local session and leaves its connection to the relay. False: the session cannot move any more. */
static bool hand_over(struct relay *r, struct conn *tunnel)
{
    struct session *s = r->session;
    struct buf state = {0};
    bool moves = !conn_closing(r->client) && s->authenticated && session_state_encode(s, &state);

    if (moves)
        conn_write(tunnel, state.data, state.len);
    buf_fini(&state);
    if (!moves)
        return false;
    tracking_invalidate_session(s); /* the primary does not know which keys it has read */
    s->handover = NULL;
    r->session = NULL;
    r->has_handed_over = true;
    r->client->ops->closed(r->client, 0);
    CHECK(conn_switch(r->client, &handed_over_ops, r) == 0);
    return true;
}

static void resume_session(struct relay *r, bool has_failed)
{
    struct session *s = r->session;

    s->handover_failed_at = has_failed ? s->c->bytes_in : 0;
    relay_free(r);
    conn_resume_input(s->c);
}

static int tunnel_open(struct conn *c)
{
    struct relay *r = conn_listener_arg(c);

    forget_dial(r);
    if (r->session != NULL && !hand_over(r, c)) {
        c->session = NULL;
        conn_abort(c, ERR_CLOSED);
        resume_session(r, true);
        return 0;
    }
    r->tunnel = c;
    c->session = r;
    r->w->forward->outgoing++;
    r->w->last_tunnel_us = worker_now_us(c->worker);
    list_remove(&r->node);
    list_push_back(&r->w->established, &r->node);
    conn_allow_half_close(r->client);
    conn_resume_input(r->client);
    advance_waiting(r->w);
    return 0;
}

static const struct conn_ops tunnel_ops = {
    .protocol = CONN_BUS,
    .name = "tunnel",
    .open = tunnel_open,
    .input = side_input,
    .writable = side_writable,
    .closed = side_closed,
    .output_soft_max = BUFFER_MAX,
};

static void dial_failed(void *arg)
{
    struct relay *r = arg;

    forget_dial(r);
    r->retry_us = worker_now_us(r->w->worker) + CHECK_INTERVAL_MS * 1000ull;
}

static void dial(struct relay *r)
{
    struct forward_worker *w = r->w;
    struct bus_tunnel_options o = {
        .node_id = w->target,
        .former_secret = r->attempts++ % 2 == 1, /* the primary may not have the new secret yet */
        .ops = &tunnel_ops,
        .failed = dial_failed,
        .arg = r,
    };

    conn_describe_origin(r->client, &o.origin);
    o.origin.has_session = r->session != NULL;
    if (CONFIG_GET(w->forward->front->o.config, security_trust_loopback) == CONFIG_TRUST_FALSE)
        o.origin.is_local = false;
    r->dial = bus_tunnel_dial(w->forward->bus, w->worker, &o);
    if (r->dial != NULL)
        w->dials++;
}

/* ---- following the primary ---- */

/* Without a lease, this node would not learn that the primary has changed. */
static uint32_t find_target(const struct forward *fw)
{
    const struct resp_front *f = fw->front;
    uint32_t node_id;

    if (!primary_mode(f) || !partitions_lease_ok(f->o.partitions))
        return 0;
    node_id = primary_node(f);
    return node_id != topology_node_id(f->o.topology) && bus_reaches(fw->bus, node_id) ? node_id : 0;
}

/* The end of its input makes the former primary close the tunnel after its last reply. */
static void start_finishing(struct relay *r)
{
    struct forward_worker *w = r->w;

    CHECK(w->target != 0);
    w->forward->interrupted++;
    r->former_primary = w->target;
    r->since_us = worker_now_us(w->worker);
    conn_end_output(r->tunnel);
    list_remove(&r->node);
    list_push_back(&w->finishing, &r->node);
}

/* After a failure, the client must not wait for replies that will not come. */
static bool may_get_replies(const struct relay *r)
{
    const struct forward_worker *w = r->w;

    return !w->stopped && worker_now_us(w->worker) < r->since_us + WAIT_MAX_US &&
           partitions_lease_ok(w->forward->front->o.partitions) && forward_node_is_up(w, r->former_primary);
}

static void advance_finishing(struct forward_worker *w)
{
    LIST_FOREACH_SAFE (n, &w->finishing) {
        struct relay *r = LIST_ENTRY(n, struct relay, node);

        if (!may_get_replies(r))
            relay_close(r);
    }
}

static void set_target(struct forward_worker *w, uint32_t target)
{
    if (target == w->target)
        return;
    LIST_FOREACH (n, &w->waiting)
        cancel_dial(LIST_ENTRY(n, struct relay, node));
    LIST_FOREACH_SAFE (n, &w->established)
        start_finishing(LIST_ENTRY(n, struct relay, node));
    w->target = target;
    advance_finishing(w);
}

/* False while the mode may be out of date, or is about to change. */
static bool is_in_cluster_mode(const struct resp_front *f)
{
    return cluster_has_slots(f) && partitions_lease_ok(f->o.partitions) &&
           CONFIG_GET(f->o.config, resp_mode) != CONFIG_RESP_PRIMARY;
}

/* In a burst of connections, clients keep waiting as long as handshakes succeed. */
static bool has_timed_out(const struct relay *r, uint64_t now_us)
{
    return now_us >= MAX_OF(r->since_us, r->w->last_tunnel_us) + WAIT_MAX_US;
}

static void serve_locally(struct relay *r)
{
    struct forward *fw = r->w->forward;
    struct conn *client = r->client;

    relay_free(r);
    conn_resume_input(client);
    if (conn_closing(client) || forward_serve(fw, client) < 0)
        conn_abort(client, ERR_LIMIT);
}

static void advance_waiting(struct forward_worker *w)
{
    struct forward *fw = w->forward;
    unsigned dials_max = MAX_OF(DIALS_MAX / fw->workers_count, 1u);
    uint64_t now_us = worker_now_us(w->worker);
    bool here = forward_serves_here(fw), cluster_mode = is_in_cluster_mode(fw->front);

    LIST_FOREACH_SAFE (n, &w->waiting) {
        struct relay *r = LIST_ENTRY(n, struct relay, node);
        bool gives_up = cluster_mode || w->stopped || has_timed_out(r, now_us);

        if (r->session != NULL && (here || gives_up)) {
            resume_session(r, !here);
        } else if (here) {
            serve_locally(r);
        } else if (gives_up) {
            refuse(fw, r->client, cluster_mode ? cluster_mode_error : no_primary_error);
            relay_free(r);
        } else if (w->target == 0 || w->dials >= dials_max) {
            break;
        } else if (r->dial == NULL && now_us >= r->retry_us) {
            dial(r);
        }
    }
}

static void update(struct forward_worker *w)
{
    bool idle;

    set_target(w, w->stopped ? 0 : find_target(w->forward));
    advance_waiting(w);
    idle = list_empty(&w->waiting) && list_empty(&w->finishing);
    if (idle && list_empty(&w->established))
        io_timer_stop(w->worker, &w->timer);
    else if (!io_timer_active(&w->timer))
        io_periodic_start(w->worker, &w->timer, CHECK_INTERVAL_MS);
    io_periodic_set_idle(w->worker, &w->timer, idle);
}

static void timer_fired(struct worker *worker, struct io_timer *t)
{
    struct forward_worker *w = CONTAINER_OF(t, struct forward_worker, timer);

    (void)worker;
    advance_finishing(w);
    update(w);
}

/* ---- life cycle ---- */

/* The relay takes a socket that the caller has acquired for the tunnel. */
static struct relay *relay_new(struct forward *fw, struct conn *c)
{
    struct relay *r = mem_alloc(sizeof(*r));

    *r = (struct relay){
        .w = &fw->workers[worker_index(c->worker)], .client = c, .since_us = worker_now_us(c->worker)};
    conn_pause_input(c);
    list_push_back(&r->w->waiting, &r->node);
    return r;
}

static int client_open(struct conn *c)
{
    struct forward *fw = conn_listener_arg(c);
    struct relay *r;

    if (forward_serves_here(fw))
        return forward_serve(fw, c);
    if (!workers_acquire_socket(fw->front->o.workers)) {
        refuse(fw, c, resp_refuse_text);
        return 0;
    }
    c->session = r = relay_new(fw, c);
    parameters_keepalive(conn_fd(c), __atomic_load_n(&fw->front->keepalive_s, __ATOMIC_RELAXED));
    update(r->w);
    return 0;
}

const struct conn_ops forward_listener_ops = {CLIENT_OPS, .open = client_open};

bool forward_start_handover(struct forward *fw, struct session *s)
{
    struct buf state = {0};
    bool may_move = session_state_encode(s, &state);

    buf_fini(&state);
    if (!may_move || !workers_acquire_socket(fw->front->o.workers))
        return false;
    s->handover = relay_new(fw, s->c);
    s->handover->session = s;
    update(s->handover->w);
    return true;
}

void forward_cancel_handover(struct session *s)
{
    if (s->handover != NULL)
        relay_free(s->handover);
}

void forward_relays_init(struct forward_worker *w)
{
    list_init(&w->waiting);
    list_init(&w->established);
    list_init(&w->finishing);
    io_timer_init(&w->timer, timer_fired);
}

void forward_relays_stop(struct forward_worker *w)
{
    w->stopped = true;
    advance_finishing(w);
    update(w);
}
