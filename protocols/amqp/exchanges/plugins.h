/* Interprets the arguments, bindings and headers of RabbitMQ's plugin exchange types. Any thread.
 *
 *   x-consistent-hash, x-modulus-hash, x-random, x-local-random   route to one binding (hash_random.c)
 *   x-message-deduplication   fanout; each target queue drops duplicates (queue/deduplication.c)
 *   x-recent-history          fanout, plus a hidden queue that new bindings read (recent_history.c)
 *   x-jms-topic               to the bindings whose selectors match the headers (jms_selector.h)
 *   x-delayed-message         to a hidden queue (letters.h); without a delay, as its x-delayed-type */
#ifndef GM_AMQP_EXCHANGES_PLUGINS_H
#define GM_AMQP_EXCHANGES_PLUGINS_H

#include "protocols/amqp/route.h"
#include "queue/queue.h"

/* ---- plugins.c ---- */

/* On false, RabbitMQ's error text is appended to `why`. */
bool amqp_exchange_args_check(enum topo_exchange_type type, struct slice args, struct buf *why);
bool amqp_binding_check(const struct topo_exchange *x, const struct topo_binding *b, struct buf *why);
/* The routing type of an x-delayed-message exchange. Returns false if its arguments name no valid type. */
bool amqp_delayed_type(struct slice args, enum topo_exchange_type *ret);
/* The weight of an x-consistent-hash binding. Returns false if the key is not an integer. */
bool amqp_binding_weight(struct slice key, int64_t *ret);

/* Fills `space` with the deduplication entry for a message routed through this x-message-deduplication
 * exchange and returns it. Returns NULL if the message has no key or the exchange was deleted. */
const struct queue_filter *amqp_filter_of(const struct topology *v, uint64_t exchange_id,
                                          struct slice properties, struct queue_filter *space);
/* Adds the x-message-deduplication setting, or the limits of a history queue. */
void amqp_plugins_queue_spec(const struct topo_queue *q, struct queue_spec *spec);

/* ---- access.c ---- */

/* Whether this is a topic exchange or a delayed exchange of that type, so that routing key rules apply. */
bool amqp_routes_by_topic(const struct topo_exchange *x);

/* ---- hash_random.c ---- */

/* The single binding that gets the message, or NULL. Sets *ret_once if the choice cannot be reused for other
 * messages with the same routing key. Subtracts its work from *steps_left and stops when that is negative. */
const struct topo_binding *amqp_pick_binding(const struct topology *v, const struct topo_exchange *x,
                                             const struct amqp_routed *m, int64_t *steps_left,
                                             bool *ret_once);

#endif
