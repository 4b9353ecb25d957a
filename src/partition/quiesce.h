/* Holding partitions still, for the cut of a backup: their locks are all taken, so their main logs and
 * queues get no append, and no command over several partitions is half written. Clients park meanwhile.
 * Topic partitions have locks of their own and go on. Background threads; any may let go. */
#ifndef GM_PARTITION_QUIESCE_H
#define GM_PARTITION_QUIESCE_H

#include "partition/partition.h"

/* `indexes` ascend. False, and none is held: one was not free within that time. */
bool partitions_quiesce(struct partitions *ps, const uint32_t *indexes, uint32_t n, uint32_t timeout_ms);
void partitions_let_go(struct partitions *ps, const uint32_t *indexes, uint32_t n);
/* The S of its newest snapshot of keys; ERR_NOT_FOUND. */
int partition_snapshot_start(const struct partition *p, int64_t *ret);

#endif
