/* The remote tier of a stream: committed records in a bucket, which may lie below the start of its log.
 *
 * The log starts at or below the end of the remote records. If it starts above, all of those were trimmed,
 * unless the range may be outdated.
 * ERR_BUSY means that remote records are not available yet; the stream's waiters are notified when they arrive.
 * Any thread, but workers must not wait. */
#ifndef GM_STREAM_REMOTE_H
#define GM_STREAM_REMOTE_H

#include "stream/stream.h"

struct remote_range {
    int64_t start, end, max_timestamp;
    bool inherited; /* another cluster uploaded last: the source of a restore or of a standby */
    bool
        may_be_outdated; /* it may lack uploads, so only a trim tells that the records before the log are deleted */
};

/* As the arguments of log_read. */
struct remote_read {
    int64_t offset, end;
    size_t max_bytes;
    bool strict, may_wait;
    struct buf *aborted; /* gets a struct stream_txn for each one that reaches into the span; may be NULL */
    bool is_search;      /* the following records will not be read */
};

/* An object has expired if it meets the first three conditions, or the last. */
struct remote_expiry {
    int64_t before_ms;          /* its timestamps are older */
    int64_t uploaded_before_ms; /* INT64_MAX: any */
    int64_t end;                /* its offsets are lower */
    int64_t kept_bytes;         /* later objects have at least this size; INT64_MAX: never */
};

/* The server implements these. */
struct remote_tier {
    bool (*range)(struct remote_tier *t, const struct stream *s, struct remote_range *ret); /* false: none */
    int (*read)(struct remote_tier *t, struct stream *s, const struct remote_read *r, struct log_span *ret);
    /* Advances *offset past records that are known to be older. May wait. */
    int (*skip_older)(struct remote_tier *t, struct stream *s, int64_t timestamp_ms, int64_t *offset);
    /* The end of the leading objects that have expired. Does not use the bucket. */
    int64_t (*expired_end)(struct remote_tier *t, struct stream *s, const struct remote_expiry *e);
    /* Stores the stream's start in replicated state, and waits for that. */
    int (*store_start)(struct remote_tier *t, struct stream *s);
};
/* Call before the table is used. */
void stream_table_set_remote_tier(struct stream_table *t, struct remote_tier *tier);

bool stream_remote_range(const struct stream *s, struct remote_range *ret);
/* The log's end is about to move to the remote end, so it must not be reported to readers. */
bool stream_is_behind_remote(const struct stream *s);
/* The end of the leading objects that are older, or 0. Does not use the bucket. */
int64_t stream_remote_older_end(struct stream *s, int64_t timestamp_ms);
/* For an offset that the log has refused. ERR_OFFSET_RANGE: it is not in the remote tier either. */
int stream_read_remote(struct stream *s, const struct remote_read *r, struct log_span *ret);

/* ---- for the leader's background threads ---- */

/* The log's bytes from an offset on. Within a segment they are estimated. */
uint64_t stream_bytes_from(struct stream *s, int64_t offset, bool only_sealed);
/* The end of the records that are due for upload: stable and synced, and either sealed or beyond the local
 * retention. */
int64_t stream_upload_end(struct stream *s, const struct stream_retention *local, int64_t now_ms);
/* Limits an object that begins at `base` to one segment, so that retention deletes in the same units in both tiers. */
int64_t stream_object_end(struct stream *s, int64_t base, int64_t end);
/* The first offset that the local retention keeps. */
int64_t stream_local_retention_start(struct stream *s, const struct stream_retention *local, int64_t now_ms);
/* Drops the local records before an offset, as far as the remote tier has them. */
void stream_drop_uploaded(struct stream *s, int64_t start);
/* A log that ends before the remote records refuses appends until this was called. After an accepted loss, it
 * continues behind them. Inherited ones are newer than the backup or recovery point: the caller must then truncate
 * them to the returned offset. Otherwise the result is INT64_MAX. */
int64_t stream_align_with_remote(struct stream *s);

/* ---- for the bucket's manifests ---- */

/* Appends the state that is derived from the batches below `end`: the latest ones of each idempotent producer,
 * and the end of transactions and gaps. Any thread. */
void stream_put_producers(struct stream *s, int64_t end, struct buf *out);
/* Restores that state on a leader whose log has restarted at the remote end. The part above the log's start is
 * ignored. Followers, standbys and backups get it from this log. ERR_CORRUPT, ERR_NOT_LEADER, ERR_LEVEL. */
int stream_restore_producers(struct stream *s, struct slice state);

#endif
