/* Deduplication state for batches trimmed from a topic's log: the last batch of each outbox. An outbox
 * resends unconfirmed records, and a leader detects duplicates from the batches in its log. This state is
 * therefore written before the log start offset wherever that is stored: the manifest, followers and backups.
 * Any thread.
 *
 * Encoding, repeated to the end: uvarint id, position, end; varint time. The id LOG_PRODUCERS_FOLLOW
 * ends the list, and is followed by an update of trimmed_producers.h. */
#ifndef GM_LOG_TRIMMED_OUTBOX_DEDUP_H
#define GM_LOG_TRIMMED_OUTBOX_DEDUP_H

#include "log/log.h"

/* Reserved producer ids. Dead-lettered messages use ids from the first constant up, and are deduplicated by
 * the last offset and maximum timestamp in the batch header. Outboxes use ids from the second up. */
#define LOG_RELAY_ID_MIN ((int64_t)1 << 62)
#define LOG_OUTBOX_ID_MIN (LOG_RELAY_ID_MIN | INT64_C(0xffffff0000))

#define LOG_PRODUCERS_FOLLOW (UINT16_MAX + 1)

struct log_sender {
    uint16_t id;
    int64_t position, time_ms; /* of the batch's last record, in the sender's numbering */
    int64_t end;               /* the offset after the batch */
};

/* Replaces this sender's state, in memory only. */
void log_senders_set(struct log *l, const struct log_sender *sender);
/* Call before the log start advances: writes the senders with end <= start to the manifest. */
void log_senders_save(struct log *l, int64_t start);
/* Encodes the senders with end <= start. */
void log_senders_put(struct log *l, int64_t start, struct buf *out);
/* Applies and saves the senders and producers that another replica encoded. Stops at the first malformed one. */
void log_senders_import(struct log *l, struct slice senders);
bool log_sender_next(struct reader *r, struct log_sender *ret); /* false: the end, or `bad` */

#endif
