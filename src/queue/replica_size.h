/* The size of an on-disk queue on a node that does not lead it. Background threads, under the partition's lock. */
#ifndef GM_QUEUE_REPLICA_SIZE_H
#define GM_QUEUE_REPLICA_SIZE_H

#include "queue/queue.h"

/* Counts unsettled messages below the high watermark. ERR_AGAIN: queue_follow has to catch up first. */
int queue_replica_messages(struct queue_table *t, uint64_t id, uint64_t *ret);
uint64_t queue_replica_bytes(const struct queue_table *t, uint64_t id);

#endif
