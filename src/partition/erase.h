/* Removes deleted and overwritten keys from the disk. */
#ifndef GM_PARTITION_ERASE_H
#define GM_PARTITION_ERASE_H

struct partitions;

/* Has snapshots replace the main logs up to the last change that superseded data (kv/superseded.h), including
 * what is kept for lagging replicas. Other partitions are not rewritten. Returns at once. Any thread. */
void partitions_erase_deleted(struct partitions *ps);

#endif
