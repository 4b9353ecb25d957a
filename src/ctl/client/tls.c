#include "ctl/client/tls.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"

/* Buffer for one direction. */
struct pipe_buf {
    size_t at, len;
    uint8_t data[16384];
};

struct tunnel {
    SSL *ssl;
    int outer, inner; /* to the node; to the program */
    struct pipe_buf up, down;
    bool up_failed;
};

static const char *last_reason(void)
{
    unsigned long e = ERR_peek_error();
    const char *reason = ERR_SYSTEM_ERROR(e) ? strerror(ERR_GET_REASON(e)) : ERR_reason_error_string(e);

    ERR_clear_error();
    return reason != NULL ? reason : "the connection was closed";
}

static void check_loaded(const struct ctl_options *o, int done, const char *option, const char *file)
{
    if (done == 1)
        return;
    fprintf(stderr, "gomsgctl: --%s%s %s: %s\n", o->is_peer ? "peer-" : "", option, file, last_reason());
    exit(EXIT_USAGE);
}

void tunnel_configure(SSL_CTX *ctx, const struct ctl_options *o)
{
    const char *key = o->key != NULL ? o->key : o->cert;

    SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER, NULL);
    if (o->cacert != NULL)
        check_loaded(o, SSL_CTX_load_verify_file(ctx, o->cacert), "cacert", o->cacert);
    else
        SSL_CTX_set_default_verify_paths(ctx);
    if (o->cert != NULL)
        check_loaded(o, SSL_CTX_use_certificate_chain_file(ctx, o->cert), "cert", o->cert);
    if (key != NULL)
        check_loaded(o, SSL_CTX_use_PrivateKey_file(ctx, key, SSL_FILETYPE_PEM), "key", key);
}

static SSL_CTX *context_of(const struct ctl_options *o)
{
    static SSL_CTX *contexts[2]; /* for GoMsg, and for a peer */

    if (contexts[o->is_peer] == NULL) {
        OPENSSL_init_ssl(OPENSSL_INIT_NO_ATEXIT, NULL); /* threads may still use OpenSSL at exit */
        contexts[o->is_peer] = SSL_CTX_new(TLS_client_method());
        CHECK(contexts[o->is_peer] != NULL);
        tunnel_configure(contexts[o->is_peer], o);
    }
    return contexts[o->is_peer];
}

/* Returns the poll events that an SSL call with this `result` needs on the node's socket, or 0 if it
 * failed. */
static short ssl_events(const SSL *ssl, int result)
{
    int why = SSL_get_error(ssl, result);

    return why == SSL_ERROR_WANT_READ ? POLLIN : why == SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
}

/* ---- the thread ---- */

enum { OUTER, INNER };

/* Each forwards bytes until it would block, and adds the events it needs to `fds`. False ends the tunnel. */
static bool move_up(struct tunnel *t, struct pollfd fds[2])
{
    struct pipe_buf *p = &t->up;

    while (!t->up_failed) {
        ssize_t n = p->len != 0 ? (ssize_t)p->len : recv(t->inner, p->data, sizeof(p->data), 0);
        int result;

        if (n <= 0) {
            fds[INNER].events |= POLLIN;
            return n < 0 && errno == EAGAIN;
        }
        p->len = (size_t)n;
        result = SSL_write(t->ssl, p->data, (int)n);
        if (result <= 0) {
            fds[OUTER].events |= ssl_events(t->ssl, result);
            t->up_failed = ssl_events(t->ssl, result) == 0; /* the remaining input may explain why */
            ERR_clear_error();
            break;
        }
        p->len = 0;
    }
    return true;
}

static bool move_down(struct tunnel *t, struct pollfd fds[2])
{
    struct pipe_buf *p = &t->down;

    for (;;) {
        ssize_t n;

        if (p->at == p->len) {
            int result = SSL_read(t->ssl, p->data, sizeof(p->data));

            /* Under TLS 1.3 a client learns only here that its certificate was refused. */
            if (result <= 0 && SSL_get_error(t->ssl, result) == SSL_ERROR_SSL) {
                fprintf(stderr, "gomsgctl: TLS: %s\n", last_reason());
                return false;
            }
            if (result <= 0) {
                fds[OUTER].events |= ssl_events(t->ssl, result);
                return ssl_events(t->ssl, result) != 0;
            }
            p->at = 0;
            p->len = (size_t)result;
        }
        n = send(t->inner, p->data + p->at, p->len - p->at, MSG_NOSIGNAL);
        if (n < 0) {
            fds[INNER].events |= POLLOUT;
            return errno == EAGAIN;
        }
        p->at += (size_t)n;
    }
}

static void tunnel_free(struct tunnel *t)
{
    SSL_free(t->ssl);
    if (t->outer >= 0)
        close(t->outer);
    if (t->inner >= 0)
        close(t->inner);
    mem_free(t);
}

static void *tunnel_main(void *arg)
{
    struct tunnel *t = arg;

    for (;;) {
        struct pollfd fds[2] = {[OUTER] = {.fd = t->outer}, [INNER] = {.fd = t->inner}};

        if (!move_up(t, fds) || !move_down(t, fds))
            break;
        for (int i = OUTER; i <= INNER; i++)
            fds[i].fd = fds[i].events == 0 ? -1 : fds[i].fd; /* else a hangup makes poll spin */
        poll(fds, 2, -1);
    }
    /* Let the program read EOF, and drain its writes so that it gets no SIGPIPE. */
    shutdown(t->inner, SHUT_WR);
    fcntl(t->inner, F_SETFL, 0);
    while (recv(t->inner, t->up.data, sizeof(t->up.data), 0) > 0)
        ;
    tunnel_free(t);
    return NULL;
}

/* ---- setup ---- */

static char *handshake(struct tunnel *t, const char *host, int timeout_ms, bool is_peer)
{
    uint64_t until = clock_mono_us() + (uint64_t)timeout_ms * 1000;
    int result;

    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(t->ssl), host) != 1 &&
        (SSL_set1_host(t->ssl, host) != 1 || SSL_set_tlsext_host_name(t->ssl, host) != 1))
        return mem_printf("TLS: %s", last_reason());
    ERR_clear_error();
    while ((result = SSL_connect(t->ssl)) != 1) {
        struct pollfd p = {.fd = t->outer, .events = ssl_events(t->ssl, result)};
        long verdict = SSL_get_verify_result(t->ssl);
        uint64_t now = clock_mono_us();

        if (verdict != X509_V_OK)
            return mem_printf(TUNNEL_UNTRUSTED, X509_verify_cert_error_string(verdict),
                              is_peer ? "peer-" : "");
        if (p.events == 0)
            return mem_printf("TLS: %s; %s", last_reason(),
                              is_peer ? "is that a TLS port?" : "-s must be a port of resp.tls_listen");
        if (now >= until || poll(&p, 1, (int)((until - now) / 1000) + 1) == 0)
            return mem_strdup("no answer to the TLS handshake");
    }
    return NULL;
}

static char *start_thread(struct tunnel *t, int fd)
{
    pthread_t thread;
    int pair[2], err;

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0)
        return mem_strdup(strerror(errno));
    t->inner = pair[0];
    CHECK(fcntl(t->inner, F_SETFL, O_NONBLOCK) == 0 && dup3(pair[1], fd, O_CLOEXEC) == fd);
    close(pair[1]);
    err = pthread_create(&thread, NULL, tunnel_main, t);
    if (err != 0)
        return mem_strdup(strerror(err));
    pthread_detach(thread);
    return NULL;
}

char *tunnel_open(const struct ctl_options *o, int fd, const char *host, int timeout_ms)
{
    SSL *ssl = SSL_new(context_of(o));
    struct tunnel *t = mem_zalloc(sizeof(*t));
    sigset_t all, old;
    char *why = NULL;

    t->ssl = ssl;
    t->inner = -1;
    t->outer = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (t->outer < 0 || fcntl(t->outer, F_SETFL, O_NONBLOCK) < 0 || ssl == NULL ||
        SSL_set_fd(ssl, t->outer) != 1)
        why = mem_strdup(strerror(errno));
    if (why == NULL) {
        sighandler_t before = signal(SIGPIPE, SIG_IGN);

        why = handshake(t, host, timeout_ms, o->is_peer);
        signal(SIGPIPE, before);
    }
    /* Signals are for the main thread. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    if (why == NULL)
        why = start_thread(t, fd);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (why != NULL)
        tunnel_free(t);
    return why;
}
