/* Asks a log's engine to keep records for a reader that commits do not wait for. A hold ends at its deadline,
 * and is suspended while the disk is nearly full.
 *
 * Clients see a topic's start offset, so a hold cannot delay it. The log keeps the segments below its start
 * instead, up to LOG_HELD_BYTES_MAX, and neither erases nor compacts the held records. Any thread. */
#ifndef GM_LOG_RETENTION_HOLD_H
#define GM_LOG_RETENTION_HOLD_H

#include "log/log.h"

#define LOG_HELD_BYTES_MAX (UINT64_C(1) << 30)

void log_hold_from(struct log *l, int64_t offset);
void log_hold_until(struct log *l, uint64_t mono_us);
int64_t log_held_from(const struct log *l); /* INT64_MAX: no hold */

/* As log_read or log_read_nowait, but `offset` may be below the start. ERR_OFFSET_RANGE: its segment is gone.
 * The batches may have been erased, and the log no longer knows their epochs. */
int log_read_trimmed(struct log *l, int64_t offset, int64_t end, size_t max_bytes, bool wait,
                     struct log_span *ret);

#endif
