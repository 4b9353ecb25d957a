/* Extracts the name that tls.principal selects from a certificate. Any thread. */
#ifndef GM_IO_CERTIFICATE_NAME_H
#define GM_IO_CERTIFICATE_NAME_H

#include <openssl/x509.h>

#include "io/tls.h"

/* `out` starts empty. Returns false if the name is missing, ambiguous or too long, or contains NUL. */
bool certificate_name(const X509 *certificate, enum tls_principal source, struct buf *out);

#endif
