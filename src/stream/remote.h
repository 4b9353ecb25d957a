/* The remote tier of a stream: committed records in a bucket, which may lie below the start of its log.
 *
 * The log starts at or below the end of the remote records. If it starts above, all of those were trimmed,
 * unless the range is inherited and may be outdated.
 * ERR_BUSY means that remote records are not available yet; the stream's waiters are notified when they arrive.
 * Any thread, but workers must not wait. */
#ifndef GM_STREAM_REMOTE_H
#define GM_STREAM_REMOTE_H

#include "stream/stream.h"

struct remote_range {
    int64_t start, end, max_timestamp;
    bool inherited; /* another cluster uploaded last: the source of a restore or of a standby */
};

/* As the arguments of log_read. */
struct remote_read {
    int64_t offset, end;
    size_t max_bytes;
    bool strict, may_wait;
    struct buf *aborted; /* gets a struct stream_txn for each one that reaches into the span; may be NULL */
    bool is_search;      /* the following records will not be read */
};

/* The server implements these. */
struct remote_tier {
    bool (*range)(struct remote_tier *t, const struct stream *s, struct remote_range *ret); /* false: none */
    int (*read)(struct remote_tier *t, struct stream *s, const struct remote_read *r, struct log_span *ret);
    /* Advances *offset past records that are known to be older. May wait. */
    int (*skip_older)(struct remote_tier *t, struct stream *s, int64_t timestamp_ms, int64_t *offset);
    /* The end of the leading objects that are older, or that leave `kept_bytes`. Does not use the bucket. */
    int64_t (*expired_end)(struct remote_tier *t, struct stream *s, int64_t before_ms, int64_t kept_bytes);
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
/* Drops local records that are beyond the local retention and in the remote tier. */
void stream_retain_local(struct stream *s, const struct stream_retention *local, int64_t now_ms);
/* A log that ends before the remote records refuses appends until this was called. After an accepted loss, it
 * continues behind them. Inherited ones are newer than the backup or recovery point: the caller must then truncate
 * them to the returned offset. Otherwise the result is INT64_MAX. */
int64_t stream_align_with_remote(struct stream *s);

#endif
