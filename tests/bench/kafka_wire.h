/* Kafka's wire for the load driver: requests in their old encoding, and connections with or without TLS. */
#ifndef BENCH_KAFKA_WIRE_H
#define BENCH_KAFKA_WIRE_H

#include <fcntl.h>
#include <openssl/ssl.h>

#include "tests/bench/load.h"

/* ---- requests ---- */

struct out {
    uint8_t *b;
    size_t n;
};

static inline void put8(struct out *o, int v)
{
    o->b[o->n++] = (uint8_t)v;
}
static inline void put16(struct out *o, int v)
{
    be16_put(o->b + o->n, (uint16_t)v);
    o->n += 2;
}
static inline void put32(struct out *o, int64_t v)
{
    be32_put(o->b + o->n, (uint32_t)v);
    o->n += 4;
}
static inline void put64(struct out *o, int64_t v)
{
    be64_put(o->b + o->n, (uint64_t)v);
    o->n += 8;
}
static inline void put_str(struct out *o, const char *s)
{
    put16(o, (int)strlen(s));
    memcpy(o->b + o->n, s, strlen(s));
    o->n += strlen(s);
}
static inline void begin(struct out *o, int api, int version, int correlation)
{
    o->n = 0;
    put32(o, 0);
    put16(o, api);
    put16(o, version);
    put32(o, correlation);
    put_str(o, "load");
}
static inline void finish(struct out *o)
{
    be32_put(o->b, (uint32_t)(o->n - 4));
}

/* ---- answers ---- */

struct in {
    int fd;
    uint8_t *b;
    size_t n, room;
    SSL *tls; /* NULL: plain; else the socket does not block */
};

/* TLS 1.3 with AES-128-GCM; the server's certificate is not looked at. */
static inline void tls_begin(struct in *in)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());

    SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256");
    in->tls = SSL_new(context);
    SSL_CTX_free(context);
    if (SSL_set_fd(in->tls, in->fd) != 1 || SSL_connect(in->tls) != 1 ||
        fcntl(in->fd, F_SETFL, O_NONBLOCK) != 0)
        die("the TLS handshake failed");
}

static inline void tls_wait(struct in *in, int ms)
{
    int why = SSL_get_error(in->tls, 0);

    if (why != SSL_ERROR_WANT_READ && why != SSL_ERROR_WANT_WRITE)
        die("the server closed the connection");
    if (ms != 0)
        poll(&(struct pollfd){.fd = in->fd, .events = why == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT}, 1, ms);
}

static inline bool tls_fill(struct in *in, bool waits)
{
    size_t before = in->n, n;

    while (in->n < in->room) {
        if (SSL_read_ex(in->tls, in->b + in->n, in->room - in->n, &n) != 1) {
            tls_wait(in, waits && in->n == before ? 1000 : 0);
            break;
        }
        in->n += n;
    }
    return in->n != before;
}

static inline void say(struct in *in, const void *data, size_t len)
{
    size_t n;

    if (in->tls == NULL)
        send_all(in->fd, data, len);
    while (in->tls != NULL && SSL_write_ex(in->tls, data, len, &n) != 1)
        tls_wait(in, 1000);
}

static inline bool in_fill(struct in *in, int flags)
{
    ssize_t n;

    if (in->tls != NULL)
        return tls_fill(in, flags == 0);
    n = recv(in->fd, in->b + in->n, in->room - in->n, flags);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return false;
    if (n <= 0)
        die("the server closed the connection");
    in->n += (size_t)n;
    return true;
}

/* Length of the whole answer at the front, or 0 when it is not all there. */
static inline size_t in_answer(struct in *in)
{
    size_t len;

    if (in->n < 4)
        return 0;
    len = (size_t)be32_get(in->b) + 4;
    if (len > in->room) {
        in->b = realloc(in->b, len);
        in->room = len;
    }
    return in->n >= len ? len : 0;
}

static inline void in_drop(struct in *in, size_t len)
{
    memmove(in->b, in->b + len, in->n - len);
    in->n -= len;
}

struct reader {
    const uint8_t *p, *end;
};

static inline int64_t get(struct reader *r, int bytes)
{
    int64_t v = bytes == 1   ? (int8_t)r->p[0]
                : bytes == 2 ? (int16_t)be16_get(r->p)
                : bytes == 4 ? (int32_t)be32_get(r->p)
                             : (int64_t)be64_get(r->p);

    r->p += bytes;
    if (r->p > r->end)
        die("an answer is cut short");
    return v;
}
static inline void skip_str(struct reader *r)
{
    int64_t n = get(r, 2);

    if (n > 0)
        r->p += n;
}

/* Sends a request and waits for its answer, which stays readable until the connection is used again. */
static inline struct reader ask(struct in *in, struct out *o)
{
    size_t len;

    finish(o);
    say(in, o->b, o->n);
    while ((len = in_answer(in)) == 0)
        in_fill(in, 0);
    in->n = 0;
    return (struct reader){in->b + 8, in->b + len};
}

#endif
