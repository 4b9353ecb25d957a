/* Paging of memory logs: when their chunks together exceed a threshold, a background thread moves the
 * oldest ones to page files. Readers then get spans with a file descriptor, as from a log on disk.
 * Nothing is synced, and page files do not outlive the process.
 *
 * Any thread. */
#ifndef GM_LOG_PAGER_H
#define GM_LOG_PAGER_H

#include "log/log.h"

/* Memory logs hold twice the threshold, as the disk is slow or full, and this one has a backlog: its
 * writers should wait. */
bool log_paging_lags(const struct log *l);
/* For a writer that cannot wait: pages on the calling thread while paging lags and the disk has room. */
void log_paging_catch_up(const struct log *l);
/* Where a span begins in the file of its descriptor: the `pos` of a paged one counts from its chunk. */
uint64_t log_span_file_pos(const struct log_span *span);

#endif
