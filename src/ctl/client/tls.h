/* TLS for gomsgctl. hiredis 0.14 has no TLS, and import and export use its socket directly, so a proxy thread
 * does the encryption. Callers keep the same descriptor, which carries plaintext. */
#ifndef GM_CTL_CLIENT_TLS_H
#define GM_CTL_CLIENT_TLS_H

#include <openssl/types.h>

#include "ctl/command_line.h"

#define TUNNEL_UNTRUSTED "its certificate is not trusted: %s; specify the CA with --%scacert"

/* `fd` is a blocking socket connected to `host`. Returns NULL on success, else the error (owned). Closing
 * `fd` ends the thread. An unusable certificate or key file prints an error and exits. */
char *tunnel_open(const struct ctl_options *o, int fd, const char *host, int timeout_ms);
void tunnel_configure(SSL_CTX *ctx, const struct ctl_options *o); /* applies the TLS options */

#endif
