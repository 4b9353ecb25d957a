/* A buffered client connection for threads that may block. Nothing is logged: a call that returns false
 * stores the reason in `why`. Single-threaded. */
#ifndef GM_IO_WIRE_H
#define GM_IO_WIRE_H

#include <sys/types.h>

#include "base/buf.h"

enum { WIRE_IN_MAX = 256 << 20, WIRE_TICK_MS = 100 };

struct wire;

struct wire_transport {
    /* Like non-blocking send(2) and recv(2). NULL: those are used. With EPROTO, they have set `why`. */
    ssize_t (*send)(struct wire *w, const uint8_t *data, size_t len);
    ssize_t (*receive)(struct wire *w, uint8_t *data, size_t len);
    void (*close)(struct wire *w);
};

struct wire {                               /* zero-initialised: closed */
    const struct wire_transport *transport; /* NULL: closed */
    void *c;                                /* the transport's connection, if it has one */
    int fd;
    struct buf in, out;
    int timeout_ms;       /* of each wait */
    uint64_t received_us; /* the time of the last input */
    /* Optional. Called every WIRE_TICK_MS during a wait, which fails if it returns false. */
    bool (*keep_waiting)(void *arg);
    void *arg;
    char why[320];
};

void wire_adopt_socket(struct wire *w, int fd);
void wire_close(struct wire *w);                 /* keeps `why`; it may be connected again */
bool wire_fail(struct wire *w, const char *why); /* sets `why` and returns false */
bool wire_timed_out(struct wire *w);             /* the same */
bool wire_may_wait(struct wire *w);              /* calls keep_waiting */

/* Non-blocking: send as much of `out` as possible; receive into `in`, up to WIRE_IN_MAX. */
bool wire_send(struct wire *w);
bool wire_receive(struct wire *w);
/* Waits up to `ms` for more input while sending `out`. Also returns true on timeout. */
bool wire_poll(struct wire *w, int ms);
/* Like wire_poll with timeout_ms, but a timeout is an error. */
bool wire_await(struct wire *w);

#endif
