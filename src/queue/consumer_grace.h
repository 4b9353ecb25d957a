/* Consumers that this node does not know of. In a cluster a queue without a consumer here may still be in
 * use, and must not end by auto-delete or x-expires. Under the partition's lock. */
#ifndef GM_QUEUE_CONSUMER_GRACE_H
#define GM_QUEUE_CONSUMER_GRACE_H

#include "queue/queue.h"

enum { QUEUE_SPARED_MS = 10000 };

/* It may have consumers at a node that is out of reach. It does not end by itself for QUEUE_SPARED_MS,
 * unless a consumer comes meanwhile. NULL is fine. steady_ms, here and below: of a clock that never steps. */
void queue_spare(struct queue *q, int64_t steady_ms);
/* When queue_table_end_sparing has something to do; INT64_MAX: never. Any thread, no lock. */
int64_t queue_table_spared_until(const struct queue_table *t);
void queue_table_end_sparing(struct queue_table *t, int64_t steady_ms);
/* It had another leader. Without a past it has asked for no claims, but may have consumers all the same: if
 * it could expire, it asks now. */
void queue_inherit(struct queue *q);

/* Only a leader's memory knows that an auto-delete queue has had a consumer. queue_table_close names those
 * queues, with the epoch in which they were led. Under the lock; may only post. */
typedef void queue_handoff_fn(void *arg, uint32_t partition, int32_t epoch, struct slice be64_ids);
void queue_table_on_handoff(struct queue_table *t, queue_handoff_fn *fn, void *arg);
/* The leader before this one has named it so. It is spared, and ends then if no node has a consumer. A client
 * that declares it or gets from it, before or meanwhile, may take it for a new one: then it waits for a
 * consumer as a new one does. */
void queue_take_handoff(struct queue *q, int64_t steady_ms);

#endif
