/* Before a deletion with if-empty, waits until no node relays messages to the queue: outbox messages, dead
 * letters or delayed messages. They were acknowledged, so they count as its content.
 *
 * Each node first puts a *hold* on the queue, which makes GOMSG PUBLISH refuse further messages for it. A hold
 * is released if the queue stays open. Otherwise it lasts until the queue is deleted or its hold epoch has ended
 * (cluster/topology/hold_epoch.h).
 *
 *   BUS_QUEUE_INBOUND   u64 queue id | u32 node | u64 serial | u32 hold epoch | u8 0: hold, 1: release (one-way)
 *   answer              u8 0: no messages, 1: some, 2: not known yet | u64 sum of all leader epochs
 *
 * All answers must have the same sum. Otherwise an outbox may have moved from a node that looked late to one that
 * looked early. */
#ifndef GM_AMQP_INBOUND_BACKLOG_H
#define GM_AMQP_INBOUND_BACKLOG_H

#include "protocols/amqp/session.h"

void amqp_inbound_init(struct amqp_front *f); /* before bus_start */
void amqp_inbound_fini(struct amqp_front *f);
/* On any worker, with the view that routed the message. If false, it must enter its outbox in the same turn. */
bool amqp_inbound_is_held(const struct amqp_front *f, const struct topology *v, uint64_t queue_id);

/* For a method handler that has a wait. Returns 0 once there are none, AMQP_AGAIN, ERR_EXISTS if some are
 * still waiting after two seconds, or ERR_TIMEOUT if a node does not answer or a partition has no leader. */
int amqp_inbound_await(struct amqp_session *s, uint64_t queue_id);
uint32_t amqp_inbound_hold_epoch(const struct amqp_inbound *in); /* 0: the cluster's level has none */
/* These accept NULL. */
bool amqp_inbound_is_for(const struct amqp_inbound *in, uint64_t queue_id);
void amqp_inbound_set_closing(struct amqp_inbound *in, bool closing); /* the queue may be closed */
/* Releases the holds. If the queue may be closed and still exists, it ends their epoch instead. */
void amqp_inbound_free(struct amqp_inbound *in);

#endif
