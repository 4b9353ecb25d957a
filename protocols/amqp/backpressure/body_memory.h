/* Reserves memory for large message bodies. Partial bodies that together fill the memory would deadlock, so a
 * session reserves at the content header. Until that succeeds it is blocked there (block_publisher.h) and
 * holds nothing.
 *
 * On the session's worker. */
#ifndef GM_AMQP_BACKPRESSURE_BODY_MEMORY_H
#define GM_AMQP_BACKPRESSURE_BODY_MEMORY_H

#include "protocols/amqp/session.h"

/* Reserves memory for the body that this channel announced. Returns false if it must wait. */
bool amqp_body_reserve(struct amqp_channel *ch);
void amqp_body_release(struct amqp_session *s);
/* Once a second: a client that has stopped sending its body loses the reservation. */
void amqp_body_tick(struct amqp_session *s, uint64_t now_us);

static inline void amqp_body_release_if_done(struct amqp_session *s)
{
    if (GM_UNLIKELY(s->room.bytes != 0) && s->batch == NULL && s->content_bytes == 0)
        amqp_body_release(s);
}

#endif
