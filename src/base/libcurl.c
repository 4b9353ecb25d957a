#include "base/libcurl.h"

#include <openssl/crypto.h>

#include "base/check.h"

void libcurl_init(void)
{
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); /* before libcurl initializes it */
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
}

static int is_cancelled(void *cancel, curl_off_t expected, curl_off_t received, curl_off_t to_send,
                        curl_off_t sent)
{
    (void)expected;
    (void)received;
    (void)to_send;
    (void)sent;
    return *(_Atomic bool *)cancel;
}

void libcurl_prepare(CURL *handle, const char *url, const char *ca, long timeout_ms, _Atomic bool *cancel)
{
    curl_easy_setopt(handle, CURLOPT_URL, url);
    curl_easy_setopt(handle, CURLOPT_USERAGENT, "GoMsg");
    curl_easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(handle, CURLOPT_TIMEOUT_MS, timeout_ms);
    curl_easy_setopt(handle, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    curl_easy_setopt(handle, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(handle, CURLOPT_XFERINFOFUNCTION, is_cancelled);
    curl_easy_setopt(handle, CURLOPT_XFERINFODATA, cancel);
    curl_easy_setopt(handle, CURLOPT_QUICK_EXIT, 1L); /* otherwise it waits for a pending name lookup */
    if (ca[0] != '\0') {
        curl_easy_setopt(handle, CURLOPT_CAINFO, ca);
        curl_easy_setopt(handle, CURLOPT_CAPATH, NULL);
    }
}
