/* Reading a topic partition as Kafka's consumers do with read_committed: records of any codec, and of
 * transactions only those that are committed. Offsets may have gaps. Any thread. */
#ifndef GM_STREAM_READ_H
#define GM_STREAM_READ_H

#include "stream/stream.h"

struct stream_reader {
    struct stream *stream; /* borrowed */
    bool may_wait;         /* else ERR_AGAIN for what takes the disk or long */
    struct log_place hint; /* the batch that was looked at last; LOG_NOWHERE at first */
};

/* False for markers and aborted records. */
bool stream_is_for_consumers(struct stream *s, const struct batch_header *h);
/* `records` are not compressed. 0 goes on; anything else ends the reading, and is returned. */
typedef int stream_batch_fn(const struct batch_header *h, struct slice records, void *arg);
/* Tells of the consumers' batches in about `bytes` of the log, at least one batch, from the one that holds
 * *offset up to `end`. *offset moves behind each batch that is done. ERR_OFFSET_RANGE: retention has
 * overtaken it. */
int stream_read_batches(struct stream_reader *r, int64_t *offset, int64_t end, size_t bytes,
                        stream_batch_fn *fn, void *arg);
/* Of the batch that holds the offset. ERR_NOT_FOUND: it lies in a hole. ERR_OFFSET_RANGE. */
int stream_read_header(struct stream_reader *r, int64_t offset, int64_t end, struct batch_header *ret);

#endif
