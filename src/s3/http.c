/* One HTTP exchange. Idle libcurl handles keep their connections for later ones.
 *
 * A silent connection may be dead, or the service may be slow. So it stays open until the deadline, while the
 * request is repeated on a second connection. The first answer wins. */
#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/libcurl.h"
#include "base/mem.h"
#include "s3/private.h"
#include "sasl/oidc.h"

enum {
    SILENCE_MAX_MS = 10000,
    POLL_MS = 100,
    BUFFER_BYTES = 256 << 10,
    SERVER_ERROR = 500,
    TOO_MANY_REQUESTS = 429
};

struct transfer {
    CURL *handle; /* owned; NULL: not started */
    struct buf response;
    size_t response_max;
    CURLcode result;
    long status;
};

static CURLM *take_connections(struct s3 *s)
{
    CURLM *multi;

    mutex_lock(&s->lock);
    multi = s->idle_count != 0 ? s->idle[--s->idle_count] : curl_multi_init();
    mutex_unlock(&s->lock);
    CHECK(multi != NULL);
    return multi;
}

static void return_connections(struct s3 *s, CURLM *multi)
{
    bool kept;

    mutex_lock(&s->lock);
    kept = s->idle_count < S3_IDLE_CONNECTIONS;
    if (kept)
        s->idle[s->idle_count++] = multi;
    mutex_unlock(&s->lock);
    if (!kept)
        curl_multi_cleanup(multi);
}

void s3_http_close(struct s3 *s)
{
    mutex_lock(&s->lock);
    while (s->idle_count != 0)
        curl_multi_cleanup(s->idle[--s->idle_count]);
    mutex_unlock(&s->lock);
}

static size_t receive(char *data, size_t size, size_t count, void *transfer)
{
    struct transfer *t = transfer;

    if (size * count > t->response_max - t->response.len)
        return 0;
    buf_put(&t->response, data, size * count);
    return size * count;
}

static struct curl_slist *header_list(struct slice headers)
{
    struct curl_slist *list = curl_slist_append(NULL, "Expect:");

    while (headers.len != 0) {
        char *line = mem_strdup_slice(slice_cut(&headers, '\n'));

        list = curl_slist_append(list, line);
        CHECK(list != NULL);
        mem_free(line);
    }
    return list;
}

static void configure(struct s3 *s, const struct s3_exchange *x, struct transfer *t)
{
    int64_t left_ms = MAX_OF((int64_t)(x->deadline_us - clock_mono_us()) / 1000, (int64_t)1);
    CURL *handle = t->handle;

    libcurl_prepare(handle, x->url, s->ca, left_ms, &s->cancelled);
    curl_easy_setopt(handle, CURLOPT_CUSTOMREQUEST, x->method);
    curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(handle, CURLOPT_BUFFERSIZE, (long)BUFFER_BYTES);
    curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, receive);
    curl_easy_setopt(handle, CURLOPT_WRITEDATA, t);
    if (x->bypasses_proxy || oidc_url_is_loopback(x->url))
        curl_easy_setopt(handle, CURLOPT_PROXY, "");
    if (x->body.data != NULL) {
        curl_easy_setopt(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)x->body.len);
        curl_easy_setopt(handle, CURLOPT_POSTFIELDS, x->body.data);
    }
}

static int transport_error(CURLcode result, const char *url, struct buf *why)
{
    const char *host = strstr(url, "://") + 3;

    buf_printf(why, "%.*s: %s", (int)strcspn(host, "/"), host,
               result == CURLE_WRITE_ERROR ? "the response is too large" : curl_easy_strerror(result));
    if (result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE) {
        buf_put_str(why, "; check s3.ca or AWS_CA_BUNDLE");
        return ERR_ACCESS;
    }
    return result == CURLE_WRITE_ERROR ? ERR_MALFORMED : ERR_TIMEOUT;
}

struct attempt {
    struct s3 *s3;                     /* borrowed */
    const struct s3_exchange *request; /* borrowed */
    CURLM *multi;                      /* borrowed from the idle ones */
    struct curl_slist *headers;        /* owned */
    struct transfer first, second;
};

static void start(struct attempt *a, struct transfer *t)
{
    t->handle = curl_easy_init();
    CHECK(t->handle != NULL);
    t->response_max = a->request->response_max;
    configure(a->s3, a->request, t);
    curl_easy_setopt(t->handle, CURLOPT_HTTPHEADER, a->headers);
    curl_easy_setopt(t->handle, CURLOPT_FRESH_CONNECT, (long)(t == &a->second));
    CHECK(curl_multi_add_handle(a->multi, t->handle) == CURLM_OK);
}

static uint64_t sent_bytes(const struct transfer *t)
{
    curl_off_t bytes = 0;

    if (t->handle != NULL)
        curl_easy_getinfo(t->handle, CURLINFO_SIZE_UPLOAD_T, &bytes);
    return (uint64_t)bytes;
}

static void end(struct attempt *a, struct transfer *t)
{
    if (t->handle != NULL) {
        curl_multi_remove_handle(a->multi, t->handle);
        curl_easy_cleanup(t->handle);
    }
    buf_fini(&t->response);
}

/* The transfer that decides the attempt, or NULL. A transient failure of the second one does not end the first. */
static struct transfer *find_finished(struct attempt *a)
{
    int left;

    for (CURLMsg *m; (m = curl_multi_info_read(a->multi, &left)) != NULL;) {
        struct transfer *t = m->easy_handle == a->first.handle ? &a->first : &a->second;

        t->result = m->data.result;
        curl_easy_getinfo(t->handle, CURLINFO_RESPONSE_CODE, &t->status);
        if (t == &a->first ||
            (t->result == CURLE_OK && t->status < SERVER_ERROR && t->status != TOO_MANY_REQUESTS))
            return t;
    }
    return NULL;
}

static struct transfer *await_answer(struct attempt *a)
{
    uint64_t silence_us = MIN_OF(a->s3->timeout_ms / 3, (uint32_t)SILENCE_MAX_MS) * UINT64_C(1000);
    uint64_t moved = 0, moved_us = clock_mono_us();

    for (;;) {
        struct transfer *finished;
        int running;

        if (curl_multi_perform(a->multi, &running) != CURLM_OK) {
            a->first.result = CURLE_OUT_OF_MEMORY;
            return &a->first;
        }
        finished = find_finished(a);
        if (finished != NULL)
            return finished;
        if (sent_bytes(&a->first) + a->first.response.len != moved) {
            moved = sent_bytes(&a->first) + a->first.response.len;
            moved_us = clock_mono_us();
        } else if (a->second.handle == NULL && clock_mono_us() - moved_us > silence_us) {
            start(a, &a->second);
        }
        (void)curl_multi_poll(a->multi, NULL, 0, POLL_MS, NULL);
    }
}

int s3_http(struct s3 *s, struct s3_exchange *x, struct buf *why)
{
    struct attempt a = {s, x, take_connections(s), header_list(x->headers), .first.response = *x->response};
    struct transfer *answer;

    buf_clear(&a.first.response);
    start(&a, &a.first);
    answer = await_answer(&a);
    x->status = answer->status;
    x->was_repeated = a.second.handle != NULL;
    x->sent_bytes = sent_bytes(&a.first) + sent_bytes(&a.second);
    *x->response = answer->response;
    answer->response = (struct buf){0};
    end(&a, &a.first);
    end(&a, &a.second);
    return_connections(s, a.multi);
    curl_slist_free_all(a.headers);
    return answer->result == CURLE_OK ? 0 : transport_error(answer->result, x->url, why);
}
