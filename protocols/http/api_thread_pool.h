/* Passes requests under /api from the HTTP thread to a pool of API threads, and the responses back. Private
 * to protocols/http. Call on the HTTP thread, except for start and stop. */
#ifndef GM_HTTP_API_THREAD_POOL_H
#define GM_HTTP_API_THREAD_POOL_H

#include <microhttpd.h>

#include "protocols/http/api_request.h"
#include "protocols/http/http.h"

struct http_calls;

/* The options are borrowed. *ret is set on an error too, and has to be stopped and freed. */
int http_calls_start(const struct http_options *options, struct http_calls **ret);
/* Call after the HTTP thread has exited. Resumes all suspended connections. This and http_calls_free accept
 * NULL. */
void http_calls_stop(struct http_calls *all);
void http_calls_free(struct http_calls *all); /* after the daemon has stopped */

/* Handlers for libmicrohttpd's first callback of a request, its later callbacks, and its completion. `head`
 * has method, path, peer and from_loopback set. */
enum MHD_Result http_calls_begin(struct http_calls *all, struct MHD_Connection *c,
                                 const struct http_call *head, void **ret_state);
enum MHD_Result http_calls_continue(struct http_calls *all, void *state, const char *upload, size_t *size);
void http_calls_end(struct http_calls *all, void *state);

/* Readable while responses are ready; http_calls_resume then resumes their connections. */
int http_calls_fd(const struct http_calls *all);
void http_calls_resume(struct http_calls *all);

#endif
