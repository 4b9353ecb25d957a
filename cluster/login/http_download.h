/* Downloads a small document with libcurl. The library is loaded on demand, because it and its dependencies
 * would add to the startup time and memory of every node. */
#ifndef GM_CLUSTER_LOGIN_HTTP_DOWNLOAD_H
#define GM_CLUSTER_LOGIN_HTTP_DOWNLOAD_H

#include <stdatomic.h>

#include "base/buf.h"

enum { DOWNLOAD_ERROR_MAX = 128 };

/* Call on the main thread before any download. Returns false if libcurl is unavailable. */
bool http_download_init(void);
/* Blocks, and follows no redirect. `ca` is a PEM file, or "" for the system's certificates. Setting *cancel
 * ends the call within about a second. */
bool http_download(const char *url, const char *ca, atomic_bool *cancel, struct buf *body,
                   char ret_error[DOWNLOAD_ERROR_MAX]);

#endif
