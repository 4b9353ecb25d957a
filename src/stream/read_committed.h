/* Reads a topic partition like a read_committed Kafka consumer: decompresses batches and returns only
 * committed transactions. Offsets may have gaps. Any thread. */
#ifndef GM_STREAM_READ_COMMITTED_H
#define GM_STREAM_READ_COMMITTED_H

#include "stream/stream.h"

struct stream_reader {
    struct stream *stream; /* borrowed */
    bool may_wait;         /* false: slow or disk reads return ERR_AGAIN */
    struct log_place hint; /* the last batch read; initially LOG_NOWHERE */
};

/* `records` are decompressed. Return 0 to continue; any other value stops the read, which returns it. */
typedef int stream_batch_fn(const struct batch_header *h, struct slice records, void *arg);
/* Calls fn for the consumer-visible batches in about `bytes` of the log (at least one batch), from the one
 * that contains *offset up to `end`. Advances *offset past each finished batch. ERR_OFFSET_RANGE: retention
 * deleted the offset. ERR_BUSY: the remote tier has not delivered it in time. */
int stream_read_batches(struct stream_reader *r, int64_t *offset, int64_t end, size_t bytes,
                        stream_batch_fn *fn, void *arg);
/* Reads the header of the batch that contains the offset. ERR_NOT_FOUND: it is in a gap. ERR_OFFSET_RANGE.
 * *ret_visible is false for markers and aborted records. */
int stream_read_header(struct stream_reader *r, int64_t offset, int64_t end, struct batch_header *ret,
                       bool *ret_visible);

#endif
