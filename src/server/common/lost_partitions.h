/* Partitions without a running replica: what they hold, and how the cluster continues without their data. */
#ifndef GM_SERVER_COMMON_LOST_PARTITIONS_H
#define GM_SERVER_COMMON_LOST_PARTITIONS_H

#include "server/common/context.h"

typedef bool partition_filter(const struct topology *v, uint32_t partition);

partition_filter partition_has_no_live_replica;
/* The same, and no replica is on a connected node, which may be starting. */
bool partition_is_lost(struct server *s, const struct topology *v, uint32_t partition);

/* Adds the topics that use a matching partition to an object, as its keys. */
void topic_names_collect(const struct topology *v, partition_filter *matches, json_t *names);
void topic_names_collect_marked(const struct topology *v, const bool *partitions, json_t *names);
/* Appends `prefix` and the first hundred names, unless there are none. */
void topic_names_put(json_t *names, const char *prefix, struct buf *out);

/* Replaces the replicas of such a partition (UINT32_MAX: of all) with a new one, and returns the number of
 * partitions. `unless_connected` skips those with a replica whose node may be starting. Blocks. */
uint32_t lost_partitions_start_empty(struct server *s, uint32_t partition, bool unless_connected);

#endif
