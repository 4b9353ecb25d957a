/* Maps the records of a topic partition to Redis stream entries (see docs/bridges/streams.md).
 *
 * An entry's id consists of its batch header's max timestamp and its offset. Producers choose timestamps
 * freely, so an append to such a topic raises that field to the log's maximum. The records' own timestamps,
 * which Kafka consumers see, are unchanged. Ids therefore ascend and are equal on all replicas.
 *
 * Any thread. */
#ifndef GM_STREAM_REDIS_ENTRIES_H
#define GM_STREAM_REDIS_ENTRIES_H

#include "kv/stream_topic_backed.h"
#include "stream/read_committed.h"

/* ---- redis_entries_codec.c ---- */
/* Sets a callback that runs on a background thread whenever a stream opens. It returns 1 for a Redis stream,
 * 0 for any other, or an error that fails the open. Call before the table is used. */
void stream_table_set_classifier(struct stream_table *t,
                                 int (*judge)(void *arg, const struct stream_place *place), void *arg);
bool stream_has_transactions(const struct stream *s);
/* Adds an entry of n field-value pairs to a batch, as one record with the batch's timestamp. */
void stream_entry_add(struct batch_builder *b, const struct slice *pairs, size_t n);
/* Returns the first entry id of a batch that stream_append has accepted. */
struct kv_stream_id stream_entry_id(const uint8_t *batch);
/* If all entries were trimmed, sets *ret to the latest id that the stream has generated. */
bool stream_last_trimmed_id(const struct stream *s, struct kv_stream_id *ret);
/* The reverse of stream_entry_add, for any record. */
void stream_entry_pairs(const struct record *r, const struct batch_header *h, struct kv_window *out);

/* Fast path for most records, whose bytes are already valid items. Consumes the iterator's next record, or
 * returns false and leaves an unusual or corrupt one to record_iter_next. */
bool stream_entry_verbatim(struct record_iter *it, int64_t *ret_offset, struct kv_window_items *ret);

/* ---- redis_entries_read.c ---- */
/* Whether each offset from this one on is an entry. Transactions and imported gaps make the offsets uneven.
 * If remote records were uploaded without that information, the query ENTRIES_EXAMINE finds it out. */
enum entry_offsets { OFFSETS_EVEN, OFFSETS_UNEVEN, OFFSETS_UNEXAMINED };
enum entry_offsets stream_entry_offsets(const struct stream *s, int64_t from);

struct entries_query {
    enum { ENTRIES_RANGE, ENTRIES_IDS, ENTRIES_EDGES, ENTRIES_SEEK, ENTRIES_EXAMINE } kind;
    struct kv_stream_id from, to; /* RANGE; SEEK has `from`; EXAMINE has an offset in from.seq */
    uint64_t count;               /* RANGE: maximum number of entries */
    bool back;                    /* RANGE: read from the end */
    bool partial_ok; /* RANGE: may return fewer if they are large. EDGES, SEEK: too low if remote */
    const struct kv_stream_id *ids; /* IDS: ascending, each once */
    size_t n;
};

/* Caches one client's last read, which may exceed its request. Zero-initialize it and set `hint`. */
struct entries {
    struct log_place hint;
    enum { ENTRIES_NONE, ENTRIES_FORWARD, ENTRIES_REVERSE, ENTRIES_BY_ID } has;
    struct kv_window window;
    struct kv_stream_id from, to; /* FORWARD, REVERSE: all ids in this range below `end` */
    int64_t end;
    bool full; /* the read stopped at the size limit */
    bool has_edges, has_sought;
    struct kv_stream_id first, last; /* EDGES; 0-0 without entries */
    int64_t sought;                  /* SEEK: first offset whose id is >= `from` */
};
/* Whether the cache satisfies a query over the offsets [start, end). */
bool entries_have(const struct entries *e, const struct entries_query *w, int64_t start, int64_t end);
/* Reads the entries that a query needs. ERR_AGAIN: `may_wait` is false and the read needs the disk or much
 * time. ERR_LIMIT: the entries exceed ENTRIES_BYTES_MAX. Also ERR_NOMEM and log errors. */
int entries_read(struct entries *e, struct stream *s, const struct entries_query *w, int64_t end,
                 bool may_wait);
enum { ENTRIES_BYTES_MAX = 64 << 20 };

/* stream_delete_records for a worker: it does not write the producers' snapshot first. */
int entries_trim(struct stream *s, int64_t offset, int64_t *ret_start);

#endif
