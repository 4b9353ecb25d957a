/* Compaction of a topic's log: of the records of a key only the last one stays (Kafka's design, "Log
 * Compaction"; KIP-534 for the delete horizon).
 *
 * Offsets that lose their batches do not become a hole. A *filler* stands for them: a batch without
 * records and without a producer, one for each run of such offsets in one epoch. Kafka's format has
 * such batches and clients pass over them. So offsets still follow each other, epochs begin where they
 * did, and recovery, readers and followers check a compacted log as strictly as any other.
 *
 * A *purge* removes a tombstone or the marker of a transaction, whose time is over. The batch or filler
 * that stands in its place says so (BATCH_ATTR_PURGED): a copy that ends in front of it may still hold
 * what it deleted, and cannot go on from there.
 *
 * One thread at a time cleans a log and holds it open meanwhile. Appends, reads and all else go on. */
#ifndef GM_LOG_CLEAN_H
#define GM_LOG_CLEAN_H

#include "base/features.h"
#include "log/log.h"

/* The stream engine's snapshot, in the log's directory. It holds only with log_cleaned, which the ledger
 * keeps: where that is lost, the file goes from every log in which something was purged. */
#define LOG_PRODUCERS_FILE "producers"

struct log_clean_rules {
    int64_t now_ms;
    int64_t delete_retention_ms; /* tombstones and markers stay so long after they have done their work */
    int64_t producer_idle_ms;    /* so long a producer's last batch stays when its records have gone */
    int64_t min_lag_ms;          /* younger records are left alone */
    int64_t max_lag_ms;          /* older ones do not wait for the dirty ratio; INT64_MAX: they do */
    int64_t segment_ms;          /* the active segment is sealed at this age */
    double dirty_ratio;          /* of the bytes must be new before a pass is worth it */
    uint64_t segment_bytes;      /* segments are joined up to this size */
    size_t memory_bytes;         /* for keys; where it ends, the next pass goes on */
    bool follows;                /* a follower's log: committed is only what its leader said to be */
    /* Told of all that is read and written; may sleep. False ends the pass. NULL: no bound. */
    bool (*pace)(void *arg, size_t bytes);
    void *arg;
};

struct log_clean_result {
    bool passed; /* a pass was due, and came to its end */
    uint64_t records_removed;
    uint64_t bytes_before, bytes_after; /* of the segments that were replaced */
};

/* Seals the active segment when it is old, and makes a pass when one is due. Only what is committed,
 * durable and in front of every open transaction is cleaned or makes another record go. Background.
 * ERR_AGAIN: the log was cut meanwhile; ERR_CANCELLED; ERR_NOSPACE; ERR_CORRUPT: the log is suspect or has
 * failed; ERR_*. After any of them the log is whole, and cleaned in part. */
int log_clean(struct log *l, const struct log_clean_rules *rules, struct log_clean_result *ret);
/* Below this offset no record of an aborted transaction is left, and markers may be gone. 0 when the log
 * was never cleaned. It stays through restarts. Any thread. */
int64_t log_cleaned(const struct log *l);
/* Changes before a cleaned segment can be read. Any thread. */
uint32_t log_rewrites(const struct log *l);

/* ---- for those who copy the log: any thread ---- */

/* Changes before a purge can be read. All that is read while it stays the same belongs together. */
uint32_t log_purges(const struct log *l);
/* A copy is being made: no purge for some seconds, or it might have to begin again and again. */
void log_defer_purges(struct log *l);
/* Whether something was purged in these batches; of the last one the header is enough. */
bool batches_were_purged(struct slice batches);
/* Where batches begin with a filler that holds `offset`, it begins there afterwards. */
void batches_begin_at(uint8_t *batches, size_t len, int64_t offset);
/* Writes the header of a batch of h->length bytes, with the CRC of all of them. */
void batch_header_write(uint8_t *data, const struct batch_header *h);

#endif
