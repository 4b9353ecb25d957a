/* A content header is one frame (section 4.2.6), and x-death and its kin may make it too long for the
 * client that it goes to. A strict client would end its connection at that message, each time. So this
 * delivery gets less of what the server added; the queue keeps the message whole. Pure but for a
 * diagnostic; any thread. */
#ifndef GM_AMQP_DEADLETTER_HEADER_TRIM_H
#define GM_AMQP_DEADLETTER_HEADER_TRIM_H

#include "protocols/amqp/codec.h"

enum { AMQP_HEADER_OVERHEAD = AMQP_FRAME_OVERHEAD + 12 }; /* of a content header, beside its properties */

/* Properties that fit a frame of AMQP_FRAME_MIN or more, in `space`; `properties` if none do. */
struct slice amqp_fit(struct slice properties, uint32_t frame_max, struct buf *space);

#endif
