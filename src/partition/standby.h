/* In a standby cluster every replica has the role of a follower. Any thread. */
#ifndef GM_PARTITION_STANDBY_H
#define GM_PARTITION_STANDBY_H

#include "partition/partition.h"

void partitions_set_standby(struct partitions *ps, bool standby);
bool partitions_are_standby(const struct partitions *ps);

/* Whether this is a standby, and the topology names this node as the partition's leader. */
void partition_set_leads_standby(struct partition *p, bool leads);
bool partition_leads_standby(const struct partition *p);
/* As partition_role, but a standby's leader is PARTITION_LEADER. Only for code that does not write. */
enum partition_role partition_role_for_reads(const struct partition *p);
/* As partition_enter, but a standby's leader gets a stale guard. */
int partition_enter_for_read(struct partition *p, uint32_t db, struct partition_park *park,
                             struct partition_guard *g);
/* As partition_enter_set, with stale guards. */
int partition_enter_set_stale(struct partitions *ps, const uint32_t *indexes, uint32_t n, uint32_t db,
                              struct partition_park *park, struct partition_guard *guards);

/* The offset up to which the log must be applied before the loaded fuzzy snapshot is consistent. */
int64_t partition_consistent_from(const struct partition *p);

/* Clients cannot read a follower's keys until the main log is applied up to this offset. */
int64_t partition_keys_readable_from(const struct partition *p);
void partition_set_keys_readable_from(struct partition *p, int64_t offset);

/* The leader epoch of the last promotion that may have lost writes; 0: none. */
int32_t partition_promotion_epoch(const struct partition *p);
void partition_set_promotion_epoch(struct partition *p, int32_t epoch);

#endif
