/* The initialization of libcurl, and the options that all requests share. */
#ifndef GM_BASE_LIBCURL_H
#define GM_BASE_LIBCURL_H

#include <curl/curl.h>
#include <stdbool.h>

/* Call on the main thread before any use. It may be called repeatedly. */
void libcurl_init(void);
/* Sets the options that all requests share. `ca` is a PEM file, or "" for the system's certificates. Setting
 * *cancel ends the request within about a second. */
void libcurl_prepare(CURL *handle, const char *url, const char *ca, long timeout_ms, _Atomic bool *cancel);

#endif
