/* Removes settled messages from a durable queue's files. Only those that its durable checkpoint lists as
 * settled can go, so the caller first has the leader or follower write one. */
#ifndef GM_QUEUE_ERASE_H
#define GM_QUEUE_ERASE_H

#include "queue/queue.h"

/* Opens and recovers the queue's log. NULL if it is missing, empty or has failed. Background threads. */
struct log *queue_open_existing_log(const struct queue_table *t, uint64_t id);
/* Starts a durable checkpoint unless one is under way. Needs the partition lock. */
void queue_request_checkpoint(struct queue *q);
/* One step, as log_erase_settled. Call on a background thread, without the lock. */
int queue_erase_settled(struct queue_table *t, uint64_t id, struct log *log, int64_t below, int64_t *from);

#endif
