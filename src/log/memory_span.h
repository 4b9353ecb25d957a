/* Spans of batches that are in no log. log_span_release frees the memory with its last span. Any thread. */
#ifndef GM_LOG_MEMORY_SPAN_H
#define GM_LOG_MEMORY_SPAN_H

#include "log/log.h"

/* Takes the buffer's memory. The caller sets the offsets. */
struct log_span log_span_take(struct buf *bytes);
struct log_span log_span_ref(const struct log_span *span);

#endif
