/* The TLS handshake. Both I/O watchers of the connection call into this file until it completes.
 *
 *   accepted   1. peek at the first bytes; a plaintext client gets an error in its own protocol
 *              2. run OpenSSL step by step; the protocol does not know the connection yet
 *              3. call `open`, which can read the peer's certificate
 *   dialled    `open` is called first, and output waits as if the socket were full
 *
 * An unauthenticated peer's cost is bounded. It gets no session before its first byte, at most
 * tls.handshake_timeout, a share of each loop iteration, and one of the worker's handshake slots, which it
 * loses quickly if others are waiting. */
#include <errno.h>
#include <openssl/x509v3.h>
#include <poll.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/protocol_mismatch.h"
#include "io/tls_private.h"

enum {
    STEPS_PER_ITERATION = 16, /* each up to a millisecond; the rest wait for the next iteration */
    HANDSHAKES_MAX = 512,
    SLOT_GRACE_US = 2000000,
    WAITED_US = 100000,
    RECORD_HANDSHAKE = 22,
};

void tls_handshake_leave(struct tls_conn *t)
{
    if (!list_linked(&t->handshake))
        return;
    list_remove(&t->handshake);
    t->conn->pub.worker->handshake_count--;
}

static void watch(struct conn_impl *c, bool reading, bool writing)
{
    struct ev_loop *loop = c->pub.worker->loop;

    c->pub.worker->watchers_changed = true;
    (reading ? ev_io_start : ev_io_stop)(loop, &c->rio);
    (writing ? ev_io_start : ev_io_stop)(loop, &c->wio);
}

static void log_failure(struct conn_impl *c, const char *why)
{
    char peer[128];

    atomic_fetch_add_explicit(&c->tls->tls->failed, 1, memory_order_relaxed);
    conn_peer_text(&c->pub, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "a TLS handshake failed", "protocol=%s peer=%s why=\"%s\"", c->pub.ops->name, peer,
               why);
}

/* Drops TLS from an accepted connection, which has no output yet. */
static void go_plain(struct conn_impl *c)
{
    tls_conn_free(c->tls);
    c->tls = NULL;
    conn_watch_as_usual(c);
    watch(c, true, false);
}

static void fail(struct conn_impl *c, int ssl_error)
{
    struct tls_conn *t = c->tls;

    tls_set_failure(t, ssl_error);
    if (t->dialled) { /* the dialer reports it and retries */
        conn_abort(&c->pub, ERR_AUTH);
        return;
    }
    log_failure(c, t->failure != NULL ? t->failure : "the peer hung up");
    /* Closing at once would reset the connection, and the peer might not read the alert. */
    go_plain(c);
    conn_close_soon(&c->pub, ERR_AUTH);
}

/* A ticket is renewed on each use, but must not outlive the peer's certificate. */
static bool resumed_too_late(const SSL *ssl)
{
    const X509 *peer = SSL_get0_peer_certificate(ssl);

    return SSL_session_reused(ssl) && peer != NULL && X509_cmp_current_time(X509_get0_notAfter(peer)) <= 0;
}

static void succeed(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;

    if (resumed_too_late(t->ssl)) {
        log_failure(c, "the certificate of the resumed session has expired");
        conn_abort(&c->pub, ERR_AUTH);
        return;
    }
    tls_handshake_leave(t);
    t->established = true;
    t->kernel_sends = BIO_get_ktls_send(SSL_get_wbio(t->ssl));
    tls_use_own_bio(t);
    atomic_fetch_add_explicit(SSL_session_reused(t->ssl) ? &t->tls->resumed : &t->tls->full, 1,
                              memory_order_relaxed);
    atomic_fetch_add_explicit(&t->tls->in_kernel, t->kernel_sends, memory_order_relaxed);
    conn_watch_as_usual(c);
    watch(c, true, false);
    tls_read_on(c);
    if (t->dialled)
        output_ready(c);
    else
        conn_begin(c);
}

/* Returns false if no slot is free. The watchers then stay stopped until the timer wheel's next check. */
static bool acquire_slot(struct conn_impl *c)
{
    struct worker *w = c->pub.worker;

    if (w->handshake_count >= HANDSHAKES_MAX) {
        struct tls_conn *oldest = LIST_ENTRY(w->handshakes.next, struct tls_conn, handshake);

        if (w->now_us - oldest->conn->pub.last_input_us < SLOT_GRACE_US) {
            watch(c, false, false);
            return false;
        }
        log_failure(oldest->conn, "it is slow, and many others wait");
        tls_handshake_leave(oldest);
        conn_abort(&oldest->conn->pub, ERR_LIMIT);
    }
    c->pub.last_input_us = w->now_us;
    list_push_back(&w->handshakes, &c->tls->handshake);
    w->handshake_count++;
    return true;
}

/* In a connection storm, many clients give up while their hello is queued. Signing for them would delay the
 * others until they give up too. */
static bool has_hung_up(const struct conn_impl *c)
{
    return c->pub.worker->now_us > c->pub.opened_us + WAITED_US &&
           poll(&(struct pollfd){.fd = c->fd, .events = POLLRDHUP}, 1, 0) > 0;
}

/* Returns true if a ClientHello is arriving and OpenSSL is ready for it. */
static bool peek_first_bytes(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;
    uint8_t first[512];
    ssize_t n = recv(c->fd, first, sizeof(first), MSG_PEEK | MSG_DONTWAIT);

    if (n <= 0) { /* probes connect and hang up; do not log them */
        if (n == 0 || (errno != EAGAIN && errno != EINTR))
            conn_abort(&c->pub, ERR_CLOSED);
        return false;
    }
    if (first[0] != RECORD_HANDSHAKE && t->use == TLS_FOR_NODES_OR_PLAIN) {
        go_plain(c);
        conn_begin(c);
        return false;
    }
    if (first[0] != RECORD_HANDSHAKE) {
        atomic_fetch_add_explicit(&t->tls->failed, 1, memory_order_relaxed);
        go_plain(c);
        conn_refuse_plain(&c->pub, first, (size_t)n);
        return false;
    }
    if (has_hung_up(c)) {
        log_failure(c, "the peer hung up");
        conn_abort(&c->pub, ERR_CLOSED);
        return false;
    }
    if (!acquire_slot(c))
        return false;
    if (!tls_session_begin(t)) {
        fail(c, SSL_ERROR_SSL);
        return false;
    }
    SSL_set_accept_state(t->ssl);
    return true;
}

static bool may_step(struct worker *w)
{
    if (w->handshake_turn != w->stats.turns) {
        w->handshake_turn = w->stats.turns;
        w->handshake_steps = 0;
    }
    return w->handshake_steps++ < STEPS_PER_ITERATION;
}

static void step(struct ev_loop *loop, ev_io *watcher, int revents)
{
    struct conn_impl *c = watcher->data;
    int result;

    (void)loop;
    (void)revents;
    if (c->closing)
        conn_abort(&c->pub, c->reason);
    /* The listener's owner does not know this connection and may have freed the argument for `open`. */
    if (c->listener != NULL && listener_is_closed(c->listener))
        conn_abort(&c->pub, ERR_CANCELLED);
    if (c->dead || !may_step(c->pub.worker))
        return;
    ERR_clear_error();
    if (c->tls->ssl == NULL && !peek_first_bytes(c))
        return;
    errno = 0;
    result = SSL_get_error(c->tls->ssl, SSL_do_handshake(c->tls->ssl));
    if (result == SSL_ERROR_NONE)
        succeed(c);
    else if (result == SSL_ERROR_WANT_READ || result == SSL_ERROR_WANT_WRITE)
        watch(c, result == SSL_ERROR_WANT_READ, result == SSL_ERROR_WANT_WRITE);
    else
        fail(c, result);
}

static void begin(struct conn_impl *c, struct tls *tls, enum tls_use use)
{
    tls_attach(c, tls_conn_new(tls, use));
    ev_set_cb(&c->rio, step);
    ev_set_cb(&c->wio, step);
}

void tls_accept(struct conn_impl *c, struct tls *tls, enum tls_use use)
{
    begin(c, tls, use);
    watch(c, true, false);
}

void tls_dial(struct conn_impl *c, struct tls *tls, const char *host)
{
    struct tls_conn *t;

    begin(c, tls, TLS_FOR_NODES);
    t = c->tls;
    t->dialled = true;
    c->write_blocked = true;
    c->blocked_us = c->pub.worker->now_us;
    if (!tls_session_begin(t) || (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(t->ssl), host) != 1 &&
                                  SSL_set1_host(t->ssl, host) != 1)) {
        fail(c, SSL_ERROR_SSL);
        return;
    }
    /* Also with a pre-shared key, or any server could answer with a certificate instead. */
    SSL_set_verify(t->ssl, SSL_VERIFY_PEER, SSL_get_verify_callback(t->ssl));
    SSL_set_connect_state(t->ssl);
    watch(c, false, true);
}

bool tls_look_at_handshake(struct conn_impl *c, uint64_t now)
{
    struct tls_conn *t = c->tls;

    if (t->established)
        return false;
    if (now - c->pub.opened_us > t->tls->options.handshake_timeout_ms * 1000ull) {
        log_failure(c, "it did not finish within tls.handshake_timeout");
        conn_abort(&c->pub, ERR_TIMEOUT);
    } else if (t->ssl == NULL) {
        watch(c, true, false); /* it may be waiting for a slot */
    }
    return true;
}
