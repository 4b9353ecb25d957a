/* Reads Redis replies on an internal client. On failure, these functions set the request's error response. */
#ifndef GM_SERVER_API_INTERNAL_REDIS_REPLY_H
#define GM_SERVER_API_INTERNAL_REDIS_REPLY_H

#include <hiredis/hiredis.h>

#include "server/api/internal_client.h"

/* Frees *reply and replaces it with the next one, which may be an error reply. */
bool internal_redis_receive(struct internal_client *c, redisReader *reader, redisReply **reply);
/* Fails for an error reply. `subject` is what a temporary error makes unavailable, such as "key". */
bool internal_redis_check(struct api_request *r, const redisReply *reply, const char *subject);

#endif
