/* Counts keys without entering their partition. Any thread. */
#ifndef GM_PARTITION_KEY_COUNT_H
#define GM_PARTITION_KEY_COUNT_H

#include "partition/partition.h"

/* False: the caller must enter the partition, because it is locked, paused, being split or not served here. */
bool partition_try_count_keys(struct partition *p, uint32_t db, uint64_t *ret);
/* Of this replica, as of the last change that was logged or applied. */
struct kv_db_usage partition_database_usage(const struct partition *p, uint32_t db);
/* Sets the bit of each database that has keys in this replica. */
void partition_mark_used_dbs(const struct partition *p, uint64_t bits[KV_DATABASES / 64]);
/* Since startup. */
uint64_t partition_expired_keys(const struct partition *p);
uint64_t partition_evicted_keys(const struct partition *p);

#endif
