/* P16, cold reads: loads a span into the page cache, so that a worker can send it without waiting. */
#ifndef GM_LOG_SPAN_LOAD_H
#define GM_LOG_SPAN_LOAD_H

#include "log/log.h"

/* Waits for the disk, so no worker may call it. The read that follows reports any error. */
void log_span_load(const struct log_span *span);

#endif
