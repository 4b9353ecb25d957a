/* The hold epoch bounds the validity of a deletion with if-empty (rule 27, closed queues).
 *
 * Before such a deletion, each unfenced node holds back outbox messages for the queue, in memory
 * (protocols/amqp/inbound_backlog.h). The holds, the closed queue and the proposal all carry the hold epoch. The
 * proposal fails once that epoch has ended, so the holds may end then, and the queue may reopen.
 *
 * An epoch ends when a node changes its state, because a returning node lacks the holds, and when somebody has
 * waited too long for the outcome of a deletion. */
#ifndef GM_CLUSTER_TOPOLOGY_HOLD_EPOCH_H
#define GM_CLUSTER_TOPOLOGY_HOLD_EPOCH_H

#include "cluster/topology/topology.h"

#define HOLD_EPOCH_SETTING "cluster.hold_epoch"

struct topo_state;

uint32_t topo_hold_epoch(const struct topology *v); /* starts at 1 and never decreases */
void topo_end_hold_epoch(struct topo_state *s);     /* for the state machine */
/* Returns true if that epoch has ended. Otherwise proposes to end it. Any thread. */
bool topology_end_hold_epoch(struct topology_store *t, uint32_t epoch);

#endif
