/* One HTTP exchange. Idle libcurl handles keep their connections for later ones. */
#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/libcurl.h"
#include "base/mem.h"
#include "s3/private.h"
#include "sasl/oidc.h"

enum { STALL_S = 10, BUFFER_BYTES = 256 << 10 }; /* a stalled connection is replaced before the deadline */

static CURL *take_handle(struct s3 *s)
{
    CURL *handle;

    mutex_lock(&s->lock);
    handle = s->idle_count != 0 ? s->idle[--s->idle_count] : curl_easy_init();
    mutex_unlock(&s->lock);
    CHECK(handle != NULL);
    return handle;
}

static void return_handle(struct s3 *s, CURL *handle)
{
    bool kept;

    curl_easy_reset(handle);
    mutex_lock(&s->lock);
    kept = s->idle_count < S3_IDLE_CONNECTIONS;
    if (kept)
        s->idle[s->idle_count++] = handle;
    mutex_unlock(&s->lock);
    if (!kept)
        curl_easy_cleanup(handle);
}

void s3_http_close(struct s3 *s)
{
    mutex_lock(&s->lock);
    while (s->idle_count != 0)
        curl_easy_cleanup(s->idle[--s->idle_count]);
    mutex_unlock(&s->lock);
}

static size_t receive(char *data, size_t size, size_t count, void *exchange)
{
    struct s3_exchange *x = exchange;

    if (size * count > x->response_max - x->response->len)
        return 0;
    buf_put(x->response, data, size * count);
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

static void configure(struct s3 *s, CURL *handle, struct s3_exchange *x)
{
    int64_t left_ms = (int64_t)(x->deadline_us - clock_mono_us()) / 1000;

    libcurl_prepare(handle, x->url, s->ca, MAX_OF(left_ms, (int64_t)1), &s->cancelled);
    curl_easy_setopt(handle, CURLOPT_CUSTOMREQUEST, x->method);
    curl_easy_setopt(handle, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(handle, CURLOPT_CONNECTTIMEOUT, (long)STALL_S);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_TIME, (long)STALL_S);
    curl_easy_setopt(handle, CURLOPT_LOW_SPEED_LIMIT, 1L);
    curl_easy_setopt(handle, CURLOPT_BUFFERSIZE, (long)BUFFER_BYTES);
    curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, receive);
    curl_easy_setopt(handle, CURLOPT_WRITEDATA, x);
    if (oidc_url_is_loopback(x->url))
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

int s3_http(struct s3 *s, struct s3_exchange *x, struct buf *why)
{
    CURL *handle = take_handle(s);
    struct curl_slist *headers = header_list(x->headers);
    CURLcode result;

    configure(s, handle, x);
    curl_easy_setopt(handle, CURLOPT_HTTPHEADER, headers);
    buf_clear(x->response);
    result = curl_easy_perform(handle);
    curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &x->status);
    return_handle(s, handle);
    curl_slist_free_all(headers);
    return result == CURLE_OK ? 0 : transport_error(result, x->url, why);
}
