/* What the log of a tiered topic keeps about the batches below its start: the latest ones of each idempotent
 * producer, and a summary. It is stored and sent together with the senders of trimmed_outbox_dedup.h, so it
 * reaches every copy of the log before the start does. Any thread.
 *
 * An update replaces the batches that end above `from`, so its size does not depend on the earlier ones:
 *
 *   uvarint from, end, uneven end, unexamined end; varint oldest time; uvarint n
 *   n x (uvarint end offset less the previous one, producer id, epoch, first and last sequence; varint time) */
#ifndef GM_LOG_TRIMMED_PRODUCERS_H
#define GM_LOG_TRIMMED_PRODUCERS_H

#include "log/log.h"

struct trimmed_batch {
    int64_t end, producer_id, timestamp;
    int32_t first_sequence, last_sequence;
    int16_t epoch;
};

/* The last three are described in struct stream. */
struct trimmed_summary {
    int64_t end; /* the log start for which it was made; 0: none */
    int64_t uneven_end, unexamined_end, oldest_ms;
};

struct trimmed_producers {
    int64_t from;
    struct trimmed_summary summary;
    struct trimmed_batch *batches; /* owned; by ascending end, in (from, summary.end] */
    size_t count, cap;
};

void trimmed_producers_add(struct trimmed_producers *t, const struct trimmed_batch *b);
void trimmed_producers_fini(struct trimmed_producers *t);
void trimmed_producers_encode(const struct trimmed_producers *t, struct buf *out);
/* False: it is malformed. Call trimmed_producers_fini in either case. */
bool trimmed_producers_decode(struct reader *r, struct trimmed_producers *ret);

/* Applies an update, and writes it to the manifest. Call before the log start advances. */
void log_producers_save(struct log *l, const struct trimmed_producers *update);
/* Copies the part for the offsets [from, start). It is empty if the log has no such state. */
void log_producers_get(struct log *l, int64_t from, int64_t start, struct trimmed_producers *ret);
/* Encodes that part behind the output of log_senders_put, for log_senders_import. */
void log_producers_put(struct log *l, int64_t from, int64_t start, struct buf *out);
int64_t log_producers_end(struct log *l);
/* Changes when an update replaces all batches. Other copies then need all of them again. */
uint32_t log_producers_generation(struct log *l);
/* Forgets the batches that `keep` rejects. The manifest has them until it is rewritten. */
void log_producers_filter(struct log *l, bool (*keep)(const struct trimmed_batch *b, void *arg), void *arg);

#endif
