/* Pauses writes to partitions while a backup point is taken. Holding all their locks stops appends to their
 * main logs and queues, and ensures that no multi-partition command is half written. Clients are parked
 * meanwhile. Topic partitions have their own locks and keep running. Background threads; any of them may
 * resume. */
#ifndef GM_PARTITION_BACKUP_PAUSE_H
#define GM_PARTITION_BACKUP_PAUSE_H

#include "partition/partition.h"

/* `indexes` must be ascending. On timeout, returns false with no lock held. */
bool partitions_quiesce(struct partitions *ps, const uint32_t *indexes, uint32_t n, uint32_t timeout_ms);
void partitions_unquiesce(struct partitions *ps, const uint32_t *indexes, uint32_t n);
/* Returns the start offset S of the newest keyspace snapshot in *ret, or ERR_NOT_FOUND. */
int partition_snapshot_start(const struct partition *p, int64_t *ret);

#endif
