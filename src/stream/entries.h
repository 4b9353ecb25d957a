/* A topic partition as the entries of a Redis stream (docs/bridges/streams.md has the mapping).
 *
 * An entry's id is the maximum timestamp in its batch's header, and its offset. Producers set times freely,
 * so an append to such a topic raises that field to the greatest one in the log. The records' own
 * timestamps, which Kafka's consumers get, stay. Ids thus ascend, and every copy of the log has the same.
 *
 * Any thread. */
#ifndef GM_STREAM_ENTRIES_H
#define GM_STREAM_ENTRIES_H

#include "kv/stream_lent.h"
#include "stream/read.h"

/* ---- entries_write.c ---- */
/* `judge` is asked about each stream that is opened, on a background thread: 1 for a Redis stream, 0 for
 * another, or an error that keeps it from being opened. Before the table is used. */
void stream_table_set_judge(struct stream_table *t, int (*judge)(void *arg, const struct stream_place *place),
                            void *arg);
bool stream_has_transactions(const struct stream *s);
/* Adds the n pairs of an entry to a batch, as one record of the batch's time. */
void stream_entry_add(struct batch_builder *b, const struct slice *pairs, size_t n);
/* The id of the first entry of a batch that stream_append has taken. */
struct kv_stream_id stream_entry_id(const uint8_t *batch);
/* The reverse of stream_entry_add, for any record. */
void stream_entry_pairs(const struct record *r, const struct batch_header *h, struct kv_window *out);

/* The same for most records, and quicker: their bytes are items as they stand. Takes the iterator's next one.
 * False: it is left for record_iter_next, be it unusual or damaged. */
bool stream_entry_verbatim(struct record_iter *it, int64_t *ret_offset, struct kv_window_items *ret);

/* ---- entries_read.c ---- */
struct entries_wish {
    enum { ENTRIES_RANGE, ENTRIES_IDS, ENTRIES_EDGES, ENTRIES_SEEK } kind;
    struct kv_stream_id from, to;   /* RANGE; SEEK has `from` */
    uint64_t count;                 /* RANGE: so many at most ... */
    bool back;                      /* ... from its end */
    bool some;                      /* ... and fewer will do when they are large */
    const struct kv_stream_id *ids; /* IDS: ascending, each once */
    size_t n;
};

/* What was read last for one client, and may be more than it asked for. Zeros, and a hint, at first. */
struct entries {
    struct log_place hint;
    enum { ENTRIES_NONE, ENTRIES_AHEAD, ENTRIES_BEHIND, ENTRIES_SOME } has;
    struct kv_window window;
    struct kv_stream_id from, to; /* AHEAD, BEHIND: it has all between these that lie below `end` */
    int64_t end;
    bool full; /* it ended for its size */
    bool has_edges, has_sought;
    struct kv_stream_id first, last; /* EDGES; 0-0 without entries */
    int64_t sought;                  /* SEEK: ids from this offset on are not below `from` */
};
/* Whether a wish is met, for a reader of the offsets [start, end). */
bool entries_have(const struct entries *e, const struct entries_wish *w, int64_t start, int64_t end);
/* Meets it. ERR_AGAIN: that takes the disk or long, and `may_wait` is false. ERR_LIMIT: the entries are more
 * than ENTRIES_BYTES_MAX. ERR_NOMEM, and the log's. */
int entries_read(struct entries *e, struct stream *s, const struct entries_wish *w, int64_t end,
                 bool may_wait);
enum { ENTRIES_BYTES_MAX = 64 << 20 };

/* stream_delete_records for a worker: it does not write the producers' snapshot first. */
int entries_trim(struct stream *s, int64_t offset, int64_t *ret_start);

#endif
