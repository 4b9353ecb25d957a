/* The header is read before the TLS handshake and before the protocol knows the connection. It is mandatory:
 * if it were optional, a client behind a proxy that sends none could supply its own. */
#include "io/proxy_accept.h"

#include <errno.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/internal.h"
#include "io/proxy_header.h"

enum { HEADER_TIMEOUT_US = 10000000, PEEK_BYTES = 1024 };

void workers_add_proxy_network(struct workers *ws, const struct ip_network *network)
{
    CHECK(!ws->started);
    ws->proxy_networks = mem_realloc(ws->proxy_networks, (ws->proxy_network_count + 1) * sizeof(*network));
    ws->proxy_networks[ws->proxy_network_count++] = *network;
}

static bool comes_from_proxy(const struct conn_impl *c)
{
    const struct workers *ws = c->pub.worker->set;
    enum conn_protocol protocol = c->pub.ops->protocol;
    uint8_t ip[16];

    if (c->peer_family == AF_UNIX ||
        (protocol != CONN_RESP && protocol != CONN_KAFKA && protocol != CONN_AMQP))
        return false;
    conn_peer_ip(&c->pub, ip);
    for (unsigned i = 0; i < ws->proxy_network_count; i++)
        if (ip_network_contains(&ws->proxy_networks[i], ip))
            return true;
    return false;
}

static void reject(struct conn_impl *c, int err)
{
    char peer[128];

    conn_peer_text(&c->pub, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "connection closed: no valid PROXY protocol header",
               "protocol=%s peer=%s err=%s option=security.proxy_networks", c->pub.ops->name, peer,
               err_name(err));
    conn_abort(&c->pub, err);
}

/* Moves the available part of the header to c->in. Later bytes stay in the socket, where TLS expects them. */
static int read_header(struct conn_impl *c, struct sockaddr_storage *ret_client)
{
    uint8_t chunk[PEEK_BYTES];
    size_t before = c->in.len;
    ssize_t n = recv(c->fd, chunk, sizeof(chunk), MSG_PEEK | MSG_DONTWAIT);
    int result;

    if (n <= 0)
        return n < 0 && (errno == EAGAIN || errno == EINTR) ? ERR_MORE : ERR_CLOSED;
    buf_put(&c->in, chunk, (size_t)n);
    result = proxy_header_parse(buf_slice(&c->in), ret_client);
    if (result >= 0)
        n = result - (ssize_t)before;
    return recv(c->fd, chunk, (size_t)n, MSG_DONTWAIT) == n ? result : ERR_CLOSED;
}

static void finish(struct conn_impl *c, const struct sockaddr_storage *client)
{
    const struct listener_options *options = c->after_proxy_header;

    c->after_proxy_header = NULL;
    buf_fini(&c->in);
    if (client->ss_family != AF_UNSPEC)
        conn_speak_for(&c->pub, client);
    c->local = false; /* a loopback address in the header refers to the proxy's machine */
    conn_watch_as_usual(c);
    conn_begin_accepted(c, options);
}

static void on_readable(struct ev_loop *loop, ev_io *watcher, int revents)
{
    struct conn_impl *c = watcher->data;
    struct sockaddr_storage client = {0};
    int result;

    (void)loop;
    (void)revents;
    /* The listener's owner does not know this connection and may have freed the argument for `open`. */
    result = c->dead || listener_is_closed(c->listener) ? ERR_CANCELLED : read_header(c, &client);
    if (result >= 0)
        finish(c, &client);
    else if (result == ERR_MALFORMED)
        reject(c, result);
    else if (result != ERR_MORE)
        conn_abort(&c->pub, result);
}

bool proxy_accept(struct conn_impl *c, const struct listener_options *options)
{
    if (c->pub.worker->stopping || !comes_from_proxy(c))
        return false;
    c->after_proxy_header = options;
    ev_set_cb(&c->rio, on_readable);
    watcher_start(c->pub.worker, &c->rio);
    return true;
}

bool proxy_check_timeout(struct conn_impl *c, uint64_t now_us)
{
    if (c->after_proxy_header == NULL)
        return false;
    if (now_us > c->pub.opened_us + HEADER_TIMEOUT_US)
        reject(c, ERR_TIMEOUT);
    return true;
}
