#include "cluster/login/http_download.h"

#include <stdio.h>

#include "base/check.h"
#include "base/libcurl.h"
#include "sasl/oidc.h"

enum { BODY_MAX = 1 << 20, TIMEOUT_MS = 10000 };

static size_t append_body(char *data, size_t size, size_t count, void *arg)
{
    struct buf *body = arg;

    if (size * count > BODY_MAX - body->len)
        return 0;
    buf_put(body, data, size * count);
    return size * count;
}

bool http_download(const char *url, const char *ca, atomic_bool *cancel, struct buf *body,
                   char ret_error[DOWNLOAD_ERROR_MAX])
{
    CURL *handle = curl_easy_init();
    CURLcode result;
    long status = 0;

    CHECK(handle != NULL);
    libcurl_prepare(handle, url, ca, TIMEOUT_MS, cancel);
    curl_easy_setopt(handle, CURLOPT_WRITEFUNCTION, append_body);
    curl_easy_setopt(handle, CURLOPT_WRITEDATA, body);
    if (oidc_url_is_loopback(url))
        curl_easy_setopt(handle, CURLOPT_PROXY, "");
    buf_clear(body);
    result = curl_easy_perform(handle);
    curl_easy_getinfo(handle, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_cleanup(handle);
    if (result != CURLE_OK)
        snprintf(ret_error, DOWNLOAD_ERROR_MAX, "%s",
                 result == CURLE_WRITE_ERROR ? "the response is larger than 1 MiB"
                                             : curl_easy_strerror(result));
    else if (status != 200)
        snprintf(ret_error, DOWNLOAD_ERROR_MAX, "HTTP status %ld", status);
    return result == CURLE_OK && status == 200;
}
