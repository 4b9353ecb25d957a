/* In a standby cluster every replica has the role of a follower. Any thread. */
#ifndef GM_PARTITION_STANDBY_H
#define GM_PARTITION_STANDBY_H

#include "partition/partition.h"

void partitions_set_standby(struct partitions *ps, bool standby);
bool partitions_are_standby(const struct partitions *ps);

/* The offset up to which the log must be applied before the loaded fuzzy snapshot is consistent. */
int64_t partition_consistent_from(const struct partition *p);

/* The leader epoch of the last promotion that may have lost writes; 0: none. */
int32_t partition_promotion_epoch(const struct partition *p);
void partition_set_promotion_epoch(struct partition *p, int32_t epoch);

#endif
