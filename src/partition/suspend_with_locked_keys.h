/* Key reservations let a long Redis command keep exclusive access to its partitions' keys without holding
 * their locks.
 *
 * While the command is suspended, sync rounds and callers that enter with PARTITION_NO_KEYS (queues, consumer
 * groups, transactions) run normally. Redis commands, the outbox, snapshots, backups and role changes wait as
 * they would for the lock. The command's effects stay in its own batches until it leaves, so no log or
 * replica ever has only some of them.
 *
 * A slow command also runs while it is suspended (reservation_run_unlocked). If its keys are known, Redis
 * commands that need none of them are admitted meanwhile (struct key_check).
 *
 * One thread at a time uses a reservation; it need not be the one that entered. */
#ifndef GM_PARTITION_KEY_RESERVATION_H
#define GM_PARTITION_KEY_RESERVATION_H

#include "partition/partition.h"

/* Zeroed: nothing is reserved. */
struct reservation {
    struct partition_guard *guards; /* borrowed until reservation_end */
    struct own_batch *batches;      /* owned, one per guard */
    uint32_t count;
    bool suspended;
    bool keeps_locks; /* a failpoint, for tests that need a partition to stay locked */
};

/* Reserves the keys of all guards that a command holds, and releases their locks. Idempotent. */
void reservation_suspend(struct reservation *r, struct partition_guard *guards, uint32_t count);
/* Like reservation_suspend, but the caller goes on using the keyspaces of the guards, on this thread, until it
 * resumes. With `keys`, it has changed nothing so far and will use only these, in the database of the guards.
 * Without, it may use all. It then gets its locks back as soon as it uses the internal database. */
void reservation_run_unlocked(struct reservation *r, struct partition_guard *guards, uint32_t count,
                              const struct slice *keys, uint32_t key_count);
/* Releases the locks again after a use of the internal database. Does nothing unless this thread is between
 * reservation_run_unlocked and reservation_finish_unlocked. */
void reservation_continue_unlocked(void);
void reservation_finish_unlocked(struct reservation *r); /* resumes */
/* Takes the locks again, so that the guards can be used. Idempotent. */
void reservation_resume(struct reservation *r);
/* Restores the guards to their state before the first suspension, ready for partition_leave. Idempotent. */
void reservation_end(struct reservation *r);

/* Lets a Redis command enter beside a slow one. Its guard then has `keys_reserved`, and it may use only the keys
 * that it has checked. */
struct key_check {
    bool (*keys_are_free)(const void *arg, const struct partition *p); /* called under the lock */
    const void *arg;
};
/* Set around a call that enters partitions; otherwise NULL. */
extern __thread const struct key_check *reservation_key_check;
/* For keys_are_free. The key may belong to another partition. */
bool partition_key_is_free(const struct partition *p, uint32_t db, struct slice key, bool writes);
bool reservation_admits(const struct partition *p); /* the calling thread; under the lock */

/* Like partition_enter_background, for a thread that also serves Kafka or AMQP. Returns false without
 * entering if the keys are still reserved after `timeout_ms`. */
bool partition_enter_within(struct partition *p, uint32_t db, uint32_t timeout_ms, struct partition_guard *g);

/* Whether a background thread is still waiting for the keys. Any thread. */
bool partition_keys_are_awaited(const struct partition *p);

#endif
