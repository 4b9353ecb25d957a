/* Downloads a small document. Call libcurl_init first. */
#ifndef GM_CLUSTER_LOGIN_HTTP_DOWNLOAD_H
#define GM_CLUSTER_LOGIN_HTTP_DOWNLOAD_H

#include <stdatomic.h>

#include "base/buf.h"

enum { DOWNLOAD_ERROR_MAX = 128 };

/* Blocks, and follows no redirect. `ca` is a PEM file, or "" for the system's certificates. Setting *cancel
 * ends the call within about a second. */
bool http_download(const char *url, const char *ca, atomic_bool *cancel, struct buf *body,
                   char ret_error[DOWNLOAD_ERROR_MAX]);

#endif
