/* Dirty logs that a sync round left for a later one (rule 6, sync rounds). Private to the sync thread.
 *
 * In a cluster, usually only quorum queues wait for an fsync. If their rounds covered all logs, topics and
 * keys would be written twice: to the commit journal and to their segments. A round for queues therefore
 * defers the other logs. Shortly before the periodic round, their segments are fsynced one at a time between
 * commits, and that round journals only the remainder.
 *
 * A deferred log stays DIRTY_LISTED, so appends do not push it onto the dirty stack again. */
#ifndef GM_LOG_DEFERRED_LOGS_H
#define GM_LOG_DEFERRED_LOGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* These limit the work of the round that takes the logs, because commits wait for it. */
enum { DEFERRED_LOGS_MAX = 128, DEFERRED_STEPS_MAX = 16 /* of ledger_ahead: 4 MiB per interval */ };

struct log;
struct log_store;

struct deferred_log {
    struct log *log;      /* counted */
    uint64_t flushed_pos; /* the segment of the sync mark is durable up to here; 0: up to the mark */
    uint32_t cuts;        /* of the log at that fsync; a truncation invalidates flushed_pos */
};

/* A zero-initialized list is empty. */
struct deferred_logs {
    struct deferred_log *logs; /* owned */
    size_t count, capacity;
    size_t flush_next;                    /* the index at which deferred_logs_next_to_flush continues */
    uint64_t taken_bytes, previous_bytes; /* of topics and main logs, in this interval and the one before */
};

void deferred_logs_add(struct deferred_logs *d, struct log *l); /* takes the reference */
void deferred_logs_start_interval(struct deferred_logs *d);
void deferred_logs_fini(struct deferred_logs *d);

/* ---- under round_mutex ---- */

/* Whether the log has grown so much that an fsync of its segment is cheaper than a copy in the journal. */
bool log_prefers_fsync(const struct log *l);
bool deferred_logs_within_limits(const struct deferred_logs *d, const struct log_store *s);
/* Returns each log that prefers an fsync once, and then NULL. */
struct deferred_log *deferred_logs_next_to_flush(struct deferred_logs *d);
/* The durable position in the segment of the sync mark. */
uint64_t deferred_log_durable_pos(const struct deferred_log *entry);
/* Call after a round has taken all references, and before it moves the marks. */
void deferred_logs_clear(struct deferred_logs *d);

#endif
