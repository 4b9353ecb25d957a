#include "io/wire_connect.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/thread.h"
#include "io/resolver.h"

enum { RESOLVE_POLL_MS = 10, TLS_RECORD_MAX = 16384 };

static uint64_t deadline(const struct wire *w)
{
    return clock_mono_us() + (uint64_t)w->timeout_ms * 1000;
}

static bool has_time(struct wire *w, uint64_t until_us)
{
    return wire_may_wait(w) && (clock_mono_us() < until_us || wire_timed_out(w));
}

static bool await(struct wire *w, short events, uint64_t until_us)
{
    while (has_time(w, until_us))
        if (poll(&(struct pollfd){.fd = w->fd, .events = events}, 1, WIRE_TICK_MS) > 0)
            return true;
    return false;
}

/* ---- TCP ---- */

static bool connect_to(struct wire *w, const struct addrinfo *a)
{
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), err = 0;

    if (fd < 0)
        return wire_fail(w, strerror(errno));
    wire_adopt_socket(w, fd);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(fd, a->ai_addr, a->ai_addrlen) < 0 && errno != EINPROGRESS)
        return wire_fail(w, strerror(errno));
    if (!await(w, POLLOUT, deadline(w)))
        return false;
    (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &err, &(socklen_t){sizeof(err)});
    return err == 0 || wire_fail(w, strerror(err));
}

bool wire_connect(struct wire *w, const char *host, uint16_t port)
{
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
    uint64_t until_us = deadline(w);
    struct resolved found;
    bool connected = false;
    char service[8];

    while (resolver_lookup(host, &found) == ERR_AGAIN && has_time(w, until_us))
        thread_sleep_ms(RESOLVE_POLL_MS);
    (void)wire_fail(w, "the host name cannot be resolved");
    snprintf(service, sizeof(service), "%u", port);
    for (unsigned i = 0; i < found.count && !connected && wire_may_wait(w); i++) {
        struct addrinfo *a;

        if (getaddrinfo(found.ips[i], service, &hints, &a) != 0)
            continue;
        wire_close(w);
        connected = connect_to(w, a);
        freeaddrinfo(a);
    }
    return connected;
}

bool wire_is_loopback(const struct wire *w)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } own = {.v6 = {0}};
    const struct in6_addr *ip = &own.v6.sin6_addr;

    (void)getsockname(w->fd, &own.any, &(socklen_t){sizeof(own)});
    if (own.any.sa_family == AF_INET)
        return ntohl(own.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    return IN6_IS_ADDR_LOOPBACK(ip) || (IN6_IS_ADDR_V4MAPPED(ip) && ip->s6_addr[12] == IN_LOOPBACKNET);
}

/* ---- TLS ---- */

static bool fail_tls(struct wire *w)
{
    long verdict = SSL_get_verify_mode(w->c) == SSL_VERIFY_NONE ? X509_V_OK : SSL_get_verify_result(w->c);
    const char *reason = ERR_reason_error_string(ERR_peek_error());

    if (verdict != X509_V_OK)
        snprintf(w->why, sizeof(w->why), "TLS: the certificate is not trusted: %s",
                 X509_verify_cert_error_string(verdict));
    else
        snprintf(w->why, sizeof(w->why), "TLS: %s", reason != NULL ? reason : "the connection was closed");
    ERR_clear_error();
    return false;
}

/* The poll events that an unsuccessful call waits for. 0: it has failed, and `why` is set. */
static short events_for(struct wire *w, int result)
{
    int why = SSL_get_error(w->c, result);

    if (why == SSL_ERROR_WANT_READ || why == SSL_ERROR_WANT_WRITE)
        return why == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
    (void)fail_tls(w);
    return 0;
}

static ssize_t io_result(struct wire *w, int result)
{
    if (result > 0)
        return result;
    errno = events_for(w, result) != 0 ? EAGAIN : EPROTO;
    return -1;
}

static ssize_t send_tls(struct wire *w, const uint8_t *data, size_t len)
{
    size_t sent = 0;

    while (sent < len) {
        ssize_t n =
            io_result(w, SSL_write(w->c, data + sent, (int)MIN_OF(len - sent, (size_t)TLS_RECORD_MAX)));

        if (n < 0)
            return sent != 0 && errno == EAGAIN ? (ssize_t)sent : n;
        sent += (size_t)n;
    }
    return (ssize_t)sent;
}

/* `len` exceeds a record, so OpenSSL keeps no input that poll would miss. */
static ssize_t receive_tls(struct wire *w, uint8_t *data, size_t len)
{
    return io_result(w, SSL_read(w->c, data, (int)len));
}

static void close_tls(struct wire *w)
{
    SSL_free(w->c);
    close(w->fd);
}

/* Reading a FIFO or a device could block forever. */
static bool is_file(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISREG(st.st_mode);
}

static bool configure(struct wire *w, SSL_CTX *ctx, const struct wire_tls_options *o)
{
    const char *key = o->key != NULL ? o->key : o->certificate;

    SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION);
    SSL_CTX_set_options(ctx, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(ctx, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_verify(ctx, o->verify ? SSL_VERIFY_PEER : SSL_VERIFY_NONE, NULL);
    SSL_CTX_set_default_passwd_cb_userdata(ctx, (void *)""); /* no prompt for an encrypted key */
    if (o->ca == NULL && o->verify)
        SSL_CTX_set_default_verify_paths(ctx);
    if (o->ca != NULL && (!is_file(o->ca) || SSL_CTX_load_verify_file(ctx, o->ca) != 1))
        return wire_fail(w, "TLS: the CA file cannot be loaded");
    if (o->certificate != NULL &&
        (!is_file(o->certificate) || SSL_CTX_use_certificate_chain_file(ctx, o->certificate) != 1))
        return wire_fail(w, "TLS: the certificate file cannot be loaded");
    if (key != NULL && (!is_file(key) || SSL_CTX_use_PrivateKey_file(ctx, key, SSL_FILETYPE_PEM) != 1))
        return wire_fail(w, "TLS: the key file cannot be loaded");
    return true;
}

static bool handshake(struct wire *w, const char *name)
{
    uint64_t until_us = deadline(w);
    int result;

    if (name != NULL && X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(w->c), name) != 1 &&
        (SSL_set1_host(w->c, name) != 1 || SSL_set_tlsext_host_name(w->c, name) != 1))
        return fail_tls(w);
    ERR_clear_error();
    while ((result = SSL_connect(w->c)) != 1) {
        short events = events_for(w, result);

        if (events == 0 || !await(w, events, until_us))
            return false;
    }
    return true;
}

bool wire_start_tls(struct wire *w, const struct wire_tls_options *o)
{
    static const struct wire_transport tls = {send_tls, receive_tls, close_tls};
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());

    CHECK(ctx != NULL);
    if (configure(w, ctx, o)) {
        w->c = SSL_new(ctx);
        w->transport = &tls;
        CHECK(w->c != NULL && SSL_set_fd(w->c, w->fd) == 1);
    }
    SSL_CTX_free(ctx);
    ERR_clear_error();
    return w->c != NULL && handshake(w, o->server_name);
}
