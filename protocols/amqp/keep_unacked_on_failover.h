/* Recovers unacked deliveries after a leader change. The new leader asks every node which messages its
 * clients hold, and delivers nothing from the queue until all have replied (rule 8, redelivery). */
#ifndef GM_AMQP_UNACKED_FAILOVER_H
#define GM_AMQP_UNACKED_FAILOVER_H

#include "protocols/amqp/session.h"

struct amqp_claims;

struct amqp_claims *amqp_claims_new(struct amqp_front *f); /* before bus_start */
void amqp_claims_stop(struct amqp_claims *c);              /* on the data worker, before bus_close */
void amqp_claims_free(struct amqp_claims *c);              /* the workers have stopped; NULL is fine */

/* Whether the node was fenced for missed heartbeats but is not known to be dead, so it may return with its
 * clients. */
bool amqp_node_is_absent(const struct topo_node *n);

/* Abandons the worker's pending replies. Call on that worker, before bus_close. */
void amqp_claims_leave(struct amqp_worker *aw);

#endif
