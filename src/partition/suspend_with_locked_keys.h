/* Key reservations let a long Redis command keep exclusive access to its partitions' keys without holding
 * their locks.
 *
 * While the command is suspended, sync rounds and callers that enter with PARTITION_NO_KEYS (queues, consumer
 * groups, transactions) run normally. Redis commands, the outbox, snapshots, backups and role changes wait as
 * they would for the lock. The command's effects stay in its own batches until it leaves, so no log or
 * replica ever has only some of them.
 *
 * One thread at a time uses a reservation; it need not be the one that entered. */
#ifndef GM_PARTITION_KEY_RESERVATION_H
#define GM_PARTITION_KEY_RESERVATION_H

#include "partition/partition.h"

/* Zeroed: nothing is reserved. */
struct reservation {
    struct partition_guard *guards; /* borrowed until reservation_end */
    uint32_t count;
    bool suspended;
    bool keeps_locks; /* a failpoint, for tests that need a partition to stay locked */
};

/* Reserves the keys of all guards that a command holds, and releases their locks. Idempotent. */
void reservation_suspend(struct reservation *r, struct partition_guard *guards, uint32_t count);
/* Takes the locks again, so that the guards can be used. Idempotent. */
void reservation_resume(struct reservation *r);
/* Restores the guards to their state before the first suspension, ready for partition_leave. Idempotent. */
void reservation_end(struct reservation *r);

/* Like partition_enter_background, for a thread that also serves Kafka or AMQP. Returns false without
 * entering if the keys are still reserved after `timeout_ms`. */
bool partition_enter_within(struct partition *p, uint32_t db, uint32_t timeout_ms, struct partition_guard *g);

/* Whether a background thread is still waiting for the keys. Any thread. */
bool partition_keys_are_awaited(const struct partition *p);

#endif
