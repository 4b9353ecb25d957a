/* Trims server-added headers to fit a client's frame_max. A content header is a single frame (section 4.2.6),
 * and x-death and related headers can make it too large. A strict client would then disconnect on every
 * delivery of that message. Only the delivery is trimmed; the queue keeps the full message. Pure except for
 * logging; any thread. */
#ifndef GM_AMQP_DEADLETTER_HEADER_TRIM_H
#define GM_AMQP_DEADLETTER_HEADER_TRIM_H

#include "protocols/amqp/codec.h"

enum { AMQP_HEADER_OVERHEAD = AMQP_FRAME_OVERHEAD + 12 }; /* content header size without the properties */

/* Returns trimmed properties in `space` that fit frame_max (at least AMQP_FRAME_MIN), or `properties` if that
 * is impossible. */
struct slice amqp_trim_headers(struct slice properties, uint32_t frame_max, struct buf *space);

#endif
