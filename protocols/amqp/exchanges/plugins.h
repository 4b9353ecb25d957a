/* The exchanges of RabbitMQ's plugins: what their arguments, bindings and headers mean. Any thread.
 *
 *   x-consistent-hash, x-modulus-hash, x-random, x-local-random   one binding takes it (hash_random.c)
 *   x-message-deduplication   as fanout; each queue behind it drops what it had (queue/duplicates.c)
 *   x-recent-history          as fanout, and into a hidden queue that new bindings read (recent_history.c)
 *   x-jms-topic               to the bindings whose selectors are true of its headers (jms_selector.h)
 *   x-delayed-message         into a hidden queue (letters.h); without a delay, as its x-delayed-type */
#ifndef GM_AMQP_EXCHANGES_PLUGINS_H
#define GM_AMQP_EXCHANGES_PLUGINS_H

#include "protocols/amqp/route.h"
#include "queue/queue.h"

/* ---- plugins.c ---- */

/* False: RabbitMQ's words for what is wrong were appended to `why`. */
bool amqp_exchange_args_check(enum topo_exchange_type type, struct slice args, struct buf *why);
bool amqp_binding_check(const struct topo_exchange *x, const struct topo_binding *b, struct buf *why);
/* Of x-delayed-message: how it routes. False: its arguments name no type that it can have. */
bool amqp_delayed_type(struct slice args, enum topo_exchange_type *ret);
/* Of a binding to x-consistent-hash. False: the key is no integer. */
bool amqp_binding_weight(struct slice key, int64_t *ret);

/* What a queue is to remember of a message that came through this x-message-deduplication exchange:
 * `space`, or NULL when the message has no key or the exchange is gone. */
const struct queue_filter *amqp_filter_of(const struct topology *v, uint64_t exchange_id,
                                          struct slice properties, struct queue_filter *space);
/* Adds what x-message-deduplication means, and the bounds of a history. */
void amqp_plugins_queue_spec(const struct topo_queue *q, struct queue_spec *spec);

/* ---- access.c ---- */

/* A topic exchange, or a delaying one of that type: rules for routing keys count. */
bool amqp_routes_by_topic(const struct topo_exchange *x);

/* ---- hash_random.c ---- */

/* The one binding that takes the message; NULL: none. *ret_once: the choice is good for this message
 * only, not for others with its routing key. */
const struct topo_binding *amqp_choose(const struct topology *v, const struct topo_exchange *x,
                                       const struct amqp_routed *m, bool *ret_once);

#endif
