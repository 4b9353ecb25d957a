/* Loads libcurl on demand, because it and its dependencies would add to the startup time and memory of every
 * node. */
#ifndef GM_BASE_LIBCURL_H
#define GM_BASE_LIBCURL_H

#include <curl/curl.h>
#include <stdbool.h>

#define LIBCURL_MISSING "libcurl.so.4 cannot be loaded; install the package libcurl4"

extern struct libcurl {
    CURLcode (*global_init)(long flags);
    CURL *(*easy_init)(void);
    CURLcode (*easy_setopt)(CURL *handle, CURLoption option, ...);
    CURLcode (*easy_perform)(CURL *handle);
    CURLcode (*easy_getinfo)(CURL *handle, CURLINFO info, ...);
    void (*easy_reset)(CURL *handle);
    void (*easy_cleanup)(CURL *handle);
    const char *(*easy_strerror)(CURLcode code);
    struct curl_slist *(*slist_append)(struct curl_slist *list, const char *text);
    void (*slist_free_all)(struct curl_slist *list);
} libcurl;

/* Call on the main thread before any use. Returns false if the library is unavailable. */
bool libcurl_load(void);
/* Sets the options that all requests share. `ca` is a PEM file, or "" for the system's certificates. Setting
 * *cancel ends the request within about a second. */
void libcurl_prepare(CURL *handle, const char *url, const char *ca, long timeout_ms, _Atomic bool *cancel);

#endif
