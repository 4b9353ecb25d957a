/* Connects a wire with the options of gomsgctl, for the protocols that it implements itself. */
#ifndef GM_CTL_CLIENT_SOCKET_H
#define GM_CTL_CLIENT_SOCKET_H

#include "base/address.h"
#include "ctl/command_line.h"
#include "io/wire.h"

struct redisContext;

/* `address` is HOST, HOST:PORT or [::1]:PORT. Only the TLS and timeout options are used. */
bool wire_dial(struct wire *w, const struct ctl_options *o, const char *address, int usual_port);
/* The same without connecting. Returns the connect timeout in ms, or 0 if the address is invalid. */
int wire_prepare(struct wire *w, const struct ctl_options *o, const char *address, int usual_port,
                 struct address *ret);
/* Takes `c` and uses only its socket, which may be a TLS tunnel. False: it is NULL. */
bool wire_adopt_context(struct wire *w, struct redisContext *c);

#endif
