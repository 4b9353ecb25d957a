/* The interface that src/server uses to run the RabbitMQ management HTTP API
 * (docs/rabbitmq/management.md). */
#ifndef GM_SERVER_API_API_H
#define GM_SERVER_API_API_H

#include "protocols/http/api_request.h"
#include "server/common/context.h"

void api_fini(struct server *s);                                                /* after the last request */
int console_report(struct server *s, struct reader *question, struct buf *out); /* a node_query_fn */

/* http_options.admit and .serve; arg is the server. */
bool api_admit(void *arg, struct http_call *call);
void api_serve(void *arg, struct http_call *call);

/* gomsgctl subcommands that the API implements. */
admin_handler admin_consumers, admin_definitions_export, admin_definitions_import;

#endif
