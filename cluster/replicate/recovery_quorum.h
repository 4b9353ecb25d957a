#ifndef GM_CLUSTER_REPLICATE_RECOVERY_QUORUM_H
#define GM_CLUSTER_REPLICATE_RECOVERY_QUORUM_H

#include "cluster/replicate/replica_survey.h"

/* Whether this replica still has all that it ever fsynced, as far as the node and the partition go. */
bool recovery_is_complete_here(const struct rpart *part);
/* Whether this replica and those that answered have all committed records between them. */
bool recovery_has_quorum(const struct replica_survey *s);
bool recovery_heard_all_alive(const struct replica_survey *s);
/* For a leader that cannot store the tail. True: the change makes another replica the leader. */
bool recovery_can_yield(const struct rpart *part, struct topo_partition_change *ret_resignation);
/* True: too few replicas are left. The change takes the partition offline. */
bool recovery_is_hopeless(const struct replica_survey *s, struct topo_partition_change *ret_resignation);

#endif
