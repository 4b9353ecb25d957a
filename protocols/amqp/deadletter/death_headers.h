/* Builds the headers that the server adds to messages: x-death and related ones, x-delivery-count and
 * x-delay. Names and field order match RabbitMQ 4. Pure; any thread. */
#ifndef GM_AMQP_DEADLETTER_DEATH_HEADERS_H
#define GM_AMQP_DEADLETTER_DEATH_HEADERS_H

#include "protocols/amqp/codec.h"
#include "queue/dead_letters.h"

struct amqp_death {
    struct slice queue;
    enum queue_death reason;
    int64_t now_ms;
    bool new_key; /* routed only by x-dead-letter-routing-key */
};
/* Writes a message's headers after this dead-lettering. An x-death set by the publisher is not extended. */
void amqp_death_headers(const struct amqp_death *d, const struct queue_message_view *m,
                        const struct amqp_properties *p, struct buf *out);
/* Whether the headers show that the message was dead-lettered from this queue before, with no client
 * rejection since. */
bool amqp_death_is_cycle(struct slice headers, struct slice queue);

/* For a delivery with `returns`: calls `deliver` with a copy that has the counts in its headers. */
bool amqp_deliver_with_counts(const struct queue_delivery *d,
                              bool (*deliver)(void *arg, const struct queue_delivery *d), void *arg);

int64_t amqp_delay_in(struct slice headers); /* x-delay in ms; 0: no delay */
int64_t amqp_delay_of(struct slice properties);
void amqp_delay_negate(struct slice headers, struct buf *out); /* the same headers with x-delay negated */

#endif
