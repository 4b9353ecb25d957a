/* Classic and quorum queues are one thing here. What differs is what RabbitMQ lets each be declared with. */
#ifndef GM_AMQP_QUEUE_TYPE_H
#define GM_AMQP_QUEUE_TYPE_H

#include "protocols/amqp/session.h"

/* Gives a declaration without x-queue-type that of its vhost; its arguments lie in `space` then. */
void amqp_queue_type_default(struct amqp_session *s, struct amqp_queue_declare *m, struct buf *space);
/* Both false: the channel was failed (406). */
bool amqp_queue_type_check(struct amqp_channel *ch, struct slice name, const struct amqp_queue_declare *m);
bool amqp_queue_type_equivalent(struct amqp_channel *ch, const struct topo_queue *q, struct slice arguments);
/* A classic queue with a single active consumer takes no exclusive one. */
bool amqp_queue_takes_exclusive_consumer(const struct topo_queue *q);

#endif
