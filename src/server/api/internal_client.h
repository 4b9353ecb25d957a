/* A Redis or Kafka connection to this node, on behalf of the user of an HTTP request.
 *
 * A worker serves it over a socket pair with the client's address, so its requests pass through the same
 * validation, ACLs, quotas, replication and audit log as those of a native client. These functions block.
 * One that returns false has set the request's error response. */
#ifndef GM_SERVER_API_INTERNAL_CLIENT_H
#define GM_SERVER_API_INTERNAL_CLIENT_H

#include "server/api/handler_util.h"

struct internal_client {
    struct api_request *request; /* borrowed */
    int fd;
    uint64_t deadline_us; /* for the whole connection */
    struct buf in;        /* all bytes received */
};

/* CONN_RESP or CONN_KAFKA. Always call internal_client_close afterwards. */
bool internal_client_open(struct internal_client *c, struct api_request *r, enum conn_protocol protocol);
bool internal_client_send(struct internal_client *c, struct slice bytes);
bool internal_client_receive(struct internal_client *c); /* appends at least one byte to `in` */
void internal_client_close(struct internal_client *c);

#endif
