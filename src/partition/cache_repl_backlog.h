/* The replication backlog of cache mode: the batches of one partition that are not on disk (cache_mode.h), kept
 * in memory until replicas have fetched or applied them. Any thread; its mutex is a leaf. */
#ifndef GM_PARTITION_CACHE_REPL_BACKLOG_H
#define GM_PARTITION_CACHE_REPL_BACKLOG_H

#include "base/buf.h"
#include "base/mutex.h"
#include "log/batch.h"

struct backlog {
    struct mutex mutex;
    struct backlog_entry **entries; /* owned: a ring, by ascending offset */
    size_t first, count, capacity;
    uint64_t bytes;
    uint64_t *node_bytes; /* borrowed, atomic: the sum over all backlogs of the node */
};

void backlog_init(struct backlog *b, uint64_t *node_bytes);
void backlog_fini(struct backlog *b);
/* Copies a batch, and drops those at or above its offset: the log was truncated there. */
void backlog_add(struct backlog *b, int64_t offset, int32_t epoch, struct slice batch);
/* Appends the batch with the offset and epoch of `h` to `out`; false: there is none. */
bool backlog_read(struct backlog *b, const struct batch_header *h, struct buf *out);
/* Drops the oldest batches below `offset` while the node has more than `node_max` bytes, and this backlog
 * more than `own_max`. */
void backlog_trim(struct backlog *b, int64_t offset, uint64_t node_max, uint64_t own_max);

#endif
