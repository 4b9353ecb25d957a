/* Asks a log's engine to keep records for a reader that commits do not wait for. A hold ends at its deadline,
 * and is suspended while the disk is nearly full. Any thread. */
#ifndef GM_LOG_RETENTION_HOLD_H
#define GM_LOG_RETENTION_HOLD_H

#include "log/log.h"

void log_hold_from(struct log *l, int64_t offset);
void log_hold_until(struct log *l, uint64_t mono_us);
int64_t log_held_from(const struct log *l); /* INT64_MAX: no hold */

#endif
