/* Opens and closes the node's listening sockets. A function that fails has logged the reason. */
#ifndef GM_SERVER_LISTENERS_H
#define GM_SERVER_LISTENERS_H

#include "server/common/context.h"

enum { FIRST_RESP_LISTENER = 1 }; /* in server.listeners, after the control socket */

/* Before the workers start. */
int server_open_http(struct server *s);
int server_open_resp(struct server *s); /* and the control socket */
int server_open_forwarding(struct server *s);

/* On the main thread; these wait for worker 0. */
int server_open_kafka_and_amqp(struct server *s);
void server_close_listeners(struct server *s); /* all but HTTP */

/* Registers a listener for server_close_listeners. Before the workers start, or on worker 0. */
char *listener_join_address(const char *host, unsigned port); /* the caller frees it */
void server_add_listener(struct server *s, struct listener *l, const char *protocol, bool tls);
/* Logs the error, with the process that holds the port if it is known. */
void server_listen_failed(const char *protocol, bool tls, const char *address, int err);

/* Any thread. */
void server_set_resp_max_connections(struct server *s);
uint64_t server_refused_resp(void *arg); /* a resp_options.refused; arg is the server */

#endif
