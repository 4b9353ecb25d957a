/* One Kafka request over an internal client (internal_client.h). */
#ifndef GM_SERVER_API_INTERNAL_KAFKA_CALL_H
#define GM_SERVER_API_INTERNAL_KAFKA_CALL_H

#include "protocols/kafka/api.h"
#include "server/api/internal_client.h"

enum { KAFKA_CALL_TIMEOUT_MS = NODE_QUERY_WRITE_MS - 2000 }; /* for TimeoutMs fields */

struct kafka_call {
    struct api_request *request; /* borrowed */
    const struct kafka_api *api;
    struct internal_client client;
    struct buf bytes;
    struct kout out;
    struct kin in; /* the response */
};

/* Returns the writer for the request's fields. Always call kafka_call_end afterwards. */
struct kout *kafka_call_begin(struct kafka_call *c, struct api_request *r, enum kafka_api_key key,
                              int version);
/* Sends the request, and positions `in` at the first element of the response's array `results`. */
bool kafka_call_send(struct kafka_call *c, const char *results);
/* Reads ErrorCode and ErrorMessage, and turns an error into the HTTP response. */
bool kafka_call_check(struct kafka_call *c);
void kafka_call_end(struct kafka_call *c);

#endif
