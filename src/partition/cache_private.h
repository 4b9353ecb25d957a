/* The interface of cache mode (cache_mode.h) for the rest of src/partition. The caller holds the partition
 * lock unless noted otherwise. */
#ifndef GM_PARTITION_CACHE_PRIVATE_H
#define GM_PARTITION_CACHE_PRIVATE_H

#include "partition/cache_repl_backlog.h"
#include "partition/cache_mode.h"

enum cache_batch { CACHE_STUB = -2, CACHE_PAYLOAD = -3, CACHE_RESET = -4 };

/* All scalars are atomics. */
struct partition_cache {
    bool on;
    bool lost; /* the keys are missing from memory; key effects are skipped */
    bool gap;  /* applying more of the log will set `lost` */
    /* From the last resync: the keys include all effects below resync_start, and are consistent from
     * resync_end on. */
    int64_t resync_start, resync_end;
    int64_t purge_end;       /* the log below may hold keys from before the switch */
    int64_t purged_end;      /* equals purge_end once that part of the log is deleted */
    uint64_t snapshot_bytes; /* of the last snapshot's file */
    uint64_t purge_after_us;
    uint64_t persist_after_us; /* UINT64_MAX while cache_persist is queued or runs */
    struct batch_builder stub;
    struct backlog backlog;
};

/* ---- cache_mode_batch_split.c: batches ---- */

bool cache_is_key_effect(const struct effect *e);
/* Whether any record of the batch must be written to disk. */
bool cache_has_durable_records(const struct batch_builder *b);
/* In place of log_append. With `keep_offset` the log grows even if nothing of the batch is durable. */
int cache_append(struct partition *p, struct batch_builder *b, bool keep_offset);
int cache_append_split(struct partition *p, struct batch_builder *b);
/* In place of log_append_replica; under replica_mutex. */
int cache_append_replica(struct partition *p, struct slice batches, int64_t *ret_end);
/* Trims the backlog to the node's limit, but keeps batches at or after `keep_from`. Any thread. */
void cache_limit_backlog(struct partition *p, int64_t keep_from);

/* ---- cache_mode.c: the state of a replica ---- */

/* Call after the state was loaded from the snapshot at `start`, or started empty. */
void cache_on_loaded(struct partition *p, int64_t start);
/* Before a batch is replayed. False: its effects on keys are skipped. */
bool cache_replays_keys(struct partition *p, const struct batch_header *h);
void cache_on_applied(struct partition *p, int64_t end);
void cache_drop_keys(struct partition *p);
/* Start a reset batch with its flushes, and append it. With `persist`, the reset ends cache mode. */
void cache_begin_reset(struct batch_builder *b);
int cache_append_reset(struct partition *p, struct batch_builder *b, bool persist);
int cache_append_empty_reset(struct partition *p, bool persist);
/* On a leader, logs a flush for lost keys, and switches the mode if that is immediate. */
void cache_reconcile(struct partition *p);
/* On the maintenance thread, without the lock. */
void cache_maintain(struct partition *p);

/* ---- cache_resync.c: all keys at once ---- */

/* Writes all keys into a reset that ends cache mode. Within partitions_between_snapshots; takes the lock. */
int cache_persist(struct partition *p);
/* Before the role changes: keys that are ahead of the log are dropped. */
void cache_check_resync(struct partition *p);

#endif
