/* Shared bodies: a large message body that goes to many queues is stored once per node, in a file of its own,
 * and the queues' records refer to it (body_ref.h).
 *
 *   bodies/<id>-<size>-<CRC32C>     in hex; immutable
 *
 * A record in a log of this node implies its body on this node:
 *
 *   1. An append fails with ERR_NO_BODY unless all its bodies are ready. Whoever receives records or
 *      references from another node first fetches the bodies (cluster/rpc/body_fetch.h).
 *   2. The sync round that covers the first record also covers the body's file.
 *   3. A segment holds the bodies of its records until it is dropped, truncated or rewritten (body_holds.c).
 *   4. A body without holds is deleted after a sync round has made the removal of its records durable.
 *   5. Holds are not stored. After a start, the files that exist are kept until all queue logs have been read.
 *
 * Any thread may call these functions. Those that write or wait belong on background threads. */
#ifndef GM_LOG_SHARED_BODY_H
#define GM_LOG_SHARED_BODY_H

#include "log/body_ref.h"
#include "log/log.h"

#define SHARED_BODY_PATH_SIZE 64

struct shared_body;

/* ---- holds ---- */

/* Holds a body, whether or not this node has it. NULL: another body has its id. */
struct shared_body *shared_body_get(struct log_store *s, struct body_ref ref);
void shared_body_hold(struct shared_body *b);
void shared_body_release(struct shared_body *b); /* accepts NULL */
struct body_ref shared_body_ref(const struct shared_body *b);
/* Whether records that refer to it can be appended. */
bool shared_body_is_ready(const struct shared_body *b);
bool shared_body_has_file(const struct shared_body *b); /* it is ready, or from before the start */
/* Its file is from before the start, and no record is known to refer to it. A power failure leaves such files
 * torn, which loses nothing. */
bool shared_body_is_unclaimed(const struct shared_body *b);

/* Held bodies. A zero-initialized set is empty. */
struct body_set {
    struct shared_body **items; /* owned */
    uint32_t count, cap;
};
/* Returns the body, or NULL as shared_body_get. */
struct shared_body *body_set_add(struct body_set *set, struct log_store *s, struct body_ref ref);
bool body_set_is_ready(const struct body_set *set);
void body_set_fini(struct body_set *set); /* leaves it empty */

/* ---- writing ---- */

/* Stores a new body and holds it. ERR_NOSPACE or ERR_NOMEM also if a budget of the queues is exhausted. */
int shared_body_create(struct log_store *s, struct slice bytes, struct shared_body **ret);
/* Makes a held body ready with all of its bytes. ERR_CORRUPT: they are not that body. */
int shared_body_put(struct shared_body *b, struct slice bytes);
/* Makes a body ready if an earlier process has left a valid file. Returns whether it is ready. */
bool shared_body_adopt(struct shared_body *b);
/* Whether this caller should fetch the body: false if another has recently begun to, or has made progress.
 * This only avoids duplicate transfers; concurrent writers are safe. */
bool shared_body_claim(struct shared_body *b);

/* Receives a held body in chunks. Initialize `body`, and `fd` to -1. */
struct body_writer {
    struct shared_body *body;
    int fd;
    uint32_t pos, crc;
    uint64_t serial; /* names the temporary file */
};
/* The last chunk makes the body ready. ERR_CORRUPT: the chunks are not that body. */
int body_writer_add(struct body_writer *w, struct slice chunk);
void body_writer_fini(struct body_writer *w);

/* ---- reading ---- */

/* Loads and verifies a held body; all readers share one copy in memory. Without `may_wait`, ERR_AGAIN means
 * that it is not in the page cache or too large to read on a worker. ERR_CORRUPT: it is missing or corrupt. */
int shared_body_load(struct shared_body *b, bool may_wait, struct slice *ret);
void shared_body_unload(struct shared_body *b);
/* Appends a range to `out`. A range at position 0 verifies the whole file. Errors as above. */
int shared_body_read(struct shared_body *b, uint32_t pos, uint32_t len, struct buf *out);
/* Returns ERR_CORRUPT and marks the logs that refer to the body as suspect if its file is missing or corrupt. */
int shared_body_verify(struct shared_body *b);
/* For a body that a record of an earlier process refers to: logs the name of its file once if that is missing. */
void shared_body_note_referenced(struct shared_body *b);
/* A span that stands for the body where a reader returns ERR_AGAIN. It takes over the caller's hold. */
struct log_span shared_body_span(struct shared_body *b);

/* ---- all bodies ---- */

/* Reads the queue logs once after a start, so that unused bodies of earlier processes can be deleted. Call it
 * periodically, after orphaned logs have been deleted. It does nothing once it has succeeded. */
int shared_bodies_count_refs(struct log_store *s, bool (*is_stopping)(void *arg), void *arg);
/* No body is deleted between these two calls, which may nest. */
void shared_bodies_freeze(struct log_store *s);
void shared_bodies_thaw(struct log_store *s);
/* Holds the bodies that logs on disk may refer to. */
void shared_bodies_list(struct log_store *s, struct body_set *ret);
const char *shared_body_path(struct body_ref ref,
                             char out[SHARED_BODY_PATH_SIZE]); /* in the data directory */

bool log_has_body_refs(const struct log *l); /* as far as it is known (step 5) */
/* Appends the batch of a complete arrival to `out` if it has references. Such a batch is rarely large,
 * because a queue does not put a large message beside a reference. */
int log_arrival_body_refs(const struct log_arrival *a, struct buf *out);

#endif
