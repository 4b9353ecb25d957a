/* An auto-delete queue ends when its last consumer has gone, but only its leader knows that it had one, and a
 * deletion that a former leader has proposed is refused (cluster/topology/precondition.h). So a node that stops
 * leading names such queues to the next leader, which decides by the consumers that there are then
 * (queue/consumer_grace.h). It is told only to the very next epoch: nobody knows what a leader in between has promised.
 *
 *   QUEUE_BEQUEST   u32 partition | i32 epoch in which the sender led | u64 queue id, to the end; answered empty
 */
#ifndef GM_AMQP_AUTO_DELETE_HANDOFF_H
#define GM_AMQP_AUTO_DELETE_HANDOFF_H

#include "protocols/amqp/session.h"

struct amqp_handoffs;

struct amqp_handoffs *amqp_handoffs_new(struct amqp_front *f); /* before bus_start */
void amqp_handoffs_stop(struct amqp_handoffs *all);            /* on the data worker, before bus_close */
void amqp_handoffs_free(struct amqp_handoffs *all);            /* the workers have stopped */

#endif
