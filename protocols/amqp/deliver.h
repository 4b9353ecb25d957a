/* Delivers messages from queues that this node leads. */
#ifndef GM_AMQP_DELIVER_H
#define GM_AMQP_DELIVER_H

#include "protocols/amqp/session.h"

void amqp_consumer_init(struct amqp_consumer *c);
void amqp_deliver_init(struct amqp_worker *aw);
void amqp_deliver_turn(struct amqp_worker *aw); /* serves the ready consumers */
/* Removes the consumer from its queue. It is freed now or by a pending operation. Call under the partition
 * lock. */
void amqp_consumer_detach(struct amqp_consumer *c, int64_t now_ms);
/* For a consumer whose partition has failed and cannot be locked. The engine still refers to it, so it is
 * never freed. */
void amqp_consumer_abandon(struct amqp_consumer *c);

#endif
