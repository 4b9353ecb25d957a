/* What replication and the readers of a follower's keys tell each other. Any thread. */
#ifndef GM_PARTITION_REPLICA_READS_H
#define GM_PARTITION_REPLICA_READS_H

#include <stdbool.h>

struct partition;
struct partitions;

/* Whether a client has read from this replica since the last call. */
bool partition_take_replica_read(struct partition *p);

#endif
