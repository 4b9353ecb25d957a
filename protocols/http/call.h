/* One request under /api, and its answer. It belongs to one thread at a time: to the HTTP thread in
 * http_options.admit, to a serving thread in http_options.serve. */
#ifndef GM_HTTP_CALL_H
#define GM_HTTP_CALL_H

#include <stdbool.h>
#include <sys/socket.h>

#include "base/buf.h"

struct http_call {
    const char *method;
    const char *path; /* behind "/api", without the query, not decoded */
    char peer[64];    /* as conn_peer_text has it */
    struct sockaddr_storage address;
    bool from_loopback, is_http_1_0;
    struct slice user, password; /* RFC 7617, for `admit` alone; user.data NULL: none were given */
    struct buf query, headers;   /* pairs of lslices: name, value */
    struct buf body;

    /* What `admit` leaves for `serve`. */
    size_t body_max;
    void *context; /* owned: one allocation */

    unsigned status;
    struct buf out;         /* JSON; the end of it, if the rest was spilled */
    struct buf out_headers; /* lines of http_call_put_header */
    const char *spill_dir;  /* borrowed; NULL: all stays in `out` */
    int spill_fd;           /* with `spilled`: owned */
    uint64_t spilled;
    int spill_err; /* the answer is not whole */
};

/* Decoded; data NULL: there is none. Names of headers are compared without case. */
struct slice http_call_parameter(const struct http_call *call, const char *name);
struct slice http_call_header(const struct http_call *call, const char *name);
/* Appends the bytes that percent-encoded text stands for. */
void http_put_decoded(struct buf *out, struct slice text);
void http_call_put_header(struct http_call *call, const char *name, struct slice value);
/* Between the rows of a long answer: moves `out` to a file without a name once it has grown, so that
 * neither the length of an answer nor a slow reader costs memory or a thread. */
void http_call_spill(struct http_call *call);
void http_call_spill_rest(struct http_call *call); /* whatever its length */
/* Drops what was written of the answer. */
void http_call_take_back(struct http_call *call);
void http_call_fini(struct http_call *call);

#endif
