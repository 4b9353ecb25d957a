/* How the rest of src/partition calls into cache mode (cache.h). Under the partition's lock, unless a
 * function says otherwise. */
#ifndef GM_PARTITION_CACHE_PRIVATE_H
#define GM_PARTITION_CACHE_PRIVATE_H

#include "partition/backlog.h"
#include "partition/cache.h"

enum cache_batch { CACHE_STUB = -2, CACHE_PAYLOAD = -3, CACHE_RESET = -4 };

/* All scalars are atomics. */
struct partition_cache {
    bool on;
    bool lost; /* memory has no keys although the log has: effects on keys are skipped */
    bool gap;  /* that will happen when more of the log is applied */
    /* Of the last resynchronisation: the keys include the effects below the first, and are consistent from
     * the second on. */
    int64_t resync_start, resync_end;
    int64_t purge_end;       /* the log below may hold keys from before the switch */
    uint64_t snapshot_bytes; /* of the last snapshot's file */
    uint64_t purge_after_us;
    uint64_t persist_after_us; /* UINT64_MAX while cache_persist is queued or runs */
    struct batch_builder stub;
    struct backlog backlog;
};

/* ---- cache_log.c: batches ---- */

bool cache_is_key_effect(const struct effect *e);
/* Some record of it has to reach the disk. */
bool cache_has_durable_records(const struct batch_builder *b);
/* In place of log_append. With `keep_offset` the log grows even if nothing of the batch is durable. */
int cache_append(struct partition *p, struct batch_builder *b, bool keep_offset);
int cache_append_split(struct partition *p, struct batch_builder *b);
/* In place of log_append_replica; under replica_mutex. */
int cache_append_replica(struct partition *p, struct slice batches, int64_t *ret_end);
/* Keeps the node's backlogs within their limit, but for the batches from `keep_from` on. Any thread. */
void cache_limit_backlog(struct partition *p, int64_t keep_from);

/* ---- cache.c: the state of a replica ---- */

/* Memory was built from the snapshot at `start`, or from nothing. */
void cache_note_loaded(struct partition *p, int64_t start);
/* Before a batch is replayed. False: its effects on keys are skipped. */
bool cache_replays_keys(struct partition *p, const struct batch_header *h);
void cache_note_applied(struct partition *p, int64_t end);
void cache_drop_keys(struct partition *p);
/* A reset: begun with the flushes, then appended. With `persist` it ends cache mode. */
void cache_begin_reset(struct batch_builder *b);
int cache_append_reset(struct partition *p, struct batch_builder *b, bool persist);
int cache_append_empty_reset(struct partition *p, bool persist);
/* A leader declares lost keys flushed, and switches its mode where that takes no time. */
void cache_reconcile(struct partition *p);
/* On the maintenance thread, without the lock. */
void cache_maintain(struct partition *p);

/* ---- cache_resync.c: all keys at once ---- */

/* Writes all keys into a reset that ends cache mode. Within partitions_between_snapshots; takes the lock. */
int cache_persist(struct partition *p);
/* Before the role changes: keys that are ahead of the log are dropped. */
void cache_check_resync(struct partition *p);

#endif
