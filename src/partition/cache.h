/* Cache mode (kv.persistence: none): Redis keys are replicated, but never written to disk.
 *
 * The main log keeps its offsets, epochs and high watermark, and everything in KV_DB_INTERNAL. A batch that
 * changes keys is split in two. The field "base sequence" of the header tells the kinds apart:
 *
 *   stub     -2  in the log: the batch without its effects on keys. A standalone node omits an empty one.
 *   payload  -3  in memory (backlog.h): the whole batch. A follower gets it in front of its stub, and
 *                applies it instead.
 *   reset    -4  in the log: flushes all keys, and may then write them again. It needs no earlier state.
 *
 * The mode of a partition is replicated state: the internal key "cache-mode" exists. Its leader switches it
 * to follow the option. Snapshots that begin in cache mode hold only KV_DB_INTERNAL.
 *
 * A replica that meets such a snapshot, or a stub without its payload, has lost its keys and drops them all.
 * As a follower it then does a full resynchronisation: it loads a snapshot of the leader's keys from memory
 * to memory, which leaves its log alone. As a leader it writes a reset. So replicas never diverge.
 *
 * Any thread, unless a function says otherwise. */
#ifndef GM_PARTITION_CACHE_H
#define GM_PARTITION_CACHE_H

#include "base/features.h"
#include "partition/partition.h"

/* The option. Partitions follow it in the background, from CACHE_LEVEL on. */
void partitions_set_cache_mode(struct partitions *ps, bool on);
/* Some keys of this node are not kept on disk, or soon will not be. */
bool partitions_in_cache_mode(const struct partitions *ps);
uint64_t partitions_backlog_bytes(const struct partitions *ps);

/* The keys in memory are those of the log up to partition_applied. */
bool partition_keys_are_current(const struct partition *p);
/* A follower needs a full resynchronisation. */
bool partition_needs_resync(const struct partition *p);

/* Inserts the payloads into batches that were read for a follower. Drops the batches beyond `max` bytes. */
void partition_insert_payloads(struct partition *p, struct buf *batches, size_t max);
/* No replica needs the payloads below `offset` from this one any more. */
void partition_release_payloads(struct partition *p, int64_t offset);

/* A fuzzy snapshot in an anonymous memory file. */
struct resync_image {
    int fd; /* owned */
    int64_t start, end;
    uint64_t bytes;
};
int resync_image_create(int *ret_fd);
/* Runs fn(arg, 0) on the thread that takes snapshots, or fn(arg, ERR_CANCELLED) when the node stops. */
void partitions_between_snapshots(struct partitions *ps, void (*fn)(void *arg, int err), void *arg);
/* From within that. ERR_NOT_LEADER unless this node leads in `epoch` throughout. */
int partition_export_keys(struct partition *p, int32_t epoch, struct resync_image *ret);
/* For a follower whose log is a prefix of its leader's. Background, as partition_apply. */
int partition_import_keys(struct partition *p, const struct resync_image *image);

#endif
