/* Renders /metrics on a dedicated thread, because it may take a second and health probes must not wait.
 * Requests that arrive during a render share the next one, so no client gets a page started before its
 * request. Private to protocols/http. Call on the HTTP thread, except for start and stop. */
#ifndef GM_HTTP_METRICS_THREAD_H
#define GM_HTTP_METRICS_THREAD_H

#include <microhttpd.h>

#include "protocols/http/http.h"

struct http_scrapes;

struct http_scrapes *
http_scrapes_start(const struct http_options *options); /* borrows options; NULL on failure */
/* Resumes all suspended connections and frees `all`. Call after the HTTP thread has exited. NULL is fine. */
void http_scrapes_stop(struct http_scrapes *all);

/* Suspends the connection until its page is ready. Returns false if too many are waiting. */
bool http_scrapes_add(struct http_scrapes *all, struct MHD_Connection *c);

/* Readable when a page is ready. The caller then takes it and passes a response built from it to
 * http_scrapes_answer. */
int http_scrapes_fd(const struct http_scrapes *all);
struct buf http_scrapes_take(struct http_scrapes *all);
void http_scrapes_answer(struct http_scrapes *all,
                         struct MHD_Response *page); /* consumes `page`, which may be
                                                                                * NULL */

#endif
