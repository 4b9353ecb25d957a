/* The thread pool for requests under /api. A request is:
 *
 *   1. admitted or refused based on its headers
 *   2. read (a refused request's body is discarded, so that the client gets the response)
 *   3. suspended while it waits for a thread and is served
 *   4. resumed and answered
 *   5. freed when libmicrohttpd is done with it
 *
 * At most seven eighths of the connections wait here, so health probes can always connect. */
#include "protocols/http/api_thread_pool.h"

#include <netinet/in.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/memory_budget.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"
#include "protocols/http/credentials.h"

enum { THREADS = 4, BODIES_MAX = 128 << 20, DISCARDED_MAX = 64 << 20 };
/* Above UNREAD_MAX bytes of unread responses, further long responses are spilled to files. */
enum { UNREAD_MAX = 64 << 20, SHORT_ANSWER_MAX = 16 << 10 };

struct http_calls {
    const struct http_options *options; /* borrowed */
    struct mutex lock;
    pthread_cond_t cond;
    struct list waiting GUARDED_BY(lock);
    struct list served GUARDED_BY(lock);
    bool stopping GUARDED_BY(lock);
    int served_fd;
    pthread_t threads[THREADS];
    unsigned thread_count, suspended_max;
    size_t unread;      /* atomic */
    unsigned suspended; /* this and `bodies`: HTTP thread only */
    size_t bodies;
};

struct request {
    struct http_call call;
    struct list node;
    struct MHD_Connection *connection;
    bool answered;
    size_t counted, discarded; /* of its body */
    size_t unread;             /* its share of http_calls.unread */
};

static void refuse(struct request *p, unsigned status, const char *error, const char *reason)
{
    http_call_discard(&p->call);
    p->call.status = status;
    buf_printf(&p->call.out, "{\"error\":\"%s\",\"reason\":\"%s\"}", error, reason);
    p->answered = true;
}

static void refuse_too_long(struct request *p)
{
    refuse(p, MHD_HTTP_BAD_REQUEST, "bad_request", "Exceeded HTTP body size limit");
}

static void refuse_busy(struct request *p, const char *reason)
{
    refuse(p, MHD_HTTP_SERVICE_UNAVAILABLE, "service_unavailable", reason);
}

static struct request *next_waiting(struct http_calls *all)
{
    struct request *p = NULL;

    mutex_lock(&all->lock);
    while (list_empty(&all->waiting) && !all->stopping)
        pthread_cond_wait(&all->cond, &all->lock.m);
    if (!all->stopping)
        p = CONTAINER_OF(list_pop_front(&all->waiting), struct request, node);
    mutex_unlock(&all->lock);
    return p;
}

static void *serve_main(void *arg)
{
    struct http_calls *all = arg;

    for (struct request *p; (p = next_waiting(all)) != NULL;) {
        all->options->serve(all->options->arg, &p->call);
        if (p->call.spilled != 0 || (p->call.spill_dir != NULL && p->call.out.len > SHORT_ANSWER_MAX &&
                                     __atomic_load_n(&all->unread, __ATOMIC_RELAXED) > UNREAD_MAX))
            http_call_spill_rest(&p->call);
        if (p->call.spill_err < 0)
            refuse_busy(p, "the response is too large for memory and cannot be written to disk");
        if (p->call.out.len == 0)
            buf_fini(&p->call.out);
        p->unread = p->call.out.len;
        __atomic_fetch_add(&all->unread, p->unread, __ATOMIC_RELAXED);
        p->answered = true;
        mutex_lock(&all->lock);
        list_push_back(&all->served, &p->node);
        mutex_unlock(&all->lock);
        CHECK(eventfd_write(all->served_fd, 1) == 0);
    }
    return NULL;
}

int http_calls_start(const struct http_options *options, struct http_calls **ret)
{
    struct http_calls *all = mem_zalloc(sizeof(*all));

    *ret = all;
    all->options = options;
    all->suspended_max = http_connection_limit() / 8 * 7;
    mutex_init(&all->lock);
    CHECK(pthread_cond_init(&all->cond, NULL) == 0);
    list_init(&all->waiting);
    list_init(&all->served);
    all->served_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (all->served_fd < 0)
        return ERR_NOFILE;
    for (; all->thread_count < THREADS; all->thread_count++)
        if (thread_start(&all->threads[all->thread_count], "api", serve_main, all) != 0)
            return ERR_LIMIT;
    return 0;
}

int http_calls_fd(const struct http_calls *all)
{
    return all->served_fd;
}

void http_calls_resume(struct http_calls *all)
{
    eventfd_t unused;

    (void)eventfd_read(all->served_fd, &unused);
    mutex_lock(&all->lock);
    while (!list_empty(&all->served)) {
        MHD_resume_connection(CONTAINER_OF(list_pop_front(&all->served), struct request, node)->connection);
        all->suspended--;
    }
    mutex_unlock(&all->lock);
}

void http_calls_stop(struct http_calls *all)
{
    if (all == NULL)
        return;
    mutex_lock(&all->lock);
    all->stopping = true;
    pthread_cond_broadcast(&all->cond);
    while (!list_empty(&all->waiting))
        list_push_back(&all->served, list_pop_front(&all->waiting));
    mutex_unlock(&all->lock);
    for (unsigned i = 0; i < all->thread_count; i++)
        CHECK(pthread_join(all->threads[i], NULL) == 0);
    http_calls_resume(all);
}

void http_calls_free(struct http_calls *all)
{
    if (all == NULL)
        return;
    if (all->served_fd >= 0)
        close(all->served_fd);
    pthread_cond_destroy(&all->cond);
    mutex_fini(&all->lock);
    mem_free(all);
}

/* ---- a request ---- */

static enum MHD_Result keep_pair(void *arg, enum MHD_ValueKind kind, const char *name, const char *value)
{
    struct http_call *call = arg;
    struct slice text = slice_str(value == NULL ? "" : value);
    struct buf *pairs = kind == MHD_HEADER_KIND ? &call->headers : &call->query, plain = {0};

    if (kind != MHD_HEADER_KIND) {
        http_put_decoded(&plain, text);
        text = buf_slice(&plain);
    }
    buf_put_lslice(pairs, slice_str(name));
    buf_put_lslice(pairs, text);
    buf_fini(&plain);
    return MHD_YES;
}

static void keep_address(struct http_call *call, struct MHD_Connection *c)
{
    const struct sockaddr *at = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;

    call->address.ss_family = AF_UNIX;
    if (at != NULL && at->sa_family == AF_INET)
        memcpy(&call->address, at, sizeof(struct sockaddr_in));
    else if (at != NULL && at->sa_family == AF_INET6)
        memcpy(&call->address, at, sizeof(struct sockaddr_in6));
}

static enum MHD_Result answer(struct request *p)
{
    struct http_call *call = &p->call;
    struct MHD_Response *r;
    enum MHD_Result result;
    bool has_body = call->spilled + call->out.len != 0;

    buf_reserve(&call->out, 1); /* never NULL */
    r = call->spilled != 0
            ? MHD_create_response_from_fd64(call->spilled, call->spill_fd)
            : MHD_create_response_from_buffer(call->out.len, call->out.data, MHD_RESPMEM_MUST_COPY);
    if (r == NULL)
        return MHD_NO;
    call->spilled = 0; /* the response now owns the file */
    buf_fini(&call->out);
    if (has_body)
        MHD_add_response_header(r, MHD_HTTP_HEADER_CONTENT_TYPE, "application/json");
    MHD_add_response_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    MHD_add_response_header(r, "X-Content-Type-Options", "nosniff");
    for (size_t at = 0; at < call->out_headers.len;) {
        const char *name = (const char *)call->out_headers.data + at, *value = name + strlen(name) + 1;

        MHD_add_response_header(r, name, value);
        at += strlen(name) + strlen(value) + 2;
    }
    result = MHD_queue_response(p->connection, call->status, r);
    MHD_destroy_response(r);
    return result;
}

enum MHD_Result http_calls_begin(struct http_calls *all, struct MHD_Connection *c,
                                 const struct http_call *head, void **ret_state)
{
    struct request *p = mem_zalloc(sizeof(*p));
    struct http_credentials credentials = http_credentials_of(c);
    int64_t content_length = 0;

    *ret_state = p;
    p->connection = c;
    p->call = *head;
    p->call.spill_dir = all->options->spill_dir;
    p->call.user = credentials.user;
    p->call.password = credentials.secret;
    keep_address(&p->call, c);
    MHD_get_connection_values(c, MHD_HEADER_KIND, keep_pair, &p->call);
    MHD_get_connection_values(c, MHD_GET_ARGUMENT_KIND, keep_pair, &p->call);
    p->answered = !all->options->admit(all->options->arg, &p->call);
    p->call.user = p->call.password = SLICE_NONE;
    http_credentials_fini(&credentials);
    (void)slice_to_i64(http_call_header(&p->call, "Content-Length"), &content_length);
    if (!p->answered && content_length > (int64_t)p->call.body_max)
        refuse_too_long(p);
    if (p->answered && (content_length > DISCARDED_MAX || http_call_header(&p->call, "Expect").len != 0))
        return answer(p);
    return MHD_YES;
}

static void take_body(struct http_calls *all, struct request *p, const char *upload, size_t size)
{
    if (p->call.body.len + size > p->call.body_max) {
        refuse_too_long(p);
    } else if (all->bodies + size > BODIES_MAX || (p->counted > BUDGET_LARGE && !budget_claim(size))) {
        refuse_busy(p, "there is no memory for the request now");
    } else {
        buf_put(&p->call.body, upload, size);
        p->counted += size;
        all->bodies += size;
    }
}

enum MHD_Result http_calls_continue(struct http_calls *all, void *state, const char *upload, size_t *size)
{
    struct request *p = state;

    if (*size != 0) {
        if (p->answered)
            p->discarded += *size;
        else
            take_body(all, p, upload, *size);
        *size = 0;
        return p->discarded > DISCARDED_MAX ? MHD_NO : MHD_YES;
    }
    if (!p->answered && all->suspended == all->suspended_max)
        refuse_busy(p, "too many requests are waiting");
    if (p->answered)
        return answer(p);
    MHD_suspend_connection(p->connection);
    all->suspended++;
    mutex_lock(&all->lock);
    list_push_back(&all->waiting, &p->node);
    pthread_cond_signal(&all->cond);
    mutex_unlock(&all->lock);
    return MHD_YES;
}

void http_calls_end(struct http_calls *all, void *state)
{
    struct request *p = state;

    all->bodies -= p->counted;
    __atomic_fetch_sub(&all->unread, p->unread, __ATOMIC_RELAXED);
    http_call_fini(&p->call);
    mem_free(p);
}
