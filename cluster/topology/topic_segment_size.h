/* The effective segment size of a topic. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_TOPIC_SEGMENT_SIZE_H
#define GM_CLUSTER_TOPOLOGY_TOPIC_SEGMENT_SIZE_H

#include "cluster/topology/topology.h"

/* Kafka 3.9 accepts a segment.bytes of 14, which would create a file per batch. */
enum { TOPO_SEGMENT_BYTES_MIN = 1 << 20 };

/* Returns 0 if the node's option applies. */
static inline uint64_t topo_topic_segment_bytes(const struct topo_topic *t)
{
    int64_t bytes = topo_topic_number(t, "segment.bytes", 0);

    return bytes > 0 && bytes < TOPO_SEGMENT_BYTES_MIN ? TOPO_SEGMENT_BYTES_MIN : (uint64_t)bytes;
}

#endif
