/* Cache mode (kv.persistence: none): Redis keys are replicated, but never written to disk.
 *
 * The main log keeps its offsets, epochs and high watermark, and everything in KV_DB_INTERNAL. A batch that
 * changes keys is split in two. The header's base sequence field identifies the kind:
 *
 *   stub     -2  in the log: the batch without its key effects. A standalone node omits an empty one.
 *   payload  -3  in memory (cache_repl_backlog.h): the whole batch. A follower receives it
 *                before the stub and applies it instead.
 *   reset    -4  in the log: flushes all keys and may then rewrite them. It needs no earlier state.
 *
 * A partition's mode is replicated state: whether the internal key "cache-mode" exists. The leader switches
 * it to match the option. Snapshots that begin in cache mode hold only KV_DB_INTERNAL.
 *
 * A replica that loads such a snapshot, or finds a stub without its payload, has lost its keys and drops them
 * all. A follower then does a full resync: it loads an in-memory snapshot of the leader's keys, without
 * changing its log. A leader writes a reset instead. Replicas therefore never diverge.
 *
 * Any thread, unless noted otherwise. */
#ifndef GM_PARTITION_CACHE_MODE_H
#define GM_PARTITION_CACHE_MODE_H

#include "base/features.h"
#include "partition/partition.h"

/* Sets the option. Partitions switch in the background. */
void partitions_set_cache_mode(struct partitions *ps, bool on);
/* Whether any partition of this node is in cache mode or about to be. */
bool partitions_in_cache_mode(const struct partitions *ps);
bool partition_in_cache_mode(const struct partition *p); /* the same for one */
uint64_t partitions_backlog_bytes(const struct partitions *ps);

/* Whether the keys in memory match the log up to partition_applied. */
bool partition_keys_are_current(const struct partition *p);
/* Whether a follower needs a full resync. */
bool partition_needs_resync(const struct partition *p);
/* Whether a follower would lose the keys as leader: it needs a resync, or the writes made during one. */
bool partition_lacks_keys(const struct partition *p);

/* Inserts the payloads into batches that were read for a follower. Drops the batches beyond `max` bytes. */
void partition_insert_payloads(struct partition *p, struct buf *batches, size_t max);
/* The length of the batches before the first stub. The last batch may be only a header. */
size_t cache_bytes_before_stub(struct slice batches);
/* Frees the payloads below `offset`, which no replica needs from this node any more. */
void partition_release_payloads(struct partition *p, int64_t offset);

/* A fuzzy snapshot in a scratch file (base/scratch_file.h). */
struct resync_image {
    int fd; /* owned */
    int64_t start, end;
    uint64_t bytes;
};
/* Runs fn(arg, 0) on the thread that takes snapshots, or fn(arg, ERR_CANCELLED) when the node stops. */
void partitions_between_snapshots(struct partitions *ps, void (*fn)(void *arg, int err), void *arg);
/* Call from that callback. Returns ERR_NOT_LEADER unless this node leads in `epoch` throughout. */
int partition_export_keys(struct partition *p, int32_t epoch, struct resync_image *ret);
/* For a follower whose log is a prefix of its leader's. Background, as partition_apply. */
int partition_import_keys(struct partition *p, const struct resync_image *image);

#endif
