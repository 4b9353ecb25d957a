/* The replicas that lost power and have not recovered since (rule 19, cluster-wide power failure). A node's
 * flag `unclean` cannot tell: a restart clears it, and a recovery does not.
 *
 * The settings `power_loss.<node id>` mark these replicas (replica_marks.h). */
#ifndef GM_TOPOLOGY_POWER_LOSS_H
#define GM_TOPOLOGY_POWER_LOSS_H

#include "cluster/topology/topology.h"

#define POWER_LOSS_SETTING "power_loss."

struct topo_state;

bool topo_replica_lost_power(const struct topology *v, const struct topo_node *n, uint32_t partition);

/* Marks all replicas of a node that share their partition with another. */
void topo_power_loss_record(struct topo_state *s, uint32_t node);
/* Unmarks the replicas that `next` drops, or has in an ISR that can commit. */
void topo_power_loss_update(struct topo_state *s, const struct topo_partition *old,
                            const struct topo_partition *next);

#endif
