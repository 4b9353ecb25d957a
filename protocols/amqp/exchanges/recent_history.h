/* x-recent-history: a new binding gets the exchange's last messages.
 *
 * They lie in a hidden queue that the topology makes and removes with the exchange, and that routing
 * fills like any other. So the history is the cluster's, in one order, and as durable as its
 * exchange. It is read after the binding is there: a message that is published meanwhile may come
 * twice, but none is missed. */
#ifndef GM_AMQP_EXCHANGES_RECENT_HISTORY_H
#define GM_AMQP_EXCHANGES_RECENT_HISTORY_H

#include "protocols/amqp/session.h"

/* Appends the queue's messages as forward.h writes them. Under the partition's lock; what queue_peek
 * returns. */
int amqp_history_read(struct queue *q, bool read_cold, struct log_span *cold, struct buf *out);
/* A binding from this exchange is new: gathers the history, if there is one, for its destination.
 * 0, also when the channel was failed, or AMQP_AGAIN. */
int amqp_history_replay(struct amqp_channel *ch, struct slice source, enum amqp_kind kind,
                        struct slice destination);

#endif
