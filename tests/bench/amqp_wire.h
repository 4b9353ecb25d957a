/* What the AMQP drivers share: frames, a connection with channel 1 open, and the methods that both send. */
#ifndef BENCH_AMQP_WIRE_H
#define BENCH_AMQP_WIRE_H

#include "tests/bench/load.h"

#define FRAME_MAX 131072

struct out {
    uint8_t b[1024];
    size_t n;
};

static inline void put8(struct out *o, unsigned v)
{
    o->b[o->n++] = (uint8_t)v;
}
static inline void put16(struct out *o, unsigned v)
{
    be16_put(o->b + o->n, (uint16_t)v);
    o->n += 2;
}
static inline void put32(struct out *o, uint32_t v)
{
    be32_put(o->b + o->n, v);
    o->n += 4;
}
static inline void put_short(struct out *o, const char *s)
{
    put8(o, (unsigned)strlen(s));
    memcpy(o->b + o->n, s, strlen(s));
    o->n += strlen(s);
}
static inline void begin_method(struct out *o, unsigned channel, unsigned class_id, unsigned method_id)
{
    o->n = 0;
    put8(o, 1);
    put16(o, channel);
    put32(o, 0);
    put16(o, class_id);
    put16(o, method_id);
}
static inline void end_frame(struct out *o)
{
    be32_put(o->b + 3, (uint32_t)(o->n - 7));
    put8(o, 0xCE);
}

static inline void send_method(int fd, struct out *o)
{
    end_frame(o);
    send_all(fd, o->b, o->n);
}

struct in {
    int fd;
    uint8_t *b;
    size_t start, end, room;
};

static inline void in_init(struct in *in, int fd)
{
    *in = (struct in){.fd = fd, .room = 4 << 20, .b = malloc(4 << 20)};
}

/* Reads what is there; false when nothing was. */
static inline bool in_fill(struct in *in, bool wait)
{
    ssize_t n;

    if (in->start > 0) {
        memmove(in->b, in->b + in->start, in->end - in->start);
        in->end -= in->start;
        in->start = 0;
    }
    n = recv(in->fd, in->b + in->end, in->room - in->end, wait ? 0 : MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return false;
    if (n <= 0)
        die("the server closed the connection");
    in->end += (size_t)n;
    return true;
}

struct frame {
    unsigned type, channel;
    const uint8_t *p;
    size_t len;
};

static inline bool in_frame(struct in *in, struct frame *f)
{
    size_t have = in->end - in->start;
    uint8_t *h = in->b + in->start;

    if (have < 8)
        return false;
    f->len = be32_get(h + 3);
    if (have < f->len + 8)
        return false;
    f->type = h[0];
    f->channel = be16_get(h + 1);
    f->p = h + 7;
    if (h[7 + f->len] != 0xCE)
        die("a frame does not end with 0xCE");
    in->start += f->len + 8;
    if (f->type == 1) {
        unsigned c = be16_get(f->p), m = be16_get(f->p + 2);

        if ((c == 10 && m == 50) || (c == 20 && m == 40))
            die("closed by the server: %u %.*s", be16_get(f->p + 4), f->p[6], (const char *)f->p + 7);
    }
    return true;
}

/* Waits for one method; returns its arguments. */
static inline const uint8_t *expect(struct in *in, unsigned class_id, unsigned method_id)
{
    struct frame f;

    for (;;) {
        while (!in_frame(in, &f))
            in_fill(in, true);
        if (f.type == 8)
            continue;
        if (f.type != 1 || be16_get(f.p) != class_id || be16_get(f.p + 2) != method_id)
            die("expected method %u.%u, got frame type %u with %u.%u", class_id, method_id, f.type,
                be16_get(f.p), be16_get(f.p + 2));
        return f.p + 4;
    }
}

static inline void open_connection(struct in *in, const char *host, int port)
{
    struct out o;

    in_init(in, tcp_connect(host, port));
    send_all(in->fd, "AMQP\0\0\11\1", 8);
    expect(in, 10, 10);
    begin_method(&o, 0, 10, 11);
    put32(&o, 0);
    put_short(&o, "PLAIN");
    put32(&o, 12);
    memcpy(o.b + o.n, "\0guest\0guest", 12);
    o.n += 12;
    put_short(&o, "en_US");
    send_method(in->fd, &o);
    expect(in, 10, 30);
    begin_method(&o, 0, 10, 31);
    put16(&o, 2047);
    put32(&o, FRAME_MAX);
    put16(&o, 0);
    send_method(in->fd, &o);
    begin_method(&o, 0, 10, 40);
    put_short(&o, "/");
    put8(&o, 0);
    put8(&o, 0);
    send_method(in->fd, &o);
    expect(in, 10, 41);
    begin_method(&o, 1, 20, 10);
    put8(&o, 0);
    send_method(in->fd, &o);
    expect(in, 20, 11);
}

static inline bool is_method(const struct frame *f, unsigned class_id, unsigned method_id)
{
    return f->type == 1 && be16_get(f->p) == class_id && be16_get(f->p + 2) == method_id;
}

/* ---- methods; their answers are left to the caller. The queue "" is the one declared last. ---- */

enum { DECLARE_DURABLE = 2, DECLARE_EXCLUSIVE = 4, CONSUME_NO_ACK = 2 };

static inline void send_declare(int fd, const char *queue, unsigned flags)
{
    struct out o;

    begin_method(&o, 1, 50, 10);
    put16(&o, 0);
    put_short(&o, queue);
    put8(&o, flags);
    put32(&o, 0);
    send_method(fd, &o);
}

/* With the name of the queue as the key. */
static inline void send_bind(int fd, const char *queue, const char *exchange)
{
    struct out o;

    begin_method(&o, 1, 50, 20);
    put16(&o, 0);
    put_short(&o, queue);
    put_short(&o, exchange);
    put_short(&o, queue);
    put8(&o, 0);
    put32(&o, 0);
    send_method(fd, &o);
}

static inline void send_consume(int fd, const char *queue, unsigned flags)
{
    struct out o;

    begin_method(&o, 1, 60, 20);
    put16(&o, 0);
    put_short(&o, queue);
    put_short(&o, queue); /* the consumer's tag */
    put8(&o, flags);
    put32(&o, 0);
    send_method(fd, &o);
}

static inline void send_delete(int fd, const char *queue)
{
    struct out o;

    begin_method(&o, 1, 50, 40);
    put16(&o, 0);
    put_short(&o, queue);
    put8(&o, 0);
    send_method(fd, &o);
}

/* A message up to the first byte of its body. reply_to may be NULL. */
static inline void begin_message(struct out *o, const char *exchange, const char *key, bool persistent,
                                 const char *reply_to, uint32_t body_len)
{
    size_t at;

    begin_method(o, 1, 60, 40);
    put16(o, 0);
    put_short(o, exchange);
    put_short(o, key);
    put8(o, 0);
    end_frame(o);
    at = o->n;
    put8(o, 2);
    put16(o, 1);
    put32(o, 0);
    put16(o, 60);
    put16(o, 0);
    put32(o, 0);
    put32(o, body_len);
    put16(o, 1 << 12 | (reply_to != NULL) << 9); /* delivery-mode, reply-to */
    put8(o, persistent ? 2 : 1);
    if (reply_to != NULL)
        put_short(o, reply_to);
    be32_put(o->b + at + 3, (uint32_t)(o->n - at - 7));
    put8(o, 0xCE);
    put8(o, 3);
    put16(o, 1);
    put32(o, body_len);
}

/* Ends a phase: one line of JSON. With `pause` the driver goes on when a line comes on stdin, so that its
 * caller can look at the server between two phases. latency may be NULL. */
static inline void report(const char *phase, uint64_t operations, uint64_t start_ns,
                          const struct hist *latency, bool pause)
{
    double seconds = (double)(clock_mono_ns() - start_ns) / 1e9;

    printf("{\"phase\": \"%s\", \"operations\": %llu, \"seconds\": %.3f, \"rate\": %.0f", phase,
           (unsigned long long)operations, seconds, (double)operations / seconds);
    if (latency != NULL)
        hist_print(latency);
    puts("}");
    fflush(stdout);
    if (pause && getchar() == EOF)
        die("the caller has gone");
}

#endif
