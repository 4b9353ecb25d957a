/* Finds the protected exchanges whose messages a queue may hold: those of CDC captures, and the event exchange.
 *
 * Messages follow bindings, alternate exchanges and dead-letter exchanges, whatever their routing keys. A backlog
 * outlives its path, so from REVOCATION_LEVEL on the state machine records a removed path until the queue is
 * deleted. The record is the setting "former_source.ID.EXCHANGE", whose value is the queue's be64 id. Exchanges
 * that store messages get the same record. "former_key.ID.KEY" likewise records a removed dead-letter routing key,
 * because the default exchange may yet route a message by it. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_QUEUE_SOURCES_H
#define GM_CLUSTER_TOPOLOGY_ACL_QUEUE_SOURCES_H

#include "cluster/topology/state.h"

struct queue_source {
    struct slice vhost, exchange;
    bool is_former; /* the path, the exchange or its capture was removed */
};
typedef bool queue_source_test(const struct queue_source *source, void *arg);

/* Whether `test` is true for one of the queue's sources. */
bool topo_queue_has_source(const struct topology *v, const struct topo_queue *q, queue_source_test *test,
                           void *arg);
/* Records the paths that only `before` has, and removes the records of deleted queues. */
void topo_note_former_sources(struct topo_state *s, const struct topology *before);

#endif
