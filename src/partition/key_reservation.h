/* Key reservations: a long Redis command keeps the keys of its partitions without keeping their locks.
 *
 * While it is suspended, callers that enter with PARTITION_NO_KEYS work as usual: queues, consumer groups
 * and transactions. Sync rounds run, too. Everything else waits as it would for the lock: Redis commands,
 * the outbox, snapshots, backups and changes of role. The command's effects stay in its own batches until
 * it leaves, so no log or replica ever has a part of them.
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
/* The guards are as before the first suspension, and can be left. Idempotent. */
void reservation_end(struct reservation *r);

/* As partition_enter_background, for a thread that also serves Kafka or AMQP. False, and not entered: the
 * keys were still reserved after `timeout_ms`. */
bool partition_enter_within(struct partition *p, uint32_t db, uint32_t timeout_ms, struct partition_guard *g);

/* Any thread. */
bool partition_is_reserved(const struct partition *p);
/* A background thread has waited for the keys, and has not got them yet. Any thread. */
bool partition_keys_are_awaited(const struct partition *p);

#endif
