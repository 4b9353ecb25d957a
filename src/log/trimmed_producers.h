/* What a topic's log remembers of batches that its start has passed: the last one of each outbox. An outbox
 * repeats what it has not seen arrive, and a leader knows a repeat by the batches in its log. So this goes
 * wherever the start goes, and in front of it: into the ledger, to followers, into backups. Level 6, as
 * outboxes are. Any thread.
 *
 * As bytes, until their end: uvarint id, position, end; varint time. */
#ifndef GM_LOG_TRIMMED_PRODUCERS_H
#define GM_LOG_TRIMMED_PRODUCERS_H

#include "log/log.h"

/* Producer ids. Letters have those from the first on, and are told from their repeats by the last offset and
 * the greatest time in a batch's header. Outboxes have those from the second on. */
#define LOG_FIRST_OF_LETTERS ((int64_t)1 << 62)
#define LOG_FIRST_OF_OUTBOXES (LOG_FIRST_OF_LETTERS | INT64_C(0xffffff0000))

struct log_sender {
    uint16_t id;
    int64_t position, time_ms; /* of the batch's last record, as the sender counts */
    int64_t end;               /* the offset behind the batch */
};

/* In place of what was known of this id. In memory only. */
void log_senders_note(struct log *l, const struct log_sender *sender);
/* Before the start moves there: the ledger gets those that end at `start` or below. */
void log_senders_save(struct log *l, int64_t start);
/* Those that end at `start` or below. */
void log_senders_put(struct log *l, int64_t start, struct buf *out);
/* Notes and saves what another copy of the log has put, up to the first that is malformed. */
void log_senders_take(struct log *l, struct slice senders);
bool log_sender_next(struct reader *r, struct log_sender *ret); /* false: the end, or `bad` */

#endif
