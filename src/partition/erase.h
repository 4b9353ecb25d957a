/* Removes deleted and overwritten keys from the disk. */
#ifndef GM_PARTITION_ERASE_H
#define GM_PARTITION_ERASE_H

struct partitions;

/* Has snapshots replace all that is in the main logs now, including what is kept for lagging replicas. Returns
 * at once. Any thread. */
void partitions_erase_deleted(struct partitions *ps);

#endif
