/* A follower keeps the producer and transaction state of its topic partitions, so that it can lead them
 * without reading their logs.
 *
 *   1. The stream is opened in the background, from its snapshot and the batches after that.
 *   2. Replicated batches are applied from memory as they are appended. If that is not possible (the stream
 *      is locked, or the log was truncated), a background job reads them from the log.
 *   3. stream_tend_producers writes snapshots, as on a leader.
 *   4. The stream stays open when this node becomes the leader. */
#ifndef GM_STREAM_FOLLOWER_STATE_H
#define GM_STREAM_FOLLOWER_STATE_H

#include "stream/stream.h"

/* Requests step 1, unless it is pending. Any thread. */
void stream_follow(struct stream_table *t, const struct stream_place *place);
/* Step 2, on the thread that has just appended the batches. They may be omitted. Never waits. */
void stream_follow_batches(struct stream *s, struct slice batches);
/* Step 4, after the last replicated append and before the partition admits appends. Streams whose state is
 * not current are closed, as by stream_table_close_partition. Background threads. */
void stream_table_promote(struct stream_table *t, uint32_t partition);
/* Instead, if this node already leads. It includes new logs that replication does not know yet. */
void stream_table_raise_epoch(struct stream_table *t, uint32_t partition, int32_t epoch);

#endif
