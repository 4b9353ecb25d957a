/* See http.h. libmicrohttpd parses and answers; accepting is ours, because its own loop spins while the
 * process is out of file descriptors. So is counting connections: Debian's 0.9.75 never gives back what its
 * own limit refused.
 *
 * What a peer can cost: http_connection_limit connections of 32 KiB each, 10 s of silence, one rendered body a request. Bodies
 * of requests are refused unread, but for those under /api (api_thread_pool.c). At the limit, a new one takes the place of the one whose last request,
 * or none, began longest ago: connections that are held open, or read slowly, do not keep a probe out.
 * A request that waits for its answer keeps its connection.
 *
 * libmicrohttpd gets a connection when its first bytes have come and are of no other protocol: it would wait for
 * the end of a line that Kafka's and AMQP's clients never send. */
#include "protocols/http/http.h"

#include <arpa/inet.h>
#include <errno.h>
#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/local_peer.h"
#include "base/thread.h"
#include "io/listener.h"
#include "io/protocol_mismatch.h"
#include "protocols/http/api_request.h"
#include "protocols/http/api_thread_pool.h"
#include "protocols/http/console.h"
#include "protocols/http/credentials.h"
#include "protocols/http/host_header.h"
#include "protocols/http/metrics_thread.h"
#include "protocols/http/tls_proxy.h"

/* Holds a request's head and a copy of its cookies: a browser sends those of all ports of the host. */
enum { CONNECTION_MEMORY = 32768 };
enum { CONNECTIONS_MIN = 64, CONNECTIONS_MAX = 1024, IDLE_SECONDS = 10, EMFILE_PAUSE_MS = 100, SILENT_LOOK_MS = 500, KEYS_POLL_MS = 50 };
/* So many are accepted before the others are looked at again: each of them may have brought its request. */
enum { ACCEPT_MAX = 16 };
/* /metrics is long when it names objects: slow readers must not keep many copies of it. */
enum { UNREAD_MAX = 64 << 20 };

enum { PEER_LOCAL = 1, PEER_METRICS_ONLY = 2 };
enum page { PAGE_METRICS, PAGE_PER_OBJECT, PAGE_DETAILED };

#define HTTP_MAGIC 0x68747470u

struct http {
    uint32_t magic;
    struct http_options options;
    char *address; /* owned */
    struct MHD_Daemon *daemon;
    struct http_secure *secure; /* owned; NULL: no TLS */
    struct http_calls *calls;   /* owned; NULL: no /api */
    struct http_scrapes *scrapes, *object_scrapes; /* owned */
    pthread_t thread;
    bool serving;
    int listen_fd, metrics_fd, stop_fd;
    uint16_t port, metrics_port;
    struct list guests; /* the HTTP thread's; the one that began its last request longest ago in front */
    struct list key_waits; /* struct guest, suspended until token keys arrive */
    unsigned guest_count, guest_limit, key_wait_count;
    struct buf flags_by_fd; /* a byte each: PEER_*, which the socket of a TLS client cannot tell */
};

struct guest {
    struct list node; /* unlinked: told to go */
    int fd;           /* libmicrohttpd's; owned while the guest is silent */
    uint64_t silent_until_us; /* it has sent nothing yet, and is closed then; 0: libmicrohttpd has it */
    struct MHD_Connection *connection; /* borrowed; NULL while it is silent */
    struct list key_wait;
    uint64_t keys_ticket; /* for options.awaits_keys */
    struct sockaddr_storage peer;
    socklen_t peer_len;
};

static const char text_plain[] = "text/plain; charset=utf-8";
static const char application_json[] = "application/json";
static const char prometheus[] = "text/plain; version=0.0.4; charset=utf-8";

/* Bytes of bodies that their clients have not read yet; atomic. */
static size_t unread;

static void body_free(void *arg)
{
    struct buf *body = arg;

    __atomic_fetch_sub(&unread, body->len, __ATOMIC_RELAXED);
    buf_fini(body);
    mem_free(body);
}

/* Takes the body. NULL: out of memory. */
static struct MHD_Response *response_of(const char *type, struct buf *body)
{
    struct buf *kept = mem_alloc(sizeof(*kept));
    struct MHD_Response *r;

    buf_reserve(body, 1); /* never NULL */
    *kept = *body;
    __atomic_fetch_add(&unread, kept->len, __ATOMIC_RELAXED);
    r = MHD_create_response_from_buffer_with_free_callback_cls(kept->len, kept->data, body_free, kept);
    if (r == NULL) {
        body_free(kept);
        return NULL;
    }
    MHD_add_response_header(r, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    MHD_add_response_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    return r;
}

static enum MHD_Result answer(struct MHD_Connection *c, unsigned status, const char *type, struct buf *body)
{
    struct MHD_Response *r = response_of(type, body);
    enum MHD_Result result;

    if (r == NULL)
        return MHD_NO;
    if (status == MHD_HTTP_METHOD_NOT_ALLOWED)
        MHD_add_response_header(r, MHD_HTTP_HEADER_ALLOW, "GET, HEAD");
    if (status == MHD_HTTP_UNAUTHORIZED)
        MHD_add_response_header(r, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"GoMsg\", charset=\"UTF-8\"");
    result = MHD_queue_response(c, status, r);
    MHD_destroy_response(r);
    return result;
}

static enum MHD_Result answer_text(struct MHD_Connection *c, unsigned status, const char *text)
{
    struct buf body = {0};

    buf_put_str(&body, text);
    return answer(c, status, text_plain, &body);
}

static enum MHD_Result answer_check(struct http *h, struct MHD_Connection *c,
                                    bool (*check)(void *, struct buf *))
{
    struct buf body = {0};
    bool good = check == NULL || check(h->options.arg, &body);

    if (body.len == 0)
        buf_put_str(&body, good ? "{\"status\":\"ok\"}" : "{\"status\":\"failed\"}");
    buf_put_u8(&body, '\n');
    return answer(c, good ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, application_json, &body);
}

/* As conn_peer_text has it. */
static void peer_text(const void *at, char *text, size_t size)
{
    const struct sockaddr_in *v4 = at;
    const struct sockaddr_in6 *v6 = at;
    char host[INET6_ADDRSTRLEN];

    if (at != NULL && v4->sin_family == AF_INET) {
        snprintf(text, size, "%s:%u", inet_ntop(AF_INET, &v4->sin_addr, host, sizeof(host)), ntohs(v4->sin_port));
        return;
    }
    if (at != NULL && v4->sin_family == AF_INET6) {
        snprintf(text, size, "[%s]:%u", inet_ntop(AF_INET6, &v6->sin6_addr, host, sizeof(host)), ntohs(v6->sin6_port));
        return;
    }
    snprintf(text, size, "unix:");
}

static enum MHD_Result note_forwarding(void *arg, enum MHD_ValueKind kind, const char *name, const char *value)
{
    static const char *const headers[] = {"*Forwarded*", "Via", "X-Real-IP", "*Client-IP", "*-Connecting-IP", "X-Envoy-*"};

    (void)kind;
    (void)value;
    for (size_t i = 0; i < ARRAY_LEN(headers); i++)
        *(bool *)arg |= slice_glob(slice_str(headers[i]), slice_str(name), true);
    return MHD_YES;
}

static uint8_t flags_of(const struct http *h, struct MHD_Connection *c)
{
    return h->flags_by_fd.data[MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd];
}

/* True: the client is on this machine, and neither a proxy nor a page of another site has sent the request. */
static bool peer_of(const struct http *h, struct MHD_Connection *c, char *text, size_t size)
{
    const char *host = MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_HOST);
    bool forwarded = false;

    peer_text(MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr, text, size);
    MHD_get_connection_values(c, MHD_HEADER_KIND, note_forwarding, &forwarded);
    if (h->options.policy.trust_loopback == LISTENER_FALSE && !(flags_of(h, c) & PEER_METRICS_ONLY))
        return false;
    return (flags_of(h, c) & PEER_LOCAL) && !forwarded &&
           http_host_is_own(slice_str(host == NULL ? "" : host), h->options.advertised);
}

static enum http_access access_of(struct http *h, struct MHD_Connection *c, bool objects)
{
    char peer[INET6_ADDRSTRLEN + 16];
    struct http_credentials credentials;
    enum http_access access;
    bool from_loopback;

    if (h->options.may_monitor == NULL)
        return HTTP_ALLOWED;
    from_loopback = peer_of(h, c, peer, sizeof(peer));
    credentials = http_credentials_of(c);
    access = h->options.may_monitor(h->options.arg, peer, from_loopback, credentials.user, credentials.secret, objects);
    http_credentials_fini(&credentials);
    return access;
}

static enum MHD_Result add_parameter(void *request, enum MHD_ValueKind kind, const char *name, const char *value)
{
    struct buf decoded = {0};

    (void)kind;
    http_put_decoded(&decoded, slice_str(value == NULL ? "" : value));
    buf_put_lslice(request, slice_str(name));
    buf_put_lslice(request, buf_slice(&decoded));
    buf_fini(&decoded);
    return MHD_YES;
}

/* A request is its enum page, then its query. */
static bool request_page(struct http *h, struct MHD_Connection *c, enum page page)
{
    struct buf request = {0};
    bool added;

    buf_put_u8(&request, page);
    if (page == PAGE_DETAILED)
        MHD_get_connection_values(c, MHD_GET_ARGUMENT_KIND, add_parameter, &request);
    added = http_scrapes_add(page == PAGE_METRICS ? h->scrapes : h->object_scrapes, c, buf_slice(&request));
    buf_fini(&request);
    return added;
}

static void render_page(const struct http_options *o, struct slice request, struct buf *out)
{
    if (request.data[0] == PAGE_METRICS)
        o->metrics(o->arg, out);
    else
        o->object_metrics(o->arg, request.data[0] == PAGE_DETAILED, slice_of(request.data + 1, request.len - 1), out);
}

static enum MHD_Result answer_metrics(struct http *h, struct MHD_Connection *c, enum page page)
{
    static const struct {
        unsigned status;
        const char *text;
    } refusals[] = {
        [HTTP_LOG_IN] = {MHD_HTTP_UNAUTHORIZED, "log in as a user with the tag monitoring; on the server's machine, "
                                                "gomsgctl user add NAME PASSWORD monitoring creates one\n"},
        [HTTP_FORBIDDEN] = {MHD_HTTP_FORBIDDEN, "the user needs a tag: gomsgctl user tags NAME monitoring\n"},
        [HTTP_TOO_MANY] = {MHD_HTTP_TOO_MANY_REQUESTS, "too many logins from this address have failed\n"},
        [HTTP_NOT_YET] = {MHD_HTTP_SERVICE_UNAVAILABLE, "the node is starting, and does not know its users yet\n"},
    };
    enum http_access access = access_of(h, c, page != PAGE_METRICS);

    if (access != HTTP_ALLOWED)
        return answer_text(c, refusals[access].status, refusals[access].text);
    if (__atomic_load_n(&unread, __ATOMIC_RELAXED) > UNREAD_MAX)
        return answer_text(c, MHD_HTTP_SERVICE_UNAVAILABLE, "other clients have not read their pages yet\n");
    if (!request_page(h, c, page))
        return answer_text(c, MHD_HTTP_SERVICE_UNAVAILABLE, "too many clients wait for this page\n");
    return MHD_YES;
}

static void pass_metrics_on(struct http_scrapes *scrapes)
{
    struct buf page = http_scrapes_take(scrapes);
    unsigned status = page.len != 0 ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;

    if (page.len == 0)
        buf_put_str(&page, "the node is not ready, or has no memory for this page\n");
    http_scrapes_answer(scrapes, status, response_of(prometheus, &page));
}

static enum MHD_Result answer_file(struct MHD_Connection *c, const char *url)
{
    struct MHD_Response *r = http_console_file(url);
    enum MHD_Result result;

    if (r == NULL)
        return answer_text(c, MHD_HTTP_NOT_FOUND, "not found; there are /, /metrics, /healthz, /readyz, /primaryz and /api\n");
    result = MHD_queue_response(c, MHD_HTTP_OK, r);
    MHD_destroy_response(r);
    return result;
}

static void refresh(struct http *h, struct MHD_Connection *c)
{
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct guest *g = info == NULL ? NULL : info->socket_context;

    if (g != NULL && list_linked(&g->node)) {
        list_remove(&g->node);
        list_push_back(&h->guests, &g->node);
    }
}

static bool awaits_keys(struct http *h, struct guest *g)
{
    struct http_credentials credentials = http_credentials_of(g->connection);
    bool waits = h->options.awaits_keys(h->options.arg, credentials.secret, &g->keys_ticket);

    http_credentials_fini(&credentials);
    return waits;
}

/* libmicrohttpd repeats a request's first call when its connection is resumed. */
static bool suspend_for_keys(struct http *h, struct MHD_Connection *c)
{
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct guest *g = info == NULL ? NULL : info->socket_context;

    if (g == NULL || h->options.awaits_keys == NULL)
        return false;
    /* Unauthenticated requests must not occupy all connections. */
    if (!awaits_keys(h, g) || h->key_wait_count >= h->guest_limit / 2) {
        g->keys_ticket = 0;
        return false;
    }
    list_push_back(&h->key_waits, &g->key_wait);
    h->key_wait_count++;
    MHD_suspend_connection(c);
    return true;
}

/* Waits end in the order in which they began. */
static void resume_key_waits(struct http *h, bool all)
{
    while (!list_empty(&h->key_waits)) {
        struct guest *g = CONTAINER_OF(h->key_waits.next, struct guest, key_wait);

        if (!all && awaits_keys(h, g))
            return;
        list_remove(&g->key_wait);
        h->key_wait_count--;
        MHD_resume_connection(g->connection);
    }
}

static char seen; /* the state of a request that is none of /api */

static bool is_call(const struct http *h, const char *url)
{
    return h->calls != NULL && strncmp(url, "/api", 4) == 0 && (url[4] == '/' || url[4] == '\0');
}

/* Names in paths hold slashes as %2F, so a path is split before it is decoded. */
static size_t keep_escaped(void *arg, struct MHD_Connection *c, char *text)
{
    (void)arg;
    (void)c;
    return strlen(text);
}

static bool is_path(const char *url, const char *path)
{
    char plain[64];

    snprintf(plain, sizeof(plain), "%s", url);
    MHD_http_unescape(plain);
    return strcmp(plain, path) == 0;
}

static void request_ended(void *arg, struct MHD_Connection *c, void **state, enum MHD_RequestTerminationCode why)
{
    struct http *h = arg;

    (void)c;
    (void)why;
    if (*state != NULL && *state != &seen)
        http_calls_end(h->calls, *state);
    *state = NULL;
}

static enum MHD_Result handle(void *arg, struct MHD_Connection *c, const char *url, const char *method,
                              const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct http *h = arg;

    MAGIC_CHECK(h, HTTP_MAGIC);
    if (*state == NULL && suspend_for_keys(h, c))
        return MHD_YES;
    if (is_call(h, url) && *state == NULL && !(flags_of(h, c) & PEER_METRICS_ONLY)) {
        struct http_call head = {.method = method, .path = url + 4, .is_http_1_0 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0};

        refresh(h, c);
        head.from_loopback = peer_of(h, c, head.peer, sizeof(head.peer));
        return http_calls_begin(h->calls, c, &head, state);
    }
    if (*state != NULL && *state != &seen)
        return http_calls_continue(h->calls, *state, upload, upload_size);
    /* First call: the headers are there, the body is not. */
    if (*state == NULL) {
        *state = &seen;
        refresh(h, c);
        if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
            return answer_text(c, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET and HEAD\n");
        return MHD_YES;
    }
    if (*upload_size != 0) {
        *upload_size = 0; /* a GET with a body: thrown away */
        return MHD_YES;
    }
    if (is_path(url, "/metrics"))
        return answer_metrics(h, c, PAGE_METRICS);
    if (is_path(url, "/metrics/per-object") && h->options.object_metrics != NULL)
        return answer_metrics(h, c, PAGE_PER_OBJECT);
    if (is_path(url, "/metrics/detailed") && h->options.object_metrics != NULL)
        return answer_metrics(h, c, PAGE_DETAILED);
    if (flags_of(h, c) & PEER_METRICS_ONLY)
        return answer_text(c, MHD_HTTP_NOT_FOUND, "not found; this port serves /metrics, /metrics/per-object and /metrics/detailed\n");
    if (is_path(url, "/readyz"))
        return answer_check(h, c, h->options.ready);
    if (is_path(url, "/primaryz") && h->options.primary != NULL)
        return answer_check(h, c, h->options.primary);
    if (is_path(url, "/healthz"))
        return answer_check(h, c, h->options.healthy);
    return answer_file(c, url);
}

static void connection_changed(void *arg, struct MHD_Connection *c, void **state,
                               enum MHD_ConnectionNotificationCode what)
{
    struct http *h = arg;
    struct guest *g = *state;

    if (what == MHD_CONNECTION_NOTIFY_STARTED) {
        *state = g = mem_zalloc(sizeof(*g));
        g->connection = c;
        g->fd = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        list_push_back(&h->guests, &g->node);
        h->guest_count++;
    } else if (g != NULL) {
        h->guest_count -= list_linked(&g->node);
        list_remove(&g->node);
        mem_free(g);
        *state = NULL;
    }
}

/* Of a silent one; returns its socket. */
static int forget(struct http *h, struct guest *g)
{
    int fd = g->fd;

    list_remove(&g->node);
    h->guest_count--;
    mem_free(g);
    return fd;
}

static struct guest *next_to_close(struct http *h)
{
    LIST_FOREACH (node, &h->guests) {
        struct guest *g = CONTAINER_OF(node, struct guest, node);

        if (g->connection == NULL ||
            MHD_get_connection_info(g->connection, MHD_CONNECTION_INFO_CONNECTION_SUSPENDED)->suspended == MHD_NO)
            return g;
    }
    return CONTAINER_OF(h->guests.next, struct guest, node);
}

static void take(struct http *h, int fd, const struct sockaddr_storage *peer, socklen_t len, uint8_t flags)
{
    struct guest *g;

    while (h->flags_by_fd.len <= (size_t)fd)
        buf_put_u8(&h->flags_by_fd, 0);
    h->flags_by_fd.data[fd] = flags;
    /* There may be more: libmicrohttpd 1.0 tells of those that it was given only when it runs next. */
    while (h->guest_count >= h->guest_limit) {
        struct guest *oldest = next_to_close(h);

        if (oldest->silent_until_us != 0) {
            close(forget(h, oldest));
        } else {
            list_remove(&oldest->node);
            h->guest_count--;
            shutdown(oldest->fd, SHUT_RDWR); /* libmicrohttpd finds it ended, and closes it */
        }
    }
    g = mem_alloc(sizeof(*g));
    *g = (struct guest){.fd = fd, .silent_until_us = clock_mono_us() + IDLE_SECONDS * 1000000ull, .peer = *peer, .peer_len = len};
    list_push_back(&h->guests, &g->node);
    h->guest_count++;
}

/* Returns how many there are, CONNECTIONS_MAX at most. */
static unsigned watch_silent(struct http *h, struct pollfd *fds, struct guest **guests)
{
    unsigned n = 0;

    LIST_FOREACH (node, &h->guests) {
        struct guest *g = CONTAINER_OF(node, struct guest, node);

        if (g->silent_until_us == 0)
            continue;
        CHECK(n < CONNECTIONS_MAX);
        fds[n] = (struct pollfd){.fd = g->fd, .events = POLLIN};
        guests[n++] = g;
    }
    return n;
}

static void hear(struct http *h, struct guest *g)
{
    const struct guest was = *g;
    char peer[INET6_ADDRSTRLEN + 16];
    int fd = forget(h, g);

    peer_text(&was.peer, peer, sizeof(peer));
    if (socket_refuse_wrong_protocol(fd, SNIFF_HTTP, peer))
        close(fd);
    else /* closes fd when it fails */
        MHD_add_connection(h->daemon, fd, (const struct sockaddr *)&was.peer, was.peer_len);
}

/* False: it is to pause. */
static bool accept_some(struct http *h, int listen_fd, const char *address, uint8_t flags)
{
    for (unsigned i = 0; listen_fd >= 0 && i < ACCEPT_MAX; i++) {
        struct sockaddr_storage peer;
        socklen_t len = sizeof(peer);
        int fd = accept4(listen_fd, (struct sockaddr *)&peer, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (fd >= 0) {
            if (peer.ss_family == AF_UNIX)
                len = sizeof(struct sockaddr_un);
            take(h, fd, &peer, len, flags | (peer_is_local(fd, &peer) ? PEER_LOCAL : 0));
        } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            DIAG_EVERY(DIAG_ERROR, "cannot accept: out of file descriptors or memory", "listener=%s errno=%d",
                       address, errno);
            return false;
        } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
            break;
        }
    }
    return true;
}

static void take_secure(struct http *h)
{
    struct https_client a;

    for (unsigned i = 0; i < ACCEPT_MAX && http_secure_next(h->secure, &a); i++)
        take(h, a.fd, &a.peer, a.peer.ss_family == AF_UNIX ? sizeof(struct sockaddr_un) : a.peer_len, a.local ? PEER_LOCAL : 0);
}

/* One thread accepts and serves: handing sockets to a thread of libmicrohttpd's own made that thread fault when the
 * daemon was stopped soon afterwards (0.9.75). */
static void *serve_main(void *arg)
{
    struct http *h = arg;
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    struct guest *silent[CONNECTIONS_MAX];
    enum { FIXED = 8 };
    struct pollfd fds[FIXED + CONNECTIONS_MAX] = {
        {.fd = h->stop_fd, .events = POLLIN},
        {.fd = info->epoll_fd, .events = POLLIN},
        {.fd = h->secure != NULL ? http_secure_fd(h->secure) : -1, .events = POLLIN},
        {.fd = h->calls != NULL ? http_calls_fd(h->calls) : -1, .events = POLLIN},
        {.fd = http_scrapes_fd(h->scrapes), .events = POLLIN},
        {.fd = h->listen_fd, .events = POLLIN},
        {.fd = h->metrics_fd, .events = POLLIN},
        {.fd = http_scrapes_fd(h->object_scrapes), .events = POLLIN}};
    bool paused = false;

    for (;;) {
        MHD_UNSIGNED_LONG_LONG next = 0;
        int timeout = MHD_get_timeout(h->daemon, &next) == MHD_YES ? (int)MIN_OF(next, 60000u) : -1;
        unsigned n = watch_silent(h, fds + FIXED, silent);

        if (n != 0 && (timeout < 0 || timeout > SILENT_LOOK_MS))
            timeout = SILENT_LOOK_MS;
        if (paused && (timeout < 0 || timeout > EMFILE_PAUSE_MS))
            timeout = EMFILE_PAUSE_MS;
        if (h->key_wait_count != 0 && (timeout < 0 || timeout > KEYS_POLL_MS))
            timeout = KEYS_POLL_MS;
        fds[5].fd = paused ? -1 : h->listen_fd;
        fds[6].fd = paused ? -1 : h->metrics_fd;
        if (poll(fds, FIXED + n, timeout) < 0 && errno != EINTR)
            return NULL;
        if (fds[0].revents != 0)
            return NULL;
        for (unsigned i = 0; i < n; i++) {
            if (fds[FIXED + i].revents != 0)
                hear(h, silent[i]);
            else if (clock_mono_us() >= silent[i]->silent_until_us)
                close(forget(h, silent[i]));
        }
        if (fds[2].revents != 0)
            take_secure(h);
        if (fds[3].revents != 0)
            http_calls_resume(h->calls);
        if (fds[4].revents != 0)
            pass_metrics_on(h->scrapes);
        if (fds[7].revents != 0)
            pass_metrics_on(h->object_scrapes);
        if (paused || fds[5].revents != 0 || fds[6].revents != 0)
            paused = !accept_some(h, h->listen_fd, h->address, 0) ||
                     !accept_some(h, h->metrics_fd, h->options.metrics_address, PEER_METRICS_ONLY);
        resume_key_waits(h, false);
        MHD_run(h->daemon);
    }
}

static int start_threads(struct http *h)
{
    int err = 0;

    if (h->options.serve != NULL)
        err = http_calls_start(&h->options, &h->calls);
    h->scrapes = http_scrapes_start(&h->options, "metrics", render_page);
    h->object_scrapes = http_scrapes_start(&h->options, "objects", render_page);
    h->daemon = MHD_start_daemon(
        MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME, 0, NULL, NULL, handle, h,
        MHD_OPTION_UNESCAPE_CALLBACK, keep_escaped, NULL, MHD_OPTION_NOTIFY_COMPLETED, request_ended, h,
        MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX * 4, MHD_OPTION_NOTIFY_CONNECTION,
        connection_changed, h, MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_SECONDS,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_MEMORY,
        MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, /* its thread takes no signals; lets it use sendfile */
        MHD_OPTION_END);
    if (h->daemon == NULL || h->scrapes == NULL || h->object_scrapes == NULL || err < 0)
        err = ERR_LIMIT;
    else if (thread_start(&h->thread, "http", serve_main, h) != 0)
        err = ERR_LIMIT;
    else
        h->serving = true;
    return err;
}

unsigned http_connection_limit(void)
{
    struct rlimit files;

    if (getrlimit(RLIMIT_NOFILE, &files) < 0 || files.rlim_cur / 8 < CONNECTIONS_MIN)
        return CONNECTIONS_MIN;
    return (unsigned)MIN_OF(files.rlim_cur / 8, (rlim_t)CONNECTIONS_MAX);
}

int http_start(const struct http_options *options, struct http **ret)
{
    struct http *h = mem_zalloc(sizeof(*h));
    int err;

    CHECK(options->metrics != NULL && options->ready != NULL);
    MAGIC_INIT(h, HTTP_MAGIC);
    h->options = *options;
    h->address = options->address == NULL ? NULL : mem_strdup(options->address);
    h->options.address = h->address;
    h->listen_fd = h->metrics_fd = h->stop_fd = -1;
    h->guest_limit = http_connection_limit();
    list_init(&h->guests);
    list_init(&h->key_waits);
    err = h->address == NULL ? 0 : listener_bind(h->address, &h->listen_fd, &h->port);
    if (err == 0 && options->tls_address != NULL) {
        err = http_secure_start(options->tls_address, options->tls, &options->policy, &h->secure);
        if (err < 0 && options->ret_failed != NULL)
            *options->ret_failed = options->tls_address;
    }
    if (err == 0 && options->metrics_address != NULL) {
        err = listener_bind(options->metrics_address, &h->metrics_fd, &h->metrics_port);
        if (err < 0 && options->ret_failed != NULL)
            *options->ret_failed = options->metrics_address;
    }
    if (err == 0) {
        h->stop_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (h->stop_fd < 0)
            err = err_from_errno(errno);
    }
    if (err == 0)
        err = start_threads(h);
    if (err < 0) {
        http_stop(h);
        return err;
    }
    *ret = h;
    return 0;
}

static void close_listener(int fd, const char *address)
{
    if (fd < 0)
        return;
    close(fd);
    if (strncmp(address, "unix:", 5) == 0)
        unlink(address + 5);
}

void http_stop(struct http *h)
{
    if (h == NULL)
        return;
    MAGIC_CHECK(h, HTTP_MAGIC);
    if (h->serving) {
        CHECK(eventfd_write(h->stop_fd, 1) == 0);
        pthread_join(h->thread, NULL);
    }
    resume_key_waits(h, true);
    http_calls_stop(h->calls);
    http_scrapes_stop(h->scrapes);
    http_scrapes_stop(h->object_scrapes);
    http_secure_stop(h->secure);
    if (h->daemon != NULL)
        MHD_stop_daemon(h->daemon);
    while (!list_empty(&h->guests)) /* only silent ones are left */
        close(forget(h, CONTAINER_OF(h->guests.next, struct guest, node)));
    http_calls_free(h->calls);
    close_listener(h->listen_fd, h->address);
    close_listener(h->metrics_fd, h->options.metrics_address);
    if (h->stop_fd >= 0)
        close(h->stop_fd);
    buf_fini(&h->flags_by_fd);
    mem_free(h->address);
    MAGIC_FINI(h, HTTP_MAGIC);
    mem_free(h);
}

uint16_t http_port(const struct http *h)
{
    return h->port;
}

uint16_t http_tls_port(const struct http *h)
{
    return h->secure == NULL ? 0 : http_secure_port(h->secure);
}

uint16_t http_metrics_port(const struct http *h)
{
    return h->metrics_port;
}
