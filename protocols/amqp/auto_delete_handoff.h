/* Hands auto-delete state to the next leader. An auto-delete queue is deleted after its last consumer leaves,
 * but only its leader knows that it had one, and a deletion proposed by a former leader is rejected
 * (cluster/topology/compare_and_set.h). A node that loses leadership therefore sends the ids of such queues to
 * the next leader, which decides based on its current consumers (queue/auto_delete_grace_period.h). Only the very next
 * epoch gets them, because an intermediate leader may have made unknown promises.
 *
 *   QUEUE_BEQUEST   u32 partition | i32 sender's leader epoch | u64 queue ids to the end. Empty reply */
#ifndef GM_AMQP_AUTO_DELETE_HANDOFF_H
#define GM_AMQP_AUTO_DELETE_HANDOFF_H

#include "protocols/amqp/session.h"

struct amqp_handoffs;

struct amqp_handoffs *amqp_handoffs_new(struct amqp_front *f); /* before bus_start */
void amqp_handoffs_stop(struct amqp_handoffs *all);            /* on the data worker, before bus_close */
void amqp_handoffs_free(struct amqp_handoffs *all);            /* the workers have stopped */

#endif
