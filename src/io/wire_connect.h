/* Connects a closed wire over TCP and TLS. Each step blocks for at most its timeout_ms. After a failure the
 * caller closes the wire. With TLS, the process must ignore SIGPIPE. */
#ifndef GM_IO_WIRE_CONNECT_H
#define GM_IO_WIRE_CONNECT_H

#include "io/wire.h"

struct wire_tls_options {
    const char *ca;                /* NULL: the system's authorities */
    const char *certificate, *key; /* NULL: none; the key may be in the certificate's file */
    const char *server_name;       /* for SNI and the certificate check; NULL: neither */
    bool verify;
};

bool wire_connect(struct wire *w, const char *host, uint16_t port);
bool wire_start_tls(struct wire *w, const struct wire_tls_options *o);
bool wire_is_loopback(const struct wire *w);

#endif
