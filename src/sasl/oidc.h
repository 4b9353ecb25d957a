/* Validates an identity provider's URLs and its OpenID Connect discovery document. Pure; any thread. */
#ifndef GM_SASL_OIDC_H
#define GM_SASL_OIDC_H

#include "base/buf.h"

enum { OIDC_URL_MAX = 2048 }; /* with the NUL */

bool oidc_url_is_loopback(const char *url);
/* Returns why keys may not be downloaded from the URL, or NULL. A valid URL is safe to log. */
const char *oidc_url_check(const char *url);
void oidc_discovery_url(const char *issuer, char ret[OIDC_URL_MAX]);
/* Extracts jwks_uri. Returns NULL or an error message. */
const char *oidc_read_discovery(struct slice document, const char *issuer, char ret[OIDC_URL_MAX]);

#endif
