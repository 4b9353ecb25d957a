/* Topic log compaction ("cleaning"): keeps only the last record of each key (Kafka's design, "Log
 * Compaction"; KIP-534 for the delete horizon).
 *
 * Removed batches leave no gap. Each run of them within one epoch is replaced by a *filler*: a batch with no
 * records and no producer, which Kafka's format allows and clients skip. Offsets stay contiguous and epochs
 * keep their start offsets, so recovery, readers and followers validate a compacted log as strictly as any
 * other.
 *
 * A *purge* removes an expired tombstone or transaction marker, and sets BATCH_ATTR_PURGED on the replacing
 * batch or filler. A replica that ends before that batch may still hold the deleted records, so it cannot
 * resume from its end.
 *
 * One thread at a time cleans a log and keeps it open meanwhile. Appends, reads and all other operations
 * continue. */
#ifndef GM_LOG_TOPIC_COMPACTION_H
#define GM_LOG_TOPIC_COMPACTION_H

#include "base/features.h"
#include "log/log.h"

/* The stream engine's snapshot, in the log's directory. It is valid only together with log_cleaned, which the
 * manifest stores. If the manifest is lost, the file is deleted from every log that had a purge. */
#define LOG_PRODUCERS_FILE "producers"

struct log_clean_rules {
    int64_t now_ms;
    int64_t delete_retention_ms; /* how long tombstones and markers remain after they were applied */
    int64_t producer_idle_ms;    /* how long a producer's last batch remains once it is empty */
    int64_t min_lag_ms;          /* younger records are left alone */
    int64_t max_lag_ms;          /* older records bypass the dirty ratio; INT64_MAX: never */
    int64_t segment_ms;          /* the active segment is sealed at this age */
    int64_t erase_interval_ms;   /* log.erase_interval; 0: off */
    double dirty_ratio;          /* fraction of uncompacted bytes that triggers a pass */
    uint64_t segment_bytes;      /* segments are merged up to this size */
    size_t memory_bytes;         /* for the key map; if it fills, the next pass continues */
    bool follower;               /* a follower's log: only the leader's high watermark counts as committed */
    /* Throttle, called for all bytes read and written; may sleep. Returning false ends the pass. NULL: no
     * limit. */
    bool (*pace)(void *arg, size_t bytes);
    void *arg;
};

struct log_clean_result {
    bool passed; /* a pass was due and completed */
    uint64_t records_removed;
    uint64_t bytes_before, bytes_after; /* of the segments that were replaced */
};

/* Seals the active segment if it is old, and runs a pass if one is due. Only records that are committed,
 * durable and before every open transaction are removed or supersede others. Call on a background thread.
 *
 * Errors: ERR_AGAIN if the log was truncated meanwhile; ERR_CANCELLED; ERR_NOSPACE; ERR_CORRUPT if the log is
 * suspect or has failed; ERR_*. After any error the log is consistent and partly compacted. */
int log_clean(struct log *l, const struct log_clean_rules *rules, struct log_clean_result *ret);
/* For a topic with any cleanup policy: seals the active segment if it is old, and removes the records below the
 * log start from their file. Threads and errors are as above; ERR_BUSY: repeat the call shortly. */
int log_erase_deleted(struct log *l, const struct log_clean_rules *rules, struct log_clean_result *ret);
/* Returns the offset below which no aborted record remains and markers may be missing, or 0 if the log was
 * never compacted. It survives restarts. Any thread. */
int64_t log_cleaned(const struct log *l);
/* A counter that changes before a rewritten segment becomes readable. Any thread. */
uint32_t log_rewrites(const struct log *l);

/* ---- for code that copies the log; any thread ---- */

/* A counter that changes before a purge becomes readable. Reads are mutually consistent while it is
 * unchanged. */
uint32_t log_purges(const struct log *l);
/* Suspends purges for a few seconds, so that a running copy does not have to restart repeatedly. */
void log_defer_purges(struct log *l);
/* Whether any of these batches had a purge. Only the header of the last batch is needed. */
bool batches_were_purged(struct slice batches);
/* If the first batch is a filler that covers `offset`, shortens it to start there. */
void batches_begin_at(uint8_t *batches, size_t len, int64_t offset);
/* Writes the header of a batch of h->length bytes, including its CRC. */
void batch_header_write(uint8_t *data, const struct batch_header *h);

#endif
