/* Renders metrics pages on a dedicated thread, because it may take a second and health probes must not wait.
 * Equal requests that arrive during a render share the next one, so no client gets a page started before its
 * request. Private to protocols/http. Call on the HTTP thread, except for start and stop. */
#ifndef GM_HTTP_METRICS_THREAD_H
#define GM_HTTP_METRICS_THREAD_H

#include <microhttpd.h>

#include "protocols/http/http.h"

struct http_scrapes;

typedef void http_render_fn(const struct http_options *options, struct slice request, struct buf *out);

/* Borrows options. NULL on failure. */
struct http_scrapes *http_scrapes_start(const struct http_options *options, const char *thread_name,
                                        http_render_fn *render);
/* Resumes all suspended connections and frees `all`. Call after the HTTP thread has exited. NULL is fine. */
void http_scrapes_stop(struct http_scrapes *all);

/* Suspends the connection until its page is ready. Returns false if too many are waiting. */
bool http_scrapes_add(struct http_scrapes *all, struct MHD_Connection *c, struct slice request);

/* Readable when a page is ready. The caller then takes it and passes a response built from it to
 * http_scrapes_answer. */
int http_scrapes_fd(const struct http_scrapes *all);
struct buf http_scrapes_take(struct http_scrapes *all);
/* Consumes `page`, which may be NULL. */
void http_scrapes_answer(struct http_scrapes *all, unsigned status, struct MHD_Response *page);

#endif
