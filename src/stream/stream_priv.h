/* The inside of a stream, for the files of this folder. */
#ifndef GM_STREAM_PRIV_H
#define GM_STREAM_PRIV_H

#include <stdatomic.h>

#include "base/map.h"
#include "base/mutex.h"
#include "stream/producers.h"
#include "stream/stream.h"
#include "stream/txn_index.h"

#define STREAM_MAGIC 0x5354524du

/* An encoded snapshot of the producers. */
struct producer_snapshot {
    struct buf bytes;
    int64_t end;
    uint64_t cuts; /* truncations of the log before it */
    uint64_t covered_bytes; /* of bytes_since_snapshot */
};

struct stream {
    uint32_t magic;
    _Atomic uint32_t refs; /* the table holds one until the stream is deleted */
    struct stream_table *table;
    struct stream *next; /* in its bucket, or in the stripe's list of dying ones; under the stripe's mutex */
    uint64_t topic_id;
    uint32_t index, partition;
    char *topic;
    struct log *log; /* owned */
    bool has_ids;    /* it is a Redis stream too: redis_entries.h */
    _Atomic bool deleted, closed;
    struct log_watch hw_watch;
    struct mutex mu;
    struct producers producers GUARDED_BY(mu);
    int64_t producers_end GUARDED_BY(mu); /* they are known up to here; a follower's log grows without them */
    uint32_t recalled_generation GUARDED_BY(mu); /* log_producers_generation */
    struct buf arrivals GUARDED_BY(mu);   /* outbox_dedup.c */
    _Atomic int64_t trimmed_id_ms;        /* no trimmed entry had a later id: outbox_dedup.c */
    struct mutex txn_mu; /* behind mu, and never held while the disk is used: readers take it */
    struct txn_index txns GUARDED_BY(txn_mu);
    _Atomic bool transactional; /* it has met a transaction */
    _Atomic uint64_t news_seen; /* log_txn_news, as of which `txns` is right ... */
    _Atomic int64_t known_hw;   /* ... and below which it is, whatever came since */
    _Atomic bool catching_up;
    _Atomic bool followed, promoted; /* follower_state.c */
    bool load_failed GUARDED_BY(mu); /* the producers do not match `txns` */
    _Atomic int64_t oldest_ms; /* of the first batch, when retention last read it */
    _Atomic int64_t uneven_end;     /* from here on, each offset is a record that is not part of a transaction */
    _Atomic int64_t unexamined_end; /* uneven_end does not cover the remote records below this offset */
    _Atomic int64_t sink_progress;
    _Atomic int64_t trimmed;   /* remote.c: a start offset that the remote tier may not have stored yet */
    bool aligned GUARDED_BY(mu), restarting GUARDED_BY(mu); /* stream_align_with_remote */
    struct mutex wait_mu; /* behind mu and the log's own locks */
    struct list waiters GUARDED_BY(wait_mu);
    uint64_t bytes_since_snapshot GUARDED_BY(mu); /* appended since the producers' snapshot was written */
    int64_t saved_end GUARDED_BY(mu);             /* of the last one that this stream wrote; 0 */
    struct mutex save_mu;                         /* before mu: held while one is written */
    struct producer_snapshot unsaved;             /* under save_mu: waits until its end is committed */
};

/* follower_state.c: the streams that are to be opened. */
struct follower_opener {
    struct stream_table *table; /* borrowed */
    struct workers *workers;    /* borrowed */
    struct bg_job job;
    struct mutex mu; /* guards the rest */
    struct list requests;
    struct map states;
    bool running;
};
struct follower_opener *stream_table_opener(struct stream_table *t);
/* As stream_open, but other streams can be opened and roles can change while it reads the log. */
int stream_open_followed(struct stream_table *t, const struct stream_place *place);
void stream_table_close_unpromoted(struct stream_table *t, uint32_t partition);
bool stream_table_is_stopping(const struct stream_table *t);

bool stream_table_admits(const struct stream_table *t, uint32_t partition); /* appends; under the mutex of one of its streams */
const char *stream_table_data_dir(const struct stream_table *t);
uint32_t stream_table_level(const struct stream_table *t);
/* Raises the maximum timestamp of a batch that is about to be appended, in both places, so that ids ascend. */
void stream_keep_time(struct stream *s, uint8_t *data, struct batch_header *h, int64_t now_ms);
/* Reads the snapshot and the batch headers behind it. */
int stream_load_producers(struct stream *s);
/* Applies what a follower has appended since. */
int stream_read_new_batches(struct stream *s);
/* Whether the state cannot be continued, for example because the log was truncated. */
bool stream_must_reload(const struct stream *s) REQUIRES(s->mu);
/* Applies the batch at producers_end. */
void stream_replay_batch(struct stream *s, struct txn_index *x, const struct batch_header *h, struct slice batch,
                         int64_t hw) REQUIRES(s->mu);
/* log_append_encoded for a transactional batch that is next in its sequence. */
int stream_append_txn_batch(struct stream *s, uint8_t *data, const struct batch_header *h, int64_t voucher,
                            int64_t *ret_base) REQUIRES(s->mu);
/* Writes the snapshot now, if anything was appended since the last. */
int stream_save_producers(struct stream *s);
bool stream_snapshot_is_due(struct stream *s);

/* offsets.c */
size_t stream_segments(struct stream *s, struct log_segment_info **ret); /* the caller frees them */
/* The start of the log under these limits, or -1; *ret_dropped whole segments lie below it. */
int64_t stream_retained_start(struct stream *s, const struct stream_retention *r, int64_t now_ms, unsigned *ret_dropped);
/* The offset from which the age limit deletes nothing. */
int64_t stream_age_limit_end(const struct stream *s, const struct stream_retention *r);
int stream_drop_local(struct stream *s, int64_t start);
/* As stream_delete_records, but it does not wait for the remote tier. */
int stream_trim(struct stream *s, int64_t offset, int64_t *ret_start);

/* remote.c */
struct remote_tier *stream_table_remote_tier(const struct stream_table *t); /* may be NULL */
bool stream_is_aligned(struct stream *s) REQUIRES(s->mu);
/* Trims the objects that have expired as a whole. */
void stream_retain_remote(struct stream *s, const struct stream_retention *r, int64_t now_ms);
int stream_store_start(struct stream *s);

/* remote_producers.c */
bool stream_stores_trimmed_state(const struct stream *s); /* the cluster's feature level allows it */
/* Before the log of a tiered topic advances its start. */
void stream_save_trimmed(struct stream *s, int64_t start) REQUIRES(s->mu);
/* Adds what the log has kept of the batches below its start. False: that does not reach the start. */
bool stream_recall_trimmed(struct stream *s, int64_t start) REQUIRES(s->mu);
/* The same, if the leader has replaced all of that since. */
void stream_recall_replaced(struct stream *s) REQUIRES(s->mu);
/* Has the log forget the batches that the producers no longer have. */
void stream_forget_trimmed(struct stream *s) REQUIRES(s->mu);

static inline bool batch_is_uneven(const struct batch_header *h)
{
    return (h->attributes & BATCH_ATTR_TRANSACTIONAL) || h->record_count - 1 != h->last_offset_delta;
}

/* outbox_dedup.c: producers_note and log_advance_start, and with them what the log is to remember. */
void stream_note_batch(struct stream *s, const struct batch_header *h, int64_t now_ms) REQUIRES(s->mu);
int stream_advance_start(struct stream *s, int64_t start) REQUIRES(s->mu);
/* Between the snapshot and the log behind it: the producers and the log tell each other what they know. */
void stream_recall_outboxes(struct stream *s) REQUIRES(s->mu);

#endif
