/* Reads a request's Authorization header: Basic (RFC 7617) or Bearer (RFC 6750). */
#ifndef GM_HTTP_CREDENTIALS_H
#define GM_HTTP_CREDENTIALS_H

#include <microhttpd.h>

#include "base/slice.h"

struct http_credentials {
    struct slice user;                 /* data is NULL without credentials; empty for a bearer token */
    struct slice secret;               /* the password or token */
    char *basic_user, *basic_password; /* owned */
};

/* The result is valid until http_credentials_fini, and no longer than the request. */
struct http_credentials http_credentials_of(struct MHD_Connection *c);
void http_credentials_fini(struct http_credentials *credentials);

#endif
