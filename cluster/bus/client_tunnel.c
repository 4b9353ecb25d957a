#include "cluster/bus/client_tunnel.h"

#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/bus/private.h"
#include "cluster/bus/tunnel_header.h"

struct bus_tunnel_dial {
    struct bus *bus; /* borrowed */
    struct bus_tunnel_options options;
    struct connecting *connecting; /* owned; NULL once connected */
    struct conn *conn;             /* borrowed; NULL until then */
    struct hello hello;
    bool sent_proof;
    uint8_t expected_proof[PROOF_SIZE];
};

void bus_handle_tunnels(struct bus *b, bus_tunnel_handler *fn, void *arg)
{
    CHECK(!b->started);
    b->tunnel_handler = fn;
    b->tunnel_arg = arg;
}

/* ---- routes ---- */

struct route {
    char address[HELLO_ADDRESS_MAX + 1], tls_address[HELLO_ADDRESS_MAX + 1];
    enum bus_encryption method;
};

/* A tunnel uses the address and the encryption of a bus connection that is up. */
static bool find_route(struct bus *b, uint32_t node_id, struct route *ret)
{
    bool up = false;

    for (unsigned channel = 0; channel < BUS_CHANNELS && !up; channel++) {
        struct link *l = peer_link(b, node_id, (enum bus_channel)channel);

        if (l == NULL)
            continue;
        mutex_lock(&l->lock);
        up = l->up;
        ret->method = l->up_method;
        memcpy(ret->address, l->reached, sizeof(ret->address));
        memcpy(ret->tls_address, l->reached_as, sizeof(ret->tls_address));
        mutex_unlock(&l->lock);
        link_unref(l);
    }
    return up;
}

bool bus_reaches(struct bus *b, uint32_t node_id)
{
    struct route route;

    return find_route(b, node_id, &route);
}

/* ---- dialing ---- */

void bus_tunnel_cancel(struct bus_tunnel_dial *d)
{
    conn_connect_cancel(d->connecting);
    if (d->conn != NULL) {
        d->conn->session = NULL;
        conn_abort(d->conn, ERR_CLOSED);
    }
    mem_free(d);
}

static void fail(struct bus_tunnel_dial *d)
{
    d->options.failed(d->options.arg);
    bus_tunnel_cancel(d);
}

static void connect_failed(void *arg, int sys_errno)
{
    struct bus_tunnel_dial *d = arg;

    (void)sys_errno;
    d->connecting = NULL;
    fail(d);
}

static int send_hello(struct conn *c)
{
    struct bus_tunnel_dial *d = conn_listener_arg(c);
    struct buf payload = {0};

    d->connecting = NULL;
    d->conn = c;
    c->session = d;
    bus_identity(d->bus, BUS_CONTROL, &d->hello);
    rand_secure(d->hello.nonce, sizeof(d->hello.nonce));
    hello_put(&payload, &d->hello);
    frame_put(conn_out(c), FRAME_TUNNEL, 0, 0, buf_slice(&payload));
    buf_fini(&payload);
    return 0;
}

static bool is_expected_hello(const struct bus_tunnel_dial *d, const struct frame *f)
{
    struct hello theirs;

    return f->type == FRAME_HELLO && hello_get(f->payload, &theirs) == 0 &&
           hello_judge(&d->hello, &theirs) == REFUSAL_NONE && theirs.node_id == d->options.node_id &&
           peers_is_member(d->bus, &theirs);
}

static void send_proof(struct bus_tunnel_dial *d, struct slice their_hello)
{
    struct bus *b = d->bus;
    struct buf text = {0};
    uint8_t proof[PROOF_SIZE];
    const char *secret;

    hello_put(&text, &d->hello);
    tunnel_header_put(&text, &d->options.origin);
    mutex_lock(&b->lock);
    secret = d->options.former_secret && b->former_secret[0] != '\0' ? b->former_secret : b->secret;
    hello_proof(secret, false, buf_slice(&text), their_hello, proof);
    hello_proof(secret, true, buf_slice(&text), their_hello, d->expected_proof);
    mutex_unlock(&b->lock);

    buf_clear(&text);
    buf_put(&text, proof, sizeof(proof));
    tunnel_header_put(&text, &d->options.origin);
    frame_put(conn_out(d->conn), FRAME_PROOF, 0, 0, buf_slice(&text));
    buf_fini(&text);
    d->sent_proof = true;
}

static ssize_t read_handshake(struct conn *c, const uint8_t *data, size_t len)
{
    struct bus_tunnel_dial *d = c->session;
    struct frame f;
    size_t used = 0;
    ssize_t rest;
    int err = frame_decode(data, len, HELLO_FRAME_MAX, &f, &used);

    if (err < 0)
        return err == ERR_MORE ? 0 : err;
    if (!d->sent_proof) {
        if (used != len || !is_expected_hello(d, &f))
            return ERR_AUTH;
        send_proof(d, f.payload);
        return (ssize_t)used;
    }
    if (f.type != FRAME_PROOF || !proof_equal(d->expected_proof, f.payload))
        return ERR_AUTH;
    CHECK(conn_switch(c, d->options.ops, d->options.arg) == 0);
    mem_free(d);
    rest = used == len ? 0 : c->ops->input(c, data + used, len - used);
    return rest < 0 ? rest : (ssize_t)used + rest;
}

static void handshake_closed(struct conn *c, int reason)
{
    (void)reason;
    if (c->session != NULL)
        fail(c->session);
}

struct bus_tunnel_dial *bus_tunnel_dial(struct bus *b, struct worker *w,
                                        const struct bus_tunnel_options *options)
{
    static const struct conn_ops ops = {
        .protocol = CONN_BUS,
        .name = "tunnel",
        .open = send_hello,
        .input = read_handshake,
        .closed = handshake_closed,
        .input_max = HELLO_FRAME_MAX,
    };
    /* No TCP_USER_TIMEOUT: it would also end a tunnel that is under back pressure. */
    struct connect_options o = {.timeout_ms = CONNECT_MS, .ops = &ops, .failed = connect_failed};
    struct bus_tunnel_dial *d;
    struct route route;

    if (!find_route(b, options->node_id, &route))
        return NULL;
    d = mem_zalloc(sizeof(*d));
    d->bus = b;
    d->options = *options;
    o.address = route.address;
    o.tls_address = route.tls_address;
    if (route.method == BUS_BY_SECRET && options->former_secret &&
        encryption_to_dial(b, BUS_BY_FORMER_SECRET) == BUS_BY_FORMER_SECRET)
        route.method = BUS_BY_FORMER_SECRET;
    o.tls = encryption_tls(b, route.method);
    o.arg = d;
    d->connecting = conn_connect(w, &o);
    return d;
}
