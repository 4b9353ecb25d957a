/* Protects against DNS rebinding. A browser on this machine also runs untrusted pages, which can point their
 * own name at a loopback address and then read the responses. Their requests have that name in Host. */
#ifndef GM_HTTP_HOST_HEADER_H
#define GM_HTTP_HOST_HEADER_H

#include "base/slice.h"

/* Whether a Host header is absent, or has an IP address, localhost, the machine's name or the host of
 * `advertised`, which may be NULL. */
bool http_host_is_own(struct slice header, const char *advertised);

#endif
