/* Proxies HTTPS clients to libmicrohttpd. Each client has two connections, its own and one to libmicrohttpd.
 * Data read from one is written to the other, and closing one closes the other. */
#include "protocols/http/tls_proxy.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "io/listener.h"
#include "protocols/http/http.h"

enum { CONNECTIONS_MIN = 256, WAITING_MAX = 64 << 10, INPUT_MAX = 1 << 20 };

struct http_secure {
    struct workers *workers;   /* owned */
    struct listener *listener; /* owned */
    int arrivals[2];           /* a pipe of struct https_client */
};

/* `session` is the other connection, or NULL if that has closed. */
static ssize_t forward(struct conn *c, const uint8_t *data, size_t len)
{
    struct conn *other = c->session;

    if (other == NULL || conn_closing(other))
        return (ssize_t)len;
    conn_write(other, data, len);
    if (conn_output_full(other))
        conn_pause_input(c);
    return (ssize_t)len;
}

static void drained(struct conn *c)
{
    struct conn *other = c->session;

    if (other != NULL && conn_input_paused(other))
        conn_resume_input(other);
}

static void closed(struct conn *c, int reason)
{
    struct conn *other = c->session;

    if (other == NULL)
        return;
    other->session = NULL;
    conn_close_soon(other, reason);
}

#define RELAY_OPS(opener)                                                                                    \
    {                                                                                                        \
        .protocol = CONN_HTTP, .name = "http", .open = (opener), .input = forward, .writable = drained,      \
        .closed = closed, .input_max = INPUT_MAX, .output_soft_max = WAITING_MAX                             \
    }

static const struct conn_ops inner_ops = RELAY_OPS(NULL);

static int on_accept(struct conn *c)
{
    struct http_secure *s = conn_listener_arg(c);
    struct https_client a = {.local = conn_peer_is_loopback(c), .peer_len = sizeof(a.peer)};
    struct conn *inner;
    int pair[2], err;

    if (getpeername(conn_fd(c), (struct sockaddr *)&a.peer, &a.peer_len) < 0 ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) < 0)
        return err_from_errno(errno);
    a.fd = pair[1];
    if (write(s->arrivals[1], &a, sizeof(a)) != sizeof(a)) {
        close(pair[0]);
        close(pair[1]);
        return ERR_BUSY;
    }
    err = conn_adopt(c->worker, pair[0], &inner_ops, NULL, &inner);
    if (err < 0)
        return err;
    inner->session = c;
    c->session = inner;
    return 0;
}

static const struct conn_ops client_ops = RELAY_OPS(on_accept);

int http_secure_start(const char *address, struct tls *tls, const struct listener_policy *policy,
                      struct http_secure **ret)
{
    struct http_secure *s = mem_zalloc(sizeof(*s));
    const struct listener_options o = {
        .address = address,
        .ops = &client_ops,
        .arg = s,
        .max_connections = MAX_OF(http_connection_limit(), (unsigned)CONNECTIONS_MIN),
        .tls = tls,
        .policy = *policy,
    };
    int err;

    if (pipe2(s->arrivals, O_NONBLOCK | O_CLOEXEC) < 0) {
        mem_free(s);
        return ERR_NOFILE;
    }
    err = workers_new(&(struct workers_options){.count = 1}, &s->workers);
    if (err == 0)
        err = listener_open(s->workers, &o, &s->listener);
    if (err == 0)
        err = workers_start(s->workers);
    if (err < 0)
        http_secure_stop(s);
    else
        *ret = s;
    return err;
}

void http_secure_stop(struct http_secure *s)
{
    struct https_client a;

    if (s == NULL)
        return;
    if (s->workers != NULL)
        workers_stop(s->workers);
    listener_close(s->listener);
    workers_free(s->workers);
    while (http_secure_next(s, &a))
        close(a.fd);
    close(s->arrivals[0]);
    close(s->arrivals[1]);
    mem_free(s);
}

uint16_t http_secure_port(const struct http_secure *s)
{
    return listener_port(s->listener);
}

int http_secure_fd(const struct http_secure *s)
{
    return s->arrivals[0];
}

bool http_secure_next(struct http_secure *s, struct https_client *ret)
{
    return read(s->arrivals[0], ret, sizeof(*ret)) == sizeof(*ret);
}
