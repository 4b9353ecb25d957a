/* /metrics is written on a thread of its own: it may take a second, and probes do not wait for it.
 * Clients that come meanwhile share the next page, so none gets one that was begun before it asked.
 * Private to protocols/http; on the HTTP thread, but for starting and stopping. */
#ifndef GM_HTTP_SCRAPES_H
#define GM_HTTP_SCRAPES_H

#include <microhttpd.h>

#include "protocols/http/http.h"

struct http_scrapes;

struct http_scrapes *http_scrapes_start(const struct http_options *options); /* borrowed; NULL: no means */
/* Frees it, when the HTTP thread has ended: no connection is suspended afterwards. NULL is fine. */
void http_scrapes_stop(struct http_scrapes *all);

/* Suspends the connection until its page is there. False: too many wait. */
bool http_scrapes_add(struct http_scrapes *all, struct MHD_Connection *c);

/* Readable when a page is written. The caller takes it then, and answers with a response made of it. */
int http_scrapes_fd(const struct http_scrapes *all);
struct buf http_scrapes_take(struct http_scrapes *all);
void http_scrapes_answer(struct http_scrapes *all, struct MHD_Response *page); /* takes it; NULL: none */

#endif
