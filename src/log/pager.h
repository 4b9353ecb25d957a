/* Paging of memory logs: when their chunks together exceed a threshold, a background thread moves the
 * oldest ones to page files. Readers then get spans with a file descriptor, as from a log on disk.
 * Nothing is synced, and page files do not outlive the process.
 *
 * Any thread. */
#ifndef GM_LOG_PAGER_H
#define GM_LOG_PAGER_H

#include "log/log.h"

/* Whether this log's writers should wait: it has a backlog, and memory logs exceed twice the threshold
 * because the disk is slow or full. */
bool log_paging_lags(const struct log *l);
/* For a writer that cannot wait: pages on the calling thread while paging lags and the disk has room. */
void log_paging_catch_up(const struct log *l);
/* Returns a span's position in its file. The `pos` of a paged span is relative to its chunk. */
uint64_t log_span_file_pos(const struct log_span *span);

#endif
