/* What a message carries of its fate: x-death and its kin, x-delivery-count, x-delay. The names and the
 * order of fields are RabbitMQ 4's. Pure; any thread. */
#ifndef GM_AMQP_DEADLETTER_DEATH_HEADERS_H
#define GM_AMQP_DEADLETTER_DEATH_HEADERS_H

#include "base/features.h"
#include "protocols/amqp/codec.h"
#include "queue/dead_letters.h"

struct amqp_death {
    struct slice queue;
    enum queue_death reason;
    int64_t now_ms;
    bool new_key; /* it goes on with x-dead-letter-routing-key alone */
};
/* The headers of a message after this death. An x-death that a client has published is not continued. */
void amqp_death_headers(const struct amqp_death *d, const struct queue_message_view *m,
                        const struct amqp_properties *p, struct buf *out);
/* By such headers: it has died in this queue, and no client has rejected it from there on. */
bool amqp_death_is_cycle(struct slice headers, struct slice queue);

/* For a delivery with `returns`: calls `deliver` with the same, whose counts have moved into its headers. */
bool amqp_deliver_with_counts(const struct queue_delivery *d,
                              bool (*deliver)(void *arg, const struct queue_delivery *d), void *arg);

int64_t amqp_delay_in(struct slice headers); /* x-delay in ms; 0: it is not to wait */
int64_t amqp_delay_of(struct slice properties);
void amqp_delay_over(struct slice headers, struct buf *out); /* the same headers with x-delay negated */

#endif
