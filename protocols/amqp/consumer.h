/* Per-consumer state (consumer.c) and a channel's delivery sources (delivery_source.c). */
#ifndef GM_AMQP_CONSUMER_H
#define GM_AMQP_CONSUMER_H

#include "protocols/amqp/session.h"

/* Call before amqp_source_new. If no slot is free, fails the channel and returns false. */
bool amqp_source_has_slot(struct amqp_channel *ch);
uint16_t amqp_source_new(struct amqp_channel *ch, const struct topo_queue *q, struct amqp_consumer *consumer,
                         uint64_t opened); /* consumer is NULL for basic.get */
void amqp_source_release(struct amqp_channel *ch,
                         uint16_t index); /* when it lost its consumer or its last delivery */
void amqp_source_settled(struct amqp_channel *ch, uint16_t index, uint32_t n,
                         bool dirty); /* n deliveries were settled */

/* Wakes the consumers after the channel's shared prefetch window has reopened. */
void amqp_channel_wake(struct amqp_channel *ch);
/* This consumer's fair share of the channel's remaining shared prefetch, at most QUEUE_TAKE_MAX. */
uint32_t amqp_consumer_share(const struct amqp_consumer *c);
void amqp_consumer_served(struct amqp_consumer *c); /* moves it to the end of the round-robin order */

/* NULL if the queue was deleted. */
static inline const struct topo_queue *amqp_consumer_queue(const struct amqp_consumer *c)
{
    return topo_queue_by_id(amqp_session_view(c->channel->session), c->channel->sources[c->source].queue_id);
}
bool amqp_consumer_permitted(const struct amqp_consumer *c); /* its user may still read its queue */
int amqp_cancel_unpermitted(struct amqp_session *s);         /* 0, or AMQP_AGAIN: it was parked */

void amqp_consumer_news(struct queue_consumer *qc);
void amqp_consumer_ready(struct amqp_consumer *c); /* serve it at the end of this loop iteration */
void amqp_consumer_unpin(struct amqp_consumer *c);
void amqp_consumer_unlist(struct amqp_consumer *c); /* from its channel and its worker */
void amqp_consumer_release(
    struct amqp_consumer *c); /* after it left its channel: freed now or by a pending operation */
void amqp_consumer_put(struct amqp_consumer *c, const struct queue_delivery *d); /* encodes it */
/* Sends the body frames of a large message without copying. Takes over one reference to `copy`. */
void amqp_write_long_body(struct amqp_session *s, uint16_t channel, struct slice body,
                          struct queue_copy *copy);
void amqp_consumer_deliver(struct amqp_consumer *c, const struct queue_delivery *d); /* of a remote queue */

#endif
