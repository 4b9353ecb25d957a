/* The log offset of each key's latest write, so that a read waits only for writes to its own keys. A leader
 * tracks the writes that it appends, and reads wait for their commit. A replica of PRIMARY_PARTITION tracks
 * those that it receives, and reads wait until they are applied.
 *
 * Keys share entries by hash: a key may be reported as pending because of another. */
#ifndef GM_PARTITION_PENDING_WRITES_H
#define GM_PARTITION_PENDING_WRITES_H

#include "log/batch.h"

struct partition;
struct partitions;

/* ---- a leader; under the partition's lock ---- */

/* Its entries are valid only while the partition still has this log end, epoch and number of truncations. */
struct tracked_appends {
    int64_t *entries; /* owned; NULL until the first append, and for PRIMARY_PARTITION */
    int64_t end;
    int32_t epoch;
    uint32_t cuts;
};

/* Without tracking, appends cost nothing extra and every key counts as written. Any thread. */
void partitions_track_appends(struct partitions *ps, bool on);
/* The batch was appended at offset `start`. */
void partition_note_append(struct partition *p, const struct batch_builder *b, int64_t start);
/* An offset that the log's writes to a key with this kv_key_hash do not exceed, in any database. */
int64_t partition_last_write_end(const struct partition *p, uint64_t key_hash);

/* ---- a follower ---- */

/* After a successful partition_append_replica. */
void partition_note_pending_writes(struct partition *p, struct slice batches);
/* The same without looking at the batches, for a replica that has no readers yet. */
void partition_note_all_keys_pending(struct partition *p);
/* Any thread. What partition_applied must reach to include the received writes of `key`; 0 if it has. */
int64_t partition_pending_write_end(const struct partition *p, struct slice key);

#endif
