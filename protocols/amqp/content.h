/* Content: the header and body frames behind basic.publish. Usually all three frames stand in the input
 * buffer and nothing is copied; what does not fit is gathered in content.held as it arrives. */
#ifndef GM_AMQP_CONTENT_H
#define GM_AMQP_CONTENT_H

#include "protocols/amqp/route.h"
#include "protocols/amqp/session.h"

/* A header or body frame of an open channel. */
int amqp_content_frame(struct amqp_channel *ch, const struct amqp_frame *f);
/* Of a running session: a sound basic.publish whose method, header and one body frame begin `in` is
 * handled as the three would be, and so are its repeats with other bodies. Returns their length; 0:
 * something else stands there. The repeats end when amqp_route_steps passes `last_step`. */
size_t amqp_publish_at_once(struct amqp_session *s, struct slice in, uint64_t last_step);
/* The input buffer is about to go: copies what is borrowed from it. */
void amqp_content_own(struct amqp_channel *ch);
/* The content is complete: routes it and gathers the publish. */
int amqp_content_publish(struct amqp_channel *ch);
/* A message that is kept: checks all that publishing it will check, with the same view. Its route, or NULL: the channel or the
 * connection was failed. *ret_temporary (may come as NULL): free it after use. */
const struct amqp_route *amqp_content_route(struct amqp_channel *ch, struct amqp_content *c, bool *ret_persistent,
                                            struct amqp_route **ret_temporary);
/* Forgets a message that is under way. */
void amqp_content_drop(struct amqp_channel *ch);
void amqp_content_reset(struct amqp_channel *ch); /* its bytes are somebody else's now */
/* Makes the slices of an owned content point into `held`, wherever it lies now. */
void amqp_content_resolve(struct amqp_content *c);
/* Copies what it points to behind what the buffer holds, which has room for it. */
void amqp_own_slice(struct buf *b, struct slice *s);

#endif
