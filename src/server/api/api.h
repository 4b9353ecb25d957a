/* RabbitMQ's management HTTP API (docs/rabbitmq/management.md): what the rest of src/server wires. */
#ifndef GM_SERVER_API_API_H
#define GM_SERVER_API_API_H

#include "protocols/http/call.h"
#include "server/internal.h"

/* On the main thread: made before bus_start; stopped when no request is served any more, while
 * the workers and the bus run; freed behind the workers. NULL is fine. */
struct api *api_new(struct server *s);
void api_stop(struct api *a);
void api_free(struct api *a);

/* http_options.admit and .serve; arg is the server. */
bool api_admit(void *arg, struct http_call *call);
void api_serve(void *arg, struct http_call *call);

/* Verbs of gomsgctl that the API answers. */
admin_handler admin_consumers, admin_definitions_export, admin_definitions_import;

#endif
