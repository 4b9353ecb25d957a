/* Bounds how far Redis writes run ahead of a partition's in-sync replicas. Kafka's groups and transactions
 * commit through the same log, so they wait for everything that was written before them.
 *
 * The log is divided into windows. A writer should wait while the window before the last complete one is
 * not committed. A replica that makes no progress at all must not block writes at ack level leader: that
 * suspends flow control on the node until the partition commits again.
 *
 * Any thread. */
#ifndef GM_PARTITION_FLOW_CONTROL_H
#define GM_PARTITION_FLOW_CONTROL_H

#include "partition/partition.h"

/* The offset that a writer should wait for; 0: it need not wait. */
int64_t partition_flow_target(const struct partition *p);
/* The high watermark of the main log. */
int64_t partition_flow_committed(const struct partition *p);
/* Call when a writer timed out waiting for the high watermark to advance. */
void partition_flow_stalled(struct partition *p);

#endif
