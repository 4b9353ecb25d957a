/* Deleting the keys of a partition that has moved to other nodes. */
#ifndef GM_PARTITION_DISCARD_H
#define GM_PARTITION_DISCARD_H

#include "partition/partition.h"

/* As partition_begin_anew, but snapshots and main log are deleted. */
int partition_discard(struct partition *p);

#endif
