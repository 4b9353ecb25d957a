/* Orders changes of the key layout and the slot map, which are in Raft, with the keys, which are in the log.
 *
 * Each such change gives the affected partitions a new placement version. Their leaders log it as an internal
 * key, after the arriving keys and before they delete the departed ones. A follower serves keys only while the
 * version that it has applied is that of its topology. Otherwise it would answer nil for existing keys. */
#ifndef GM_PARTITION_PLACEMENT_MARKER_H
#define GM_PARTITION_PLACEMENT_MARKER_H

#include "partition/partition.h"

/* A number that differs after each change of resp.mode that moved keys. Call while the keys are frozen. */
void partitions_set_layout_version(struct partitions *ps, uint64_t version);

/* Under the lock. */
bool placement_marker_is_current(struct partition *p);
int placement_marker_update(struct partition_guard *leader);
/* For a leader, on the maintenance thread. */
void placement_marker_maintain(struct partition *p);

#endif
