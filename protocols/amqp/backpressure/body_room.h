/* Memory for large messages. Bodies that together fill the memory would wait for each other for ever, so
 * a session reserves room at the content header and is blocked there (block_publisher.h), holding nothing, until it
 * gets some.
 *
 * On the session's worker. */
#ifndef GM_AMQP_BACKPRESSURE_BODY_ROOM_H
#define GM_AMQP_BACKPRESSURE_BODY_ROOM_H

#include "protocols/amqp/session.h"

/* Reserves room for the body that this channel has announced. False: it has to wait. */
bool amqp_room_reserve(struct amqp_channel *ch);
void amqp_room_release(struct amqp_session *s);
/* Once a second: a client that has stopped sending its body loses the reservation. */
void amqp_room_tick(struct amqp_session *s, uint64_t now_us);

static inline void amqp_room_release_if_done(struct amqp_session *s)
{
    if (GM_UNLIKELY(s->room.bytes != 0) && s->batch == NULL && s->content_bytes == 0)
        amqp_room_release(s);
}

#endif
