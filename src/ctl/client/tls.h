/* TLS for gomsgctl. hiredis 0.14 has none, and import and export use its socket themselves. So a
 * thread stands between: the descriptor stays what it was to its users, and carries plain text. */
#ifndef GM_CTL_CLIENT_TLS_H
#define GM_CTL_CLIENT_TLS_H

#include <openssl/types.h>

#include "ctl/command_line.h"

#define TUNNEL_UNTRUSTED "its certificate is not trusted: %s; specify the CA with --%scacert"

/* `fd` is connected to `host` and blocks. NULL: done, and closing `fd` ends the thread. Else the
 * reason (owned). A file of the options that cannot be used is said, and ends the program. */
char *tunnel_open(const struct ctl_options *o, int fd, const char *host, int timeout_ms);
void tunnel_configure(SSL_CTX *ctx, const struct ctl_options *o); /* applies the TLS options */

#endif
