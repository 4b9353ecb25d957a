/* Iterates over the records of a topic partition that a read_committed consumer sees. Any thread. */
#ifndef GM_STREAM_COMMITTED_RECORD_ITERATOR_H
#define GM_STREAM_COMMITTED_RECORD_ITERATOR_H

#include "stream/stream.h"

/* The record is borrowed for the call. Returning false stops the scan before this record. */
typedef bool stream_scan_fn(const struct record *r, const struct batch_header *batch, void *arg);
/* Visits about 128 KiB of the log, at least one batch, between *offset and the last stable offset,
 * and advances *offset. An error is returned only if there was no progress. ERR_AGAIN: the read
 * needs the disk or takes long, and `may_wait` is false. */
int stream_scan(struct stream *s, int64_t *offset, bool may_wait, stream_scan_fn *fn, void *arg);

/* Iterates over a record's `headers`. Returns false at their end, or if they are malformed (r->bad). */
bool stream_record_next_header(struct reader *r, struct slice *ret_name, struct slice *ret_value);

#endif
