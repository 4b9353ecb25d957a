/* Consumers by themselves (consumer.c), and where a channel's deliveries come from (delivery_source.c). */
#ifndef GM_AMQP_CONSUMER_H
#define GM_AMQP_CONSUMER_H

#include "protocols/amqp/session.h"

/* To be asked before amqp_source_new. False: the channel was failed. */
bool amqp_source_room(struct amqp_channel *ch);
uint16_t amqp_source_new(struct amqp_channel *ch, const struct topo_queue *q, struct amqp_consumer *consumer,
                         uint64_t opened); /* consumer NULL: basic.get's */
void amqp_source_release(struct amqp_channel *ch,
                         uint16_t index); /* when it lost its consumer or its last delivery */
void amqp_source_settled(struct amqp_channel *ch, uint16_t index, uint32_t n,
                         bool dirty); /* n deliveries were settled */

/* Its shared prefetch has room again. */
void amqp_channel_wake(struct amqp_channel *ch);
/* What the channel's shared prefetch leaves for this consumer, at most QUEUE_TAKE_MAX: its share of the room,
 * when others wait, too. */
uint32_t amqp_consumer_share(const struct amqp_consumer *c);
void amqp_consumer_served(struct amqp_consumer *c); /* it got some: the others go first next time */

bool amqp_consumer_permitted(const struct amqp_consumer *c); /* its user may still read its queue */
int amqp_cancel_unpermitted(struct amqp_session *s);         /* 0, or AMQP_AGAIN: it was parked */

void amqp_consumer_news(struct queue_consumer *qc);
void amqp_consumer_ready(struct amqp_consumer *c); /* serve it at the turn's end */
void amqp_consumer_unpin(struct amqp_consumer *c);
void amqp_consumer_release(
    struct amqp_consumer *c); /* it has no channel any more: freed, or left to what is under way */
void amqp_consumer_put(struct amqp_consumer *c, const struct queue_delivery *d); /* encodes it */
/* The body frames of a long message, not copied: sent from where they lie. Takes a count of `copy`. */
void amqp_write_long_body(struct amqp_session *s, uint16_t channel, struct slice body,
                          struct queue_copy *copy);
void amqp_consumer_deliver(struct amqp_consumer *c, const struct queue_delivery *d); /* of a remote queue */

#endif
