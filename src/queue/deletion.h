/* A queue is closed between the check of a condition for its deletion (if-empty, if-unused, auto-delete,
 * x-expires) and the deletion, which is a change of the topology (rule 27, closed queues).
 *
 * A closed queue accepts no message and no new consumer. Whoever waits for it is woken through
 * queue_table_options.opened. The state exists only in the leader's memory, so each proposal must be guarded by
 * the leader epoch. A proposal with an unknown outcome may still be applied, so the queue stays closed. If all
 * proposals are guarded by a hold epoch, as those of if-empty are, it ends that epoch and reopens. Otherwise it
 * repeats the deletion through queue_table_options.ended. Call everything under the partition lock. */
#ifndef GM_QUEUE_DELETION_H
#define GM_QUEUE_DELETION_H

#include "queue/queue.h"

/* These values are sent between nodes. */
enum { QUEUE_IF_UNUSED = 1, QUEUE_IF_EMPTY = 2 };

struct queue_usage {
    uint64_t messages; /* ready; with QUEUE_IF_EMPTY also those that wait for a retry, a route or a target */
    uint32_t consumers;
};

static inline bool queue_usage_allows(const struct queue_usage *u, unsigned conditions)
{
    return ((conditions & QUEUE_IF_UNUSED) == 0 || u->consumers == 0) &&
           ((conditions & QUEUE_IF_EMPTY) == 0 || u->messages == 0);
}

/* Closes the queue if queue_usage_allows(ret, conditions); the caller then proposes the deletion once, guarded by
 * `hold_epoch` unless that is 0. Returns 0, or ERR_AGAIN while dead letters are in transit. */
int queue_close_if(struct queue *q, unsigned conditions, uint32_t hold_epoch, int64_t now_ms,
                   struct queue_usage *ret);
/* If it is closed and cannot reopen by itself, returns true, and the caller may propose the deletion as well. */
bool queue_join_deletion(struct queue *q);
/* The proposal after queue_close_if will never be applied. Reopens the queue if there was no other. */
void queue_deletion_failed(struct queue *q, uint32_t hold_epoch);
/* Whether it is closed, and the outcome is expected soon. After that, publishes are rejected. */
bool queue_awaits_deletion(const struct queue *q);

#endif
