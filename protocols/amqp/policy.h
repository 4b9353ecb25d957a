/* Computes the effective arguments of a queue or exchange: the declared ones merged with its policy and
 * operator policy. Any thread; results live as long as the view. */
#ifndef GM_AMQP_POLICY_H
#define GM_AMQP_POLICY_H

#include "cluster/topology/policy/policy.h"

bool amqp_queue_is_quorum(const struct topo_queue *q);
/* The policies that apply. Runs their patterns, so do not call it per message. */
struct policies amqp_queue_policies(const struct topology *v, const struct topo_queue *q);
struct policies amqp_exchange_policies(const struct topology *v, const struct topo_exchange *x);
/* Returns a table that has the policy keys as arguments ("message-ttl" as "x-message-ttl"). It is either
 * `declared` or stored in `space`, which must start empty and is freed by the caller. */
struct slice amqp_effective_arguments(const struct policies *p, struct slice declared, struct buf *space);
/* Sets amqp.quorum_requeue_order for amqp_queue_effective. Returns whether it changed. Any thread. */
bool amqp_set_published_requeue_order(bool published);
/* Returns a copy of the queue with its effective arguments. */
struct topo_queue amqp_queue_effective(const struct topology *v, const struct topo_queue *q,
                                       struct buf *space);
/* The queue's effective x-consumer-timeout; -1 if it has none or does not exist. */
int64_t amqp_queue_consumer_timeout_ms(const struct topology *v, uint64_t id);

#endif
