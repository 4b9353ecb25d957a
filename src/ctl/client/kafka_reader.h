/* Reads a topic partition's records in order, like a read_committed consumer (KIP-98): control markers and
 * aborted records are skipped. Single-threaded. */
#ifndef GM_CTL_CLIENT_KAFKA_READER_H
#define GM_CTL_CLIENT_KAFKA_READER_H

#include "ctl/client/kafka_cluster.h"
#include "log/batch.h"

enum { CURSOR_FETCH_BYTES = 8 << 20 };

struct cursor {             /* zero-initialise and set the first three fields */
    struct side_part *part; /* borrowed */
    int64_t next, end;      /* the offsets left to read: [next, end) */
    bool out_of_range;      /* the last fetch got OFFSET_OUT_OF_RANGE */
    bool open;              /* `records` is iterating over a batch */
    struct buf fetched, plain, aborted;
    size_t at; /* of the next batch in `fetched` */
    struct batch_header header;
    struct record_iter records;
    struct record record;
    bool peeked; /* `record` was peeked but not consumed */
};

/* Moves to `offset` and frees the fetched data. */
void cursor_seek(struct cursor *c, int64_t offset);
/* In place of a fetch, after cursor_seek: first add the aborted transactions that reach into the batches. */
void cursor_add_aborted(struct cursor *c, int64_t producer, int64_t first);
void cursor_set_batches(struct cursor *c, struct slice batches);
/* Returns the next fetched record, valid until cursor_consume. Returns NULL if there is none or after a fatal
 * error. */
const struct record *cursor_peek(struct side *s, struct cursor *c);
void cursor_consume(struct cursor *c);
bool cursor_stalled(struct side *s, const struct cursor *c); /* transient error; returns false */

/* Fetches about `bytes` from each broker for the unfinished cursors, which must be grouped by topic. A cursor
 * whose offset was deleted by retention resumes at the log start. Returns false on any error. */
bool cursors_fetch(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes);
/* Calls `fn` for each record up to the cursors' ends; `which` is the cursor's index. Retries transient
 * errors. */
bool cursors_read(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes,
                  void (*fn)(void *arg, size_t which, const struct record *r), void *arg);

#endif
