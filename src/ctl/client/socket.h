/* A dialled connection with its bytes in and out, for protocols that gomsgctl speaks itself; with TLS if the
 * options say so. Nothing is printed: a call that returns false leaves the reason in `why`. One thread. */
#ifndef GM_CTL_CLIENT_SOCKET_H
#define GM_CTL_CLIENT_SOCKET_H

#include "base/address.h"
#include "base/buf.h"
#include "ctl/command_line.h"

enum { WIRE_IN_MAX = 256 << 20 };

struct wire {               /* zero-initialised: closed */
    struct redisContext *c; /* owned; only for its socket, which may be a tunnel's */
    struct buf in, out;
    int timeout_ms; /* of each wait */
    char why[200];
};

/* `address` is HOST, HOST:PORT or [::1]:PORT. Of the options, those of TLS and the timeout count. */
bool wire_dial(struct wire *w, const struct ctl_options *o, const char *address, int usual_port);
/* The same without connecting. Returns the connect timeout in ms, or 0 if the address is invalid. */
int wire_prepare(struct wire *w, const struct ctl_options *o, const char *address, int usual_port,
                 struct address *ret);
void wire_close(struct wire *w); /* keeps `why`; it may be dialled again */

/* Without waiting: sends what it can of `out`; receives into `in`, up to WIRE_IN_MAX. */
bool wire_send(struct wire *w);
bool wire_receive(struct wire *w);
/* Sends meanwhile, and waits at most `ms` until more is in `in`. True also when nothing came. */
bool wire_poll(struct wire *w, int ms);
/* The same with the wire's timeout, and nothing is a failure. */
bool wire_await(struct wire *w);
bool wire_timed_out(struct wire *w); /* sets `why` and returns false */

#endif
