/* Requests a durable checkpoint of a queue that this node follows. */
#ifndef GM_REPLICATE_QUEUE_CHECKPOINT_H
#define GM_REPLICATE_QUEUE_CHECKPOINT_H

#include <stdint.h>

struct replication;

/* Any thread, before replication_stop. Has no effect if the replica is busy or no longer a follower. */
void replication_checkpoint_queue(struct replication *all, uint32_t partition, uint64_t queue_id);

#endif
