/* The lag allowance of a partition (rule 12g, majority commit). Its invariant:
 *
 *     at most `lag_allowance` members of the election sets lack any one committed record
 *
 * The election sets are the in-sync, eligible and last-known replicas. Any `lag_allowance + 1` of their
 * members, a *recovery quorum*, therefore have all committed records between them. A leader that was elected
 * without a handover has `needs_tail` set, and copies the tail of each log from such a quorum before it opens.
 *
 * Removing a member cannot break the invariant, so the controller never changes the allowance. Only the
 * leader does, in a request that also empties the other two sets. */
#ifndef GM_TOPOLOGY_LAG_ALLOWANCE_H
#define GM_TOPOLOGY_LAG_ALLOWANCE_H

#include "cluster/topology/commands.h"

bool topo_is_in_election_set(const struct topo_partition_change *c, uint32_t node);
/* Whether enough members are alive. A standby needs none, because its source has the records. */
bool topo_has_recovery_quorum(const struct topology *v, const struct topo_partition_change *c);
/* Removes the leader. The ISR members stay in the election sets. */
void topo_change_go_offline(struct topo_partition_change *c);
/* Whether a majority of `factor` replicas still has every committed record without this one. */
bool topo_may_remove_replica(const struct topo_partition_change *c, uint32_t node, unsigned factor);

#endif
