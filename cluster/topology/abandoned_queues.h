/* The exclusive queues of a node that was fenced, restarted or removed (rule 18, exclusive queues).
 *
 * Removing very many in one entry would delay heartbeats during a failover. So that entry removes only the
 * first ones and records the rest in a setting, which outlives the controller:
 *
 *   cluster.abandoned_queues.NODE.END    be32 node | be64 end: its exclusive queues with lower ids
 *
 * The controller deletes them in batches, and then the setting. */
#ifndef GM_CLUSTER_ABANDONED_QUEUES_H
#define GM_CLUSTER_ABANDONED_QUEUES_H

#include "base/backoff.h"
#include "cluster/topology/state.h"

#define ABANDONED_QUEUES_AT_ONCE 1024u
#define ABANDONED_QUEUES_SETTING "cluster.abandoned_queues."

/* The controller's progress. All zero to start. */
struct abandoned_sweep {
    uint32_t node;
    uint64_t next_id, end_id;
    bool proposing;
    struct backoff retry;
    uint64_t retry_us;
};

/* Writes the next command and returns true, unless nothing is left. Start again if the command fails. */
bool abandoned_sweep_next(struct abandoned_sweep *sweep, const struct topology *v, struct buf *command);
/* Control worker: proposes the next command, if this node is the controller. */
void abandoned_sweep_continue(struct topology_store *t);

#endif
