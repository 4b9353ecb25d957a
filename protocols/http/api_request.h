/* One request under /api and its response. One thread owns it at a time: the HTTP thread in
 * http_options.admit, an API thread in http_options.serve. */
#ifndef GM_HTTP_API_REQUEST_H
#define GM_HTTP_API_REQUEST_H

#include <stdbool.h>
#include <sys/socket.h>

#include "base/buf.h"

struct http_call {
    const char *method;
    const char *path; /* after "/api", without the query, not decoded */
    char peer[64];    /* in the format of conn_peer_text */
    struct sockaddr_storage address;
    bool from_loopback, is_http_1_0;
    struct slice user, password; /* RFC 7617, only for `admit`; user.data is NULL if absent */
    struct buf query, headers;   /* pairs of lslices: name, value */
    struct buf body;

    /* Set by `admit` for `serve`. */
    size_t body_max;
    void *context; /* owned: one allocation */

    unsigned status;
    struct buf out;         /* JSON; only the tail if the rest was spilled */
    struct buf out_headers; /* lines of http_call_put_header */
    const char *spill_dir;  /* borrowed; NULL: all stays in `out` */
    int spill_fd;           /* owned if `spilled` is not 0 */
    uint64_t spilled;
    int spill_err; /* the response is incomplete */
};

/* Returns the decoded value, with NULL data if absent. Header names are case-insensitive. */
struct slice http_call_parameter(const struct http_call *call, const char *name);
struct slice http_call_header(const struct http_call *call, const char *name);
/* Percent-decodes `text` into `out`. */
void http_put_decoded(struct buf *out, struct slice text);
void http_call_put_header(struct http_call *call, const char *name, struct slice value);
/* Call between the rows of a long response. Moves `out` to an unlinked file once it is large, so that long
 * responses and slow readers tie up neither memory nor a thread. */
void http_call_spill(struct http_call *call);
void http_call_spill_rest(struct http_call *call); /* whatever its length */
/* Discards the response body written so far. */
void http_call_discard(struct http_call *call);
void http_call_fini(struct http_call *call);

#endif
