/* One HTTP request with libcurl. Uses no proxy and follows no redirect. One thread. */
#ifndef GM_CTL_CLIENT_HTTP_H
#define GM_CTL_CLIENT_HTTP_H

#include "ctl/client/socket.h"

struct http_call {
    const struct ctl_options *options; /* for TLS and the timeout */
    const char *address, *path;
    int usual_port;
    const char *user, *password; /* NULL: no authentication */
    const char *json;            /* the body of a POST; NULL: GET */
};

/* Returns the status, or 0 with the reason in w->why. The body is in w->in; it is incomplete if the
 * connection fails, is idle for its timeout, or delivers more than WIRE_IN_MAX bytes. */
int http_call(struct wire *w, const struct http_call *call);

#endif
