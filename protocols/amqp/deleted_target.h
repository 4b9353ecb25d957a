/* Handles a publish whose target queue was deleted after routing and before the append. The publisher sees
 * what it would have seen after the deletion, or a nack (rule 16, forwarded publishes). */
#ifndef GM_AMQP_DELETED_TARGET_H
#define GM_AMQP_DELETED_TARGET_H

#include "protocols/amqp/batch.h"

/* Sends basic.return with NO_ROUTE. */
void amqp_return_message(struct amqp_channel *ch, struct slice exchange, struct slice routing_key,
                         struct slice properties, struct slice body);
/* Returns a mandatory message to its publisher if necessary. False: the publish must be nacked. */
bool amqp_publish_missed(const struct amqp_publish *p);
/* The same for an operation of the session's batch, which records the nack. */
void amqp_op_missed(struct amqp_batch *b, const struct amqp_op *op);

#endif
