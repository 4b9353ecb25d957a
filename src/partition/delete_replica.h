/* Deletes the local keys of a partition that was reassigned to other nodes. */
#ifndef GM_PARTITION_DELETE_REPLICA_H
#define GM_PARTITION_DELETE_REPLICA_H

#include "partition/partition.h"

/* Like partition_begin_anew, but deletes the snapshots and the main log. */
int partition_discard(struct partition *p);

#endif
