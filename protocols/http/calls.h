/* Requests under /api on their way from the HTTP thread to the threads that serve them, and back.
 * Private to protocols/http; on the HTTP thread, but for starting and stopping. */
#ifndef GM_HTTP_CALLS_H
#define GM_HTTP_CALLS_H

#include <microhttpd.h>

#include "protocols/http/call.h"
#include "protocols/http/http.h"

struct http_calls;

/* The options are borrowed. *ret is set on an error too, and has to be stopped and freed. */
int http_calls_start(const struct http_options *options, struct http_calls **ret);
/* When the HTTP thread has ended: no connection is suspended afterwards. NULL is fine, as next. */
void http_calls_stop(struct http_calls *all);
void http_calls_free(struct http_calls *all); /* behind the daemon */

/* libmicrohttpd's first call for a request, the later ones, and its end. Of `head`, method, path,
 * peer and from_loopback are set. */
enum MHD_Result http_calls_begin(struct http_calls *all, struct MHD_Connection *c,
                                 const struct http_call *head, void **ret_state);
enum MHD_Result http_calls_go_on(struct http_calls *all, void *state, const char *upload, size_t *size);
void http_calls_end(struct http_calls *all, void *state);

/* Readable while there are answers; http_calls_resume lets their connections go on. */
int http_calls_fd(const struct http_calls *all);
void http_calls_resume(struct http_calls *all);

#endif
