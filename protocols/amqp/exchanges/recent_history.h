/* x-recent-history: a new binding gets the exchange's last messages.
 *
 * They are stored in a hidden queue that the topology creates and deletes with the exchange, and that routing
 * fills like any other. The history is therefore cluster-wide, totally ordered and as durable as its
 * exchange. It is read after the binding exists, so a concurrently published message may arrive twice, but
 * none is missed. */
#ifndef GM_AMQP_EXCHANGES_RECENT_HISTORY_H
#define GM_AMQP_EXCHANGES_RECENT_HISTORY_H

#include "protocols/amqp/session.h"

/* Appends the queue's messages in the format of forward.h. Call under the partition lock. Returns the result
 * of queue_peek. */
int amqp_history_read(struct queue *q, bool read_cold, struct log_span *cold, struct buf *out);
/* After a new binding, publishes the exchange's history, if any, to the destination. Returns 0 (even if the
 * channel was failed) or AMQP_AGAIN. */
int amqp_history_replay(struct amqp_channel *ch, struct slice source, enum amqp_kind kind,
                        struct slice destination);

#endif
