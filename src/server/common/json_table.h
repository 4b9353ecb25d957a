/* Converts JSON to AMQP field tables. Integers become 64 bits wide, as in RabbitMQ. Pure; any thread. */
#ifndef GM_SERVER_COMMON_JSON_TABLE_H
#define GM_SERVER_COMMON_JSON_TABLE_H

#include "server/common/context.h"

/* NULL is an empty table. On false, the reason is appended to `why`. */
bool table_from_json(const json_t *object, struct buf *out, struct buf *why);

#endif
