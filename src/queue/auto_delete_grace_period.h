/* Grace period for consumers that this node does not know about. In a cluster, a queue without a local
 * consumer may still be in use, so auto-delete and x-expires must wait. Call under the partition lock. */
#ifndef GM_QUEUE_CONSUMER_GRACE_H
#define GM_QUEUE_CONSUMER_GRACE_H

#include "queue/queue.h"

enum { QUEUE_GRACE_MS = 10000 };

/* Call if q may have consumers on an unreachable node. Suspends automatic deletion for QUEUE_GRACE_MS, or
 * until a consumer arrives. q may be NULL. Here and below, steady_ms is monotonic time. */
void queue_start_grace(struct queue *q, int64_t steady_ms);
/* When queue_table_end_grace is next due; INT64_MAX: never. Any thread, no lock. */
int64_t queue_table_grace_until(const struct queue_table *t);
void queue_table_end_grace(struct queue_table *t, int64_t steady_ms);
/* Call after a leader change. A queue without history has not requested claims but may still have consumers,
 * so it requests them now if it can expire. */
void queue_inherit(struct queue *q);

/* Only the leader's memory records that an auto-delete queue has had a consumer. queue_table_close passes
 * those queues and their leader epoch to this callback. It runs under the lock and may only post. */
typedef void queue_handoff_fn(void *arg, uint32_t partition, int32_t epoch, struct slice be64_ids);
void queue_table_on_handoff(struct queue_table *t, queue_handoff_fn *fn, void *arg);
/* The previous leader reported that q has had a consumer. After a grace period, q is deleted if no node has a
 * consumer. A client that declares it or gets from it before then may assume it is new; in that case it waits
 * for its first consumer like a new queue. */
void queue_take_handoff(struct queue *q, int64_t steady_ms);

#endif
