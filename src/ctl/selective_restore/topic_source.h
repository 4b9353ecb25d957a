/* Reads a topic from a backup, as batches with their aborted transactions. Single-threaded. A function that
 * returns false has printed the reason. */
#ifndef GM_CTL_SELECTIVE_RESTORE_TOPIC_SOURCE_H
#define GM_CTL_SELECTIVE_RESTORE_TOPIC_SOURCE_H

#include "ctl/selective_restore/backup_reader.h"
#include "stream/txn_index.h"

struct source_partition {
    const struct backup_log *log; /* borrowed; NULL: it was never written, or offline */
    int64_t start, end;
    int64_t remote_end;    /* the offsets from `start` up to here are in the bucket of a tiered topic */
    bool offline;          /* the backup has an older copy, or none */
    bool has_gaps;         /* some offsets below `end` have no visible record */
    struct txn_index txns; /* those that were open at the backup point count as aborted */
};

struct topic_source {
    struct backup_reader *backup;        /* borrowed */
    const struct topo_topic *topic;      /* borrowed */
    struct source_partition *partitions; /* owned */
    int64_t oldest_ms;                   /* the lowest maximum timestamp of a batch; INT64_MAX: none */
    uint64_t largest_bytes;              /* the size of the largest partition */
};

/* Reads and verifies all segments and remote objects of the topic. Call topic_source_close also after an error. */
bool topic_source_open(struct topic_source *s, struct backup_reader *b, const struct topo_topic *t);
void topic_source_close(struct topic_source *s);

/* Whole batches in offset order, and the aborted transactions that reach into them. */
struct topic_chunk {
    struct slice batches;
    int64_t end; /* the offset after the last batch */
    const struct stream_txn *aborted;
    size_t aborted_count;
};
typedef bool topic_chunk_fn(void *arg, const struct topic_chunk *chunk);
/* Passes a partition's chunks in order. The first may begin before the offset `from`. */
bool topic_source_read(struct topic_source *s, uint32_t index, int64_t from, topic_chunk_fn *fn, void *arg);

#endif
