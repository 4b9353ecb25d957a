#include "ctl/client/http.h"

#include <curl/curl.h>
#include <errno.h>
#include <openssl/ssl.h>

#include "base/check.h"
#include "base/clock.h"
#include "ctl/client/tls.h"

struct target {
    const struct ctl_options *options;
    struct address address;
};

/* Trusts the same certificates as gomsgctl's other connections, not libcurl's defaults. */
static CURLcode configure_tls(CURL *curl, void *ctx, void *arg)
{
    const struct target *t = arg;
    X509_VERIFY_PARAM *verify = SSL_CTX_get0_param(ctx);

    (void)curl;
    tunnel_configure(ctx, t->options);
    CHECK(X509_VERIFY_PARAM_set1_ip_asc(verify, t->address.host) == 1 ||
          X509_VERIFY_PARAM_set1_host(verify, t->address.host, 0) == 1);
    return CURLE_OK;
}

static void explain(CURL *curl, CURLcode result, const char *detail, struct wire *w, bool is_peer)
{
    long verdict = 0, error = 0;

    curl_easy_getinfo(curl, CURLINFO_SSL_VERIFYRESULT, &verdict);
    curl_easy_getinfo(curl, CURLINFO_OS_ERRNO, &error);
    if (result == CURLE_PEER_FAILED_VERIFICATION)
        snprintf(w->why, sizeof(w->why), TUNNEL_UNTRUSTED, X509_verify_cert_error_string(verdict),
                 is_peer ? "peer-" : "");
    else if (result == CURLE_SSL_CONNECT_ERROR)
        snprintf(w->why, sizeof(w->why), "TLS: %.150s; is that a TLS port?", detail);
    else if (result == CURLE_UNSUPPORTED_PROTOCOL || result == CURLE_WEIRD_SERVER_REPLY || result == CURLE_OK)
        snprintf(w->why, sizeof(w->why), "the answer is not HTTP");
    else if (result == CURLE_GOT_NOTHING || error == ECONNRESET)
        snprintf(w->why, sizeof(w->why), "the server closed the connection");
    else
        snprintf(w->why, sizeof(w->why), "%.199s",
                 result == CURLE_COULDNT_CONNECT ? strerror((int)error) : detail);
}

static size_t append_body(char *data, size_t size, size_t count, void *arg)
{
    struct buf *body = arg;

    buf_put(body, data, size * count);
    return body->len > WIRE_IN_MAX ? 0 : size * count;
}

/* curl_easy_perform has no idle timeout below a second. */
static int perform(CURL *curl, struct wire *w, bool is_peer)
{
    static char detail[CURL_ERROR_SIZE]; /* must outlive the handle */
    CURLM *multi = curl_multi_init();
    uint64_t active_us = clock_mono_us();
    int n, left_ms = w->timeout_ms;
    const CURLMsg *done;
    long status = 0;

    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, detail);
    CHECK(curl_multi_add_handle(multi, curl) == CURLM_OK);
    while (curl_multi_perform(multi, &n) == CURLM_OK && n != 0 && left_ms > 0) {
        if (curl_multi_poll(multi, NULL, 0, left_ms, &n) == CURLM_OK && n != 0)
            active_us = clock_mono_us();
        left_ms = w->timeout_ms - (int)((clock_mono_us() - active_us) / 1000);
    }
    done = curl_multi_info_read(multi, &n);
    if (done == NULL)
        (void)wire_timed_out(w);
    else
        explain(curl, done->data.result, detail, w, is_peer);
    curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    curl_multi_remove_handle(multi, curl);
    curl_multi_cleanup(multi);
    return (int)status;
}

int http_call(struct wire *w, const struct http_call *call)
{
    struct target t = {.options = call->options};
    long connect_ms = wire_prepare(w, t.options, call->address, call->usual_port, &t.address);
    struct curl_slist *headers;
    char url[ADDRESS_HOST_MAX + 256];
    CURL *curl;
    int status;

    if (connect_ms == 0)
        return 0;
    snprintf(url, sizeof(url), strchr(t.address.host, ':') != NULL ? "%s://[%s]:%u%s" : "%s://%s:%u%s",
             t.options->tls ? "https" : "http", t.address.host, t.address.port, call->path);
    headers = curl_slist_append(NULL, "Expect:");
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); /* before libcurl initializes it; see tls.c */
    curl = curl_easy_init();
    CHECK(curl != NULL);
    if (call->json != NULL) {
        headers = curl_slist_append(headers, "Content-Type: application/json");
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, call->json);
    }
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
    curl_easy_setopt(curl, CURLOPT_USERNAME, call->user);
    curl_easy_setopt(curl, CURLOPT_PASSWORD, call->password);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, connect_ms);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(curl, CURLOPT_CAINFO, NULL);
    curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    curl_easy_setopt(curl, CURLOPT_SSL_OPTIONS, (long)CURLSSLOPT_NO_PARTIALCHAIN);
    curl_easy_setopt(curl, CURLOPT_SSL_CTX_FUNCTION, configure_tls);
    curl_easy_setopt(curl, CURLOPT_SSL_CTX_DATA, &t);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append_body);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &w->in);
    status = perform(curl, w, t.options->is_peer);
    curl_easy_cleanup(curl);
    curl_slist_free_all(headers);
    return status;
}
