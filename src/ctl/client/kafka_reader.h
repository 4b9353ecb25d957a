/* The committed records of a topic partition, in order, as a consumer with read_committed gets them (KIP-98):
 * without markers and without what was aborted. One thread. */
#ifndef GM_CTL_CLIENT_KAFKA_READER_H
#define GM_CTL_CLIENT_KAFKA_READER_H

#include "ctl/client/kafka_cluster.h"
#include "log/batch.h"

enum { CURSOR_FETCH_BYTES = 8 << 20 };

struct cursor {             /* zero-initialised, with the first three */
    struct side_part *part; /* borrowed */
    int64_t next, end;      /* what lies in front of `next` is read; nothing is read from `end` on */
    bool outside;           /* the last fetch found `next` outside of the log */
    bool open;              /* `records` goes through a batch */
    struct buf fetched, plain, aborted;
    size_t at; /* of the next batch in `fetched` */
    struct batch_header header;
    struct record_iter records;
    struct record record;
    bool held; /* `record` was looked at, and not passed */
};

/* Forgets what was fetched, and frees it. */
void cursor_seek(struct cursor *c, int64_t offset);
/* The next record of what was fetched, valid until cursor_pass. NULL: there is none, or the side has failed. */
const struct record *cursor_look(struct side *s, struct cursor *c);
void cursor_pass(struct cursor *c);
bool cursor_note_stuck(struct side *s, const struct cursor *c); /* as a trouble; returns false */

/* One fetch of some `bytes` a broker, for those that are not at their end; cursors of a topic stand together.
 * A cursor that retention has overtaken goes on at the log's start. False: a trouble or a failure. */
bool cursors_fetch(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes);
/* Calls `fn` with each record up to the cursors' ends, and with the place of its cursor. Insists. */
bool cursors_read(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes,
                  void (*fn)(void *arg, size_t which, const struct record *r), void *arg);

#endif
