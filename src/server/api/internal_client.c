#include "server/api/internal_client.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "base/clock.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/acl/user_scope.h"
#include "io/conn_relay.h"
#include "protocols/kafka/session.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/session.h"

enum { READ_SIZE = 16 << 10, RECEIVED_MAX = 4 << 20 };

struct open_args {
    const struct api_request *request;
    enum conn_protocol protocol;
    int fd;
    bool logged_in;
};

/* HTTP has authenticated the user, so the session logs in by name, like a relayed client whose certificate
 * another node has verified. */
static int start_session(struct conn *c)
{
    const struct api_request *r = ((const struct open_args *)conn_listener_arg(c))->request;
    struct conn_origin origin = {.is_local = r->call->from_loopback, .local = CONN_ORIGIN_CONSOLE};
    struct server *s = r->server;

    memcpy(origin.ip, r->host, sizeof(origin.ip));
    snprintf(origin.peer, sizeof(origin.peer), "%s", r->call->peer);
    if (r->user.data != NULL && !principal_is_scoped(r->user))
        snprintf(origin.certificate, sizeof(origin.certificate), "%.*s", SHOWN(r->user));
    conn_set_origin(c, &origin);
    return c->ops->protocol == CONN_RESP ? conn_switch(c, resp_front_ops(s->resp), s->resp)
                                         : conn_switch(c, kafka_front_ops(s->kafka), s->kafka);
}

/* After a failed login, both protocols would continue as their anonymous user, which may have more rights. */
static bool log_in(struct conn *c, const struct api_request *r)
{
    struct login *login;

    if (r->user.data == NULL) /* console_admits has accepted the request as the Redis user "default" */
        return c->ops->protocol == CONN_RESP && api_method_is(r, "GET");
    if (principal_is_scoped(r->user))
        return c->ops->protocol == CONN_KAFKA
                   ? login_as_scoped(&((struct kafka_session *)c->session)->login, r->user)
                   : acl_login_scoped(c->session, r->user);
    if (c->ops->protocol == CONN_KAFKA) {
        login = &((struct kafka_session *)c->session)->login;
        (void)login_by_certificate(login);
    } else {
        login = &((struct session *)c->session)->login;
        if (user_is_barred_from_redis(topology_view(r->server->topology), r->user))
            return false;
    }
    return login->state == LOGIN_VERIFIED && slice_eq(login->user, r->user);
}

/* Required by conn_adopt. start_session replaces it before any input arrives. */
static ssize_t reject_input(struct conn *c, const uint8_t *data, size_t len)
{
    (void)c;
    (void)data;
    (void)len;
    return ERR_CLOSED;
}

static void open_on_worker(struct worker *w, void *arg)
{
    static const struct conn_ops resp = {
        .protocol = CONN_RESP, .name = "resp", .open = start_session, .input = reject_input};
    static const struct conn_ops kafka = {
        .protocol = CONN_KAFKA, .name = "kafka", .open = start_session, .input = reject_input};
    struct open_args *a = arg;
    struct conn *c;

    a->logged_in =
        conn_adopt(w, a->fd, a->protocol == CONN_RESP ? &resp : &kafka, a, &c) == 0 && log_in(c, a->request);
}

bool internal_client_open(struct internal_client *c, struct api_request *r, enum conn_protocol protocol)
{
    struct open_args args = {.request = r, .protocol = protocol};
    int pair[2];

    *c = (struct internal_client){
        .request = r, .fd = -1, .deadline_us = clock_mono_us() + NODE_QUERY_WRITE_MS * UINT64_C(1000)};
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) < 0)
        return api_fail(r, 503, "service_unavailable", "The node is out of file descriptors");
    c->fd = pair[0];
    args.fd = pair[1];
    worker_run(workers_get(r->server->workers, 0), open_on_worker, &args);
    return args.logged_in ||
           api_refuse(r, "The user cannot log in to this protocol from here, or has too many connections");
}

/* Waits after a read or write that made no progress. */
static bool wait_to_retry(struct internal_client *c, ssize_t result, short events)
{
    bool is_open = result < 0 && (errno == EAGAIN || errno == EINTR);
    uint64_t now_us = clock_mono_us();

    if (!is_open || now_us >= c->deadline_us)
        return api_fail(c->request, 503, "service_unavailable",
                        "The server did not confirm the request. Check the result before you retry");
    (void)poll(&(struct pollfd){.fd = c->fd, .events = events}, 1,
               (int)((c->deadline_us - now_us) / 1000) + 1);
    return true;
}

bool internal_client_send(struct internal_client *c, struct slice bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        ssize_t n = send(c->fd, bytes.data + at, bytes.len - at, MSG_NOSIGNAL);

        if (n > 0)
            at += (size_t)n;
        else if (!wait_to_retry(c, n, POLLOUT))
            return false;
    }
    return true;
}

bool internal_client_receive(struct internal_client *c)
{
    ssize_t n;

    if (c->in.len > RECEIVED_MAX)
        return api_bad(c->request, "The value is too large for the console");
    while ((n = read(c->fd, buf_reserve(&c->in, READ_SIZE), READ_SIZE)) <= 0)
        if (!wait_to_retry(c, n, POLLIN))
            return false;
    buf_advance(&c->in, (size_t)n);
    return true;
}

void internal_client_close(struct internal_client *c)
{
    if (c->fd >= 0)
        close(c->fd);
    buf_fini(&c->in);
}
