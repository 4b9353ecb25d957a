/* TLS reads and writes with the return values and errno of recv and send, so that conn.c and output.c need no
 * special cases.
 *
 * Reading: OpenSSL reads ahead, and poll does not report its buffered data. A read that leaves data buffered
 * is repeated at the end of the loop iteration, before the hooks, which protocols expect to run between their
 * input and output.
 *
 * Writing: a partially written record does not count as sent. Its bytes stay at the head of the output, so
 * the next write starts with the same bytes and is at least as long, as OpenSSL requires. With kTLS, output
 * uses the plaintext path, including sendfile. */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "io/certificate_name.h"
#include "io/listener.h"
#include "io/principal_rules.h"
#include "io/tls_private.h"

enum { RECORD_MAX = 16384 };

/* ---- lifecycle ---- */

struct tls_conn *tls_conn_new(struct tls *tls, enum tls_use use)
{
    struct tls_conn *t = mem_zalloc(sizeof(*t));

    t->tls = tls;
    t->use = use;
    return t;
}

void tls_conn_free(struct tls_conn *t)
{
    if (t == NULL)
        return;
    tls_handshake_leave(t);
    list_remove(&t->unread);
    SSL_free(t->ssl);
    tls_set_unref(t->set);
    mem_free(t->failure);
    mem_free(t);
}

struct tls_conn *tls_detach(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;

    CHECK(t->established && !t->write_begun);
    list_remove(&t->unread);
    t->conn = NULL;
    c->tls = NULL;
    return t;
}

void tls_attach(struct conn_impl *c, struct tls_conn *t)
{
    c->tls = t;
    t->conn = c;
    tls_read_on(c);
}

/* A full socket would lose close_notify. kTLS also accepts a last record that it cannot send yet, which
 * shutdown(2) would discard. */
bool tls_has_room_to_end(const struct conn_impl *c)
{
    return poll(&(struct pollfd){.fd = c->fd, .events = POLLOUT}, 1, 0) != 0;
}

void tls_say_end(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;

    if (!t->established || t->error != 0 || t->write_begun ||
        (SSL_get_shutdown(t->ssl) & SSL_SENT_SHUTDOWN) != 0)
        return;
    SSL_shutdown(t->ssl); /* lost if the socket is full; the FIN must suffice */
    tls_clear_errors();
}

void tls_omit_end(struct conn_impl *c)
{
    if (c->tls->ssl != NULL)
        SSL_set_quiet_shutdown(c->tls->ssl, 1);
}

void tls_set_failure(struct tls_conn *t, int ssl_error)
{
    long verdict = t->ssl == NULL ? X509_V_OK : SSL_get_verify_result(t->ssl);
    const char *words;

    t->error = ssl_error == SSL_ERROR_SSL                     ? EPROTO
               : ssl_error == SSL_ERROR_SYSCALL && errno != 0 ? errno
                                                              : ECONNRESET;
    if (t->error != EPROTO) {
        ERR_clear_error();
        return;
    }
    words = tls_last_error();
    mem_free(t->failure);
    t->failure = verdict == X509_V_OK ? mem_strdup(words)
                                      : mem_printf("%s: %s", words, X509_verify_cert_error_string(verdict));
}

/* ---- the socket ----
 *
 * OpenSSL's own BIO sends each record as a separate TCP segment, and uses read and write, which cost more than
 * recv and send. */

static BIO_METHOD *socket_method; /* never freed */

static int finish_io(BIO *bio, ssize_t result, int direction)
{
    BIO_clear_retry_flags(bio);
    if (result < 0 && (errno == EAGAIN || errno == EINTR))
        BIO_set_flags(bio, direction | BIO_FLAGS_SHOULD_RETRY);
    return (int)result;
}

static int socket_read(BIO *bio, char *to, int size)
{
    struct tls_conn *t = BIO_get_data(bio);
    ssize_t n = sock_read_plain(t->conn, to, (size_t)size, 0);

    t->socket_ended = n == 0;
    return finish_io(bio, n, BIO_FLAGS_READ);
}

static int socket_write(BIO *bio, const char *from, int len)
{
    const struct tls_conn *t = BIO_get_data(bio);
    struct iovec iov = {(void *)(uintptr_t)from, (size_t)len};

    return finish_io(bio, sock_write_plain(t->conn, &iov, 1, -1, 0, t->more_follows), BIO_FLAGS_WRITE);
}

static long socket_control(BIO *bio, int command, long number, void *pointer)
{
    const struct tls_conn *t = BIO_get_data(bio);

    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH || (command == BIO_CTRL_EOF && t->socket_ended);
}

static void make_socket_method(void)
{
    socket_method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "gomsg socket");
    CHECK(socket_method != NULL && BIO_meth_set_read(socket_method, socket_read) == 1 &&
          BIO_meth_set_write(socket_method, socket_write) == 1 &&
          BIO_meth_set_ctrl(socket_method, socket_control) == 1);
}

void tls_use_own_bio(struct tls_conn *t)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    BIO *bio;

    if (t->kernel_sends || BIO_get_ktls_recv(SSL_get_rbio(t->ssl)))
        return;
    CHECK(pthread_once(&once, make_socket_method) == 0);
    bio = BIO_new(socket_method);
    CHECK(bio != NULL);
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
}

/* ---- reading ---- */

void tls_read_on(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;

    if (t->established && !list_linked(&t->unread) && (t->ended || t->error != 0 || SSL_has_pending(t->ssl)))
        list_push_back(&c->pub.worker->unread, &t->unread);
}

void tls_run_unread(struct worker *w)
{
    struct list *n;

    /* The list lives in the worker, so that a nested loop inside one connection's input can serve the
     * others. */
    if (!list_empty(&w->unread))
        list_splice(&w->reading, &w->unread);
    while ((n = list_pop_front(&w->reading)) != NULL) {
        struct conn_impl *c = LIST_ENTRY(n, struct tls_conn, unread)->conn;

        if (ev_is_active(&c->rio)) /* else restarting the watcher calls tls_read_on */
            ev_invoke(w->loop, &c->rio, EV_READ);
    }
    conn_run_ahead(w);
}

/* Handles a read that returned no data. Returns true if it only has to wait for the socket. */
static bool read_must_wait(struct conn_impl *c)
{
    struct tls_conn *t = c->tls;
    int why = SSL_get_error(t->ssl, 0);

    if (why == SSL_ERROR_WANT_WRITE && t->write_begun) {
        /* Our answer to a key update is stuck. The socket stays readable, which would spin. */
        t->read_waits = true;
        ev_io_stop(c->pub.worker->loop, &c->rio);
    } else if (why == SSL_ERROR_ZERO_RETURN) {
        t->ended = true;
    } else if (why != SSL_ERROR_WANT_READ) {
        tls_set_failure(t, why);
    }
    return !t->ended && t->error == 0;
}

ssize_t tls_read(struct conn_impl *c, void *data, size_t n, bool peek)
{
    struct tls_conn *t = c->tls;
    size_t got = 0, part;
    bool waits = false;

    tls_clear_errors();
    while (got < n && !t->ended && t->error == 0) {
        if (!(peek ? SSL_peek_ex : SSL_read_ex)(t->ssl, (uint8_t *)data + got, n - got, &part)) {
            waits = read_must_wait(c);
            break;
        }
        got += part;
        /* After a short record the socket is probably empty, so skip another read. */
        if (peek || (part < RECORD_MAX && !SSL_has_pending(t->ssl)))
            break;
    }
    if (got > 0) {
        if (!waits)
            tls_read_on(c);
        return (ssize_t)got;
    }
    errno = t->error != 0 ? t->error : EAGAIN;
    return t->ended ? 0 : -1;
}

/* ---- writing ---- */

static bool write_record(struct conn_impl *c, const void *data, size_t n, bool more)
{
    struct tls_conn *t = c->tls;
    size_t written;
    int why;

    t->more_follows = more;
    t->write_begun = !SSL_write_ex(t->ssl, data, n, &written);
    t->more_follows = false;
    if (!t->write_begun)
        return true;
    why = SSL_get_error(t->ssl, 0);
    if (why != SSL_ERROR_WANT_WRITE)
        tls_set_failure(t, why);
    errno = t->error != 0 ? t->error : EAGAIN;
    return false;
}

static ssize_t write_file(struct conn_impl *c, int file, uint64_t pos, size_t len)
{
    uint8_t record[RECORD_MAX];
    size_t done = 0;

    while (done < len) {
        ssize_t n = pread(file, record, MIN_OF(len - done, sizeof(record)), (off_t)(pos + done));

        if (n <= 0 || !write_record(c, record, (size_t)n, done + (size_t)n < len))
            return done > 0 ? (ssize_t)done : n == 0 ? 0 : -1;
        done += (size_t)n;
    }
    return (ssize_t)done;
}

/* Coalesces short buffers, because each record costs a system call. */
static ssize_t write_memory(struct conn_impl *c, const struct iovec *iov, int count)
{
    uint8_t record[RECORD_MAX];
    size_t done = 0, at = 0; /* `at` in iov[i] */

    for (int i = 0; i < count;) {
        bool in_place = iov[i].iov_len - at >= RECORD_MAX || i == count - 1;
        const uint8_t *from = in_place ? (const uint8_t *)iov[i].iov_base + at : record;
        size_t len = 0;

        while (i < count && len < RECORD_MAX) {
            size_t part = MIN_OF(iov[i].iov_len - at, RECORD_MAX - len);

            if (!in_place)
                memcpy(record + len, (const uint8_t *)iov[i].iov_base + at, part);
            len += part;
            at += part;
            if (at == iov[i].iov_len) {
                i++;
                at = 0;
            }
        }
        if (!write_record(c, from, len, i < count))
            return done > 0 ? (ssize_t)done : -1;
        done += len;
    }
    return (ssize_t)done;
}

ssize_t tls_write(struct conn_impl *c, struct iovec *iov, int count, int file, uint64_t pos, bool more)
{
    struct tls_conn *t = c->tls;

    if (!t->established || t->error != 0) {
        errno = t->error != 0 ? t->error : ENOTCONN;
        return -1;
    }
    if (t->kernel_sends)
        return sock_write_plain(c, iov, count, file, pos, more);
    if (t->read_waits) {
        t->read_waits = false;
        if (!c->read_stopped)
            watcher_start(c->pub.worker, &c->rio);
        tls_read_on(c);
    }
    tls_clear_errors();
    return count == 0 ? write_file(c, file, pos, iov[0].iov_len) : write_memory(c, iov, count);
}

/* ---- peer identity ---- */

bool conn_is_tls(const struct conn *conn)
{
    const struct conn_impl *c = conn_impl(conn);

    return c->origin != NULL ? c->origin->is_tls : c->tls != NULL;
}

const char *conn_tls_failure(const struct conn *conn)
{
    const struct tls_conn *t = conn_impl(conn)->tls;

    return t == NULL ? NULL : t->failure;
}

bool conn_peer_has_certificate(const struct conn *conn)
{
    const struct tls_conn *t = conn_impl(conn)->tls;

    return t != NULL && t->established && SSL_get0_peer_certificate(t->ssl) != NULL;
}

bool conn_peer_certificate_name(const struct conn *conn, char *text, size_t size)
{
    const struct tls_conn *t = conn_impl(conn)->tls;
    X509 *peer = t == NULL || !t->established ? NULL : SSL_get0_peer_certificate(t->ssl);
    const struct conn_origin *origin = conn_get_origin(conn);
    const struct listener_policy *policy = conn_listener_policy(conn);
    struct buf name = {0};
    bool ok;

    if (origin != NULL) /* the socket's certificate belongs to the relaying node */
        return origin->certificate[0] != '\0' &&
               (size_t)snprintf(text, size, "%s", origin->certificate) < size;
    if (peer == NULL || SSL_get_verify_result(t->ssl) != X509_V_OK)
        return false;
    if (policy == NULL || policy->principal == 0)
        ok = certificate_name(peer, t->tls->options.principal, &name) &&
             principal_rules_apply(t->tls->principal_rules, buf_slice(&name), text, size);
    else
        ok = certificate_name(peer, (enum tls_principal)(policy->principal - 1), &name) && name.len != 0 &&
             name.len < size && snprintf(text, size, "%.*s", (int)name.len, (const char *)name.data) > 0;
    buf_fini(&name);
    return ok;
}
