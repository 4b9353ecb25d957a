/* HTTP for monitoring: /metrics (Prometheus), /healthz (the process lives), /readyz (it can serve).
 * The console's files are at / (console.h). What comes for /api is handed to whoever serves that (api_request.h).
 *
 * A thread of its own, none of the workers', accepts and serves, so that the node can be asked
 * while it recovers and however busy the workers are. Opens before recovery. Any thread may call; start and
 * stop once each. */
#ifndef GM_HTTP_HTTP_H
#define GM_HTTP_HTTP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/listener_policy.h"

struct http;
struct http_call;
struct tls;

enum http_access { HTTP_ALLOWED, HTTP_LOG_IN, HTTP_FORBIDDEN, HTTP_TOO_MANY, HTTP_NOT_YET };

struct http_options {
    const char *address; /* as in listener.h; NULL: none */
    const char *tls_address; /* the same over TLS */
    struct tls *tls;         /* borrowed; for tls_address */
    struct listener_policy policy; /* for address and tls_address */
    const char *advertised;        /* borrowed; http.advertise; may be NULL */
    const char *metrics_address; /* borrowed; serves only the /metrics paths; NULL: none */
    const char **ret_failed;     /* set to tls_address or metrics_address when it cannot be opened; may be NULL */
    /* What /metrics shows; on one thread that does nothing else. */
    void (*metrics)(void *arg, struct buf *out);
    /* /metrics/per-object, or /metrics/detailed with its decoded query: pairs of lslices, name and value. On another
     * such thread, which may block. An empty page means "not ready". NULL: there are no such paths. */
    void (*object_metrics)(void *arg, bool detailed, struct slice query, struct buf *out);
    /* Whether this client may see metrics, or those of `objects`; user.data NULL: it has sent no credentials (RFC 7617). On the HTTP
     * thread. NULL: all may. */
    enum http_access (*may_monitor)(void *arg, const char *peer, bool from_loopback, struct slice user,
                                    struct slice password, bool objects);
    /* Whether a request with this password or token must wait for a key download. *ticket starts as 0. On the HTTP
     * thread, repeatedly. NULL: never. */
    bool (*awaits_keys)(void *arg, struct slice secret, uint64_t *ticket);
    /* True when the node serves; the body, a JSON object, says what it waits for otherwise. On the HTTP
     * thread. */
    bool (*ready)(void *arg, struct buf *out);
    /* As ready, for /healthz: false asks for a restart. NULL: always well. */
    bool (*healthy)(void *arg, struct buf *out);
    /* As ready, for /primaryz: true on the Redis primary. NULL: there is no such path. */
    bool (*primary)(void *arg, struct buf *out);
    /* The head of a request under /api is there; on the HTTP thread. True: its body is read, up to
     * call->body_max, and `serve` follows. False: the call has its answer. */
    bool (*admit)(void *arg, struct http_call *call);
    /* Answers it, on one of a few threads that do nothing else and may block. NULL: there is no /api. */
    void (*serve)(void *arg, struct http_call *call);
    const char *spill_dir; /* borrowed; where long answers wait for their clients */
    void *arg;
};

/* ERR_* of listener_bind, ERR_LIMIT when no thread can be started. */
int http_start(const struct http_options *options, struct http **ret);
void http_stop(struct http *h); /* NULL is fine */
uint16_t http_port(const struct http *h); /* 0: none, as the next */
uint16_t http_tls_port(const struct http *h);
uint16_t http_metrics_port(const struct http *h);

/* Connections that are kept open: an eighth of the file descriptor limit, from 64 to 1,024. */
unsigned http_connection_limit(void);

#endif
