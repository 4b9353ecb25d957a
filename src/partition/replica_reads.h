/* What replication and the readers of a follower's keys tell each other. Any thread. */
#ifndef GM_PARTITION_REPLICA_READS_H
#define GM_PARTITION_REPLICA_READS_H

#include <stdbool.h>

struct kv_replay;
struct partition;
struct partitions;

void partition_note_replica_read(struct partition *p);
/* Whether a client has read from this replica since the last call. */
bool partition_take_replica_read(struct partition *p);

/* Around applying records on a follower, under the lock. The second serves blocked readers. */
void partition_begin_apply(struct partition *p);
void partition_end_apply(struct partition *p);
/* A reader must get an entry that the next batch deletes, and the rewrite of a cache's keys causes no events. */
int partition_between_batches(struct partition *p, struct kv_replay *pending, bool next_is_reset);
/* Under the lock: a reader has blocked on this follower. */
void partition_note_blocked_reader(struct partition *p);
bool partition_has_blocked_readers(const struct partition *p); /* may stay true for a moment */
/* On the maintenance thread: serves the readers whose entries arrived while reads were refused. */
void partition_maintain_readers(struct partition *p);

enum replica_sync {
    REPLICA_IN_SYNC,
    REPLICA_OUT_OF_SYNC,
    REPLICA_NEW, /* it has never caught up */
};
/* From one thread. After REPLICA_NEW, the replica is loading until it is in sync and has applied what was
 * committed by then. */
void partition_set_replica_sync(struct partition *p, enum replica_sync sync);
bool partition_replica_is_loading(const struct partition *p); /* also during a resync in cache mode */
/* The same for the partition that holds all keys in primary mode. */
bool partitions_primary_replica_is_loading(struct partitions *ps);

/* replica-serve-stale-data */
void partitions_set_serve_stale(struct partitions *ps, bool serve);
bool partitions_serve_stale(const struct partitions *ps);
/* Whether that setting forbids reads now: the follower is outside the ISR, or cannot know that it is not. */
bool partition_replica_is_too_stale(const struct partition *p);

#endif
