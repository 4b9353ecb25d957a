/* How far the replicas are that are being added to the partitions which a node leads. */
#ifndef GM_CLUSTER_REPLICATE_CATCHUP_PROGRESS_H
#define GM_CLUSTER_REPLICATE_CATCHUP_PROGRESS_H

#include "base/buf.h"

struct replication;

struct seed_progress {
    uint32_t partition, node;
    uint64_t bytes, left; /* of logs and snapshot; what is left of a log is estimated from its offsets */
};

/* Appends them, four uvarints each. Any thread. */
void replication_put_seeds(struct replication *r, struct buf *out);
bool seed_progress_next(struct reader *r, struct seed_progress *ret);

#endif
