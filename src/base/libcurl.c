#include "base/libcurl.h"

#include <dlfcn.h>
#include <openssl/crypto.h>

struct libcurl libcurl;

bool libcurl_load(void)
{
    static bool loaded;
    void *library;

    if (loaded)
        return true;
    library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); /* before libcurl initializes it */
#define LOAD(name) ((libcurl.name = (__typeof__(libcurl.name))dlsym(library, "curl_" #name)) != NULL)
    loaded = library != NULL && LOAD(global_init) && LOAD(easy_init) && LOAD(easy_setopt) &&
             LOAD(easy_perform) && LOAD(easy_getinfo) && LOAD(easy_reset) && LOAD(easy_cleanup) &&
             LOAD(easy_strerror) && LOAD(slist_append) && LOAD(slist_free_all) &&
             libcurl.global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
#undef LOAD
    return loaded;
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
    libcurl.easy_setopt(handle, CURLOPT_URL, url);
    libcurl.easy_setopt(handle, CURLOPT_USERAGENT, "GoMsg");
    libcurl.easy_setopt(handle, CURLOPT_NOSIGNAL, 1L);
    libcurl.easy_setopt(handle, CURLOPT_TIMEOUT_MS, timeout_ms);
    libcurl.easy_setopt(handle, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    libcurl.easy_setopt(handle, CURLOPT_NOPROGRESS, 0L);
    libcurl.easy_setopt(handle, CURLOPT_XFERINFOFUNCTION, is_cancelled);
    libcurl.easy_setopt(handle, CURLOPT_XFERINFODATA, cancel);
    if (ca[0] != '\0') {
        libcurl.easy_setopt(handle, CURLOPT_CAINFO, ca);
        libcurl.easy_setopt(handle, CURLOPT_CAPATH, NULL);
    }
}
