/* What clients hold of a former leader's deliveries: the leader of a queue asks every node, and deals
 * nothing of the queue until all have told (rule 8, redelivery). See unacked_claims.c. */
#ifndef GM_AMQP_UNACKED_CLAIMS_H
#define GM_AMQP_UNACKED_CLAIMS_H

#include "protocols/amqp/session.h"

struct amqp_claims;

struct amqp_claims *amqp_claims_new(struct amqp_front *f); /* before bus_start */
void amqp_claims_stop(struct amqp_claims *c);              /* on the data worker, before bus_close */
void amqp_claims_free(struct amqp_claims *c);              /* the workers have stopped; NULL is fine */

/* Fenced for its silence, and not known to be dead: it may come back with its clients. */
bool amqp_node_is_absent(const struct topo_node *n);

/* On its worker, before bus_close: nobody is told anything by it any more. */
void amqp_claims_leave(struct amqp_worker *aw);

#endif
