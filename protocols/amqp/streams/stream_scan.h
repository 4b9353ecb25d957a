/* Reading a topic partition as a consumer does, for stream queues and for the console. Any thread. */
#ifndef GM_AMQP_STREAMS_STREAM_SCAN_H
#define GM_AMQP_STREAMS_STREAM_SCAN_H

#include "cluster/topology/topology.h"
#include "protocols/amqp/amqp.h"
#include "stream/stream.h"

/* It borrows the topic's name. */
struct stream_place stream_place_of(const struct amqp_front *f, const struct topo_topic *t, uint32_t index);
/* Consumers read up to here. */
int64_t stream_scan_end(struct stream *s);
/* Appends the records from *offset on that pass the filter, some hundred KiB, and moves *offset behind
 * what was looked at. ERR_AGAIN: that takes the disk or long, and `may_wait` is false. */
int stream_scan(struct stream *s, int64_t *offset, struct slice filter, bool may_wait, struct buf *out);

#endif
