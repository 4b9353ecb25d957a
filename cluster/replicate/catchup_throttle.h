/* Reports the catch-up progress of replicas being added to partitions that this node leads. */
#ifndef GM_CLUSTER_REPLICATE_CATCHUP_THROTTLE_H
#define GM_CLUSTER_REPLICATE_CATCHUP_THROTTLE_H

#include "base/buf.h"

struct replication;

struct seed_progress {
    uint32_t partition, node;
    uint64_t bytes, left; /* logs and snapshot; a log's remainder is estimated from offsets */
};

/* Appends one seed_progress per replica, as four uvarints. Any thread. */
void replication_put_seeds(struct replication *r, struct buf *out);
bool seed_progress_next(struct reader *r, struct seed_progress *ret);

#endif
