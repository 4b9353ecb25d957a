/* The arguments that hold for a queue or an exchange: those declared, with its policy and its operator
 * policy. Any thread; what is returned lives as long as the view. */
#ifndef GM_AMQP_POLICY_H
#define GM_AMQP_POLICY_H

#include "cluster/topology/policy/policy.h"

/* Which policies apply. Runs their patterns: not for the path of a message. */
struct policies amqp_queue_policies(const struct topology *v, const struct topo_queue *q);
struct policies amqp_exchange_policies(const struct topology *v, const struct topo_exchange *x);
/* A table in which the policies' keys stand as arguments ("message-ttl" as "x-message-ttl"). It is
 * `declared` itself, or lies in `space`, which is empty at first and the caller's to free. */
struct slice amqp_effective_arguments(const struct policies *p, struct slice declared, struct buf *space);
/* Both for a queue: itself, with the arguments that hold. */
struct topo_queue amqp_queue_effective(const struct topology *v, const struct topo_queue *q,
                                       struct buf *space);
/* The x-consumer-timeout that holds for the queue; -1: none, or no such queue. */
int64_t amqp_queue_consumer_timeout_ms(const struct topology *v, uint64_t id);

#endif
