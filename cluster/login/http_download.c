#include "cluster/login/http_download.h"

#include <curl/curl.h>
#include <dlfcn.h>
#include <openssl/crypto.h>
#include <stdio.h>

#include "base/check.h"
#include "sasl/oidc.h"

enum { BODY_MAX = 1 << 20, TIMEOUT_MS = 10000 };

static struct {
    CURLcode (*global_init)(long flags);
    CURL *(*easy_init)(void);
    CURLcode (*easy_setopt)(CURL *handle, CURLoption option, ...);
    CURLcode (*easy_perform)(CURL *handle);
    CURLcode (*easy_getinfo)(CURL *handle, CURLINFO info, ...);
    void (*easy_cleanup)(CURL *handle);
    const char *(*easy_strerror)(CURLcode code);
} curl;

bool http_download_init(void)
{
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);

    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); /* before libcurl initializes it */
#define LOAD(name) ((curl.name = (__typeof__(curl.name))dlsym(library, "curl_" #name)) != NULL)
    return library != NULL && LOAD(global_init) && LOAD(easy_init) && LOAD(easy_setopt) &&
           LOAD(easy_perform) && LOAD(easy_getinfo) && LOAD(easy_cleanup) && LOAD(easy_strerror) &&
           curl.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
#undef LOAD
}

static size_t append_body(char *data, size_t size, size_t count, void *arg)
{
    struct buf *body = arg;

    if (size * count > BODY_MAX - body->len)
        return 0;
    buf_put(body, data, size * count);
    return size * count;
}

static int is_cancelled(void *cancel, curl_off_t expected, curl_off_t received, curl_off_t to_send,
                        curl_off_t sent)
{
    (void)expected;
    (void)received;
    (void)to_send;
    (void)sent;
    return atomic_load((atomic_bool *)cancel);
}

bool http_download(const char *url, const char *ca, atomic_bool *cancel, struct buf *body,
                   char ret_error[DOWNLOAD_ERROR_MAX])
{
    CURL *handle = curl.easy_init();
    CURLcode result;
    long status = 0;

    CHECK(handle != NULL);
    curl.easy_setopt(handle, CURLOPT_URL, url);
    curl.easy_setopt(handle, CURLOPT_USERAGENT, "GoMsg");
    curl.easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    curl.easy_setopt(handle, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
    curl.easy_setopt(handle, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    curl.easy_setopt(handle, CURLOPT_WRITEFUNCTION, append_body);
    curl.easy_setopt(handle, CURLOPT_WRITEDATA, body);
    curl.easy_setopt(handle, CURLOPT_NOPROGRESS, 0L);
    curl.easy_setopt(handle, CURLOPT_XFERINFOFUNCTION, is_cancelled);
    curl.easy_setopt(handle, CURLOPT_XFERINFODATA, cancel);
    if (oidc_url_is_loopback(url))
        curl.easy_setopt(handle, CURLOPT_PROXY, "");
    if (ca[0] != '\0') {
        curl.easy_setopt(handle, CURLOPT_CAINFO, ca);
        curl.easy_setopt(handle, CURLOPT_CAPATH, NULL);
    }
    buf_clear(body);
    result = curl.easy_perform(handle);
    curl.easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &status);
    curl.easy_cleanup(handle);
    if (result != CURLE_OK)
        snprintf(ret_error, DOWNLOAD_ERROR_MAX, "%s",
                 result == CURLE_WRITE_ERROR ? "the response is larger than 1 MiB"
                                             : curl.easy_strerror(result));
    else if (status != 200)
        snprintf(ret_error, DOWNLOAD_ERROR_MAX, "HTTP status %ld", status);
    return result == CURLE_OK && status == 200;
}
