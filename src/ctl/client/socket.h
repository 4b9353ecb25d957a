/* A buffered client connection with optional TLS, for the protocols that gomsgctl implements itself. Nothing
 * is printed: a call that returns false stores the reason in `why`. Single-threaded. */
#ifndef GM_CTL_CLIENT_SOCKET_H
#define GM_CTL_CLIENT_SOCKET_H

#include "base/address.h"
#include "base/buf.h"
#include "ctl/command_line.h"

enum { WIRE_IN_MAX = 256 << 20 };

struct wire {               /* zero-initialised: closed */
    struct redisContext *c; /* owned; used only for its socket, which may be a TLS tunnel */
    struct buf in, out;
    int timeout_ms; /* of each wait */
    char why[200];
};

/* `address` is HOST, HOST:PORT or [::1]:PORT. Only the TLS and timeout options are used. */
bool wire_dial(struct wire *w, const struct ctl_options *o, const char *address, int usual_port);
/* The same without connecting. Returns the connect timeout in ms, or 0 if the address is invalid. */
int wire_prepare(struct wire *w, const struct ctl_options *o, const char *address, int usual_port,
                 struct address *ret);
void wire_close(struct wire *w); /* keeps `why`; it may be dialled again */

/* Non-blocking: send as much of `out` as possible; receive into `in`, up to WIRE_IN_MAX. */
bool wire_send(struct wire *w);
bool wire_receive(struct wire *w);
/* Waits up to `ms` for more input while sending `out`. Also returns true on timeout. */
bool wire_poll(struct wire *w, int ms);
/* Like wire_poll with timeout_ms, but a timeout is an error. */
bool wire_await(struct wire *w);
bool wire_timed_out(struct wire *w); /* sets `why` and returns false */

#endif
