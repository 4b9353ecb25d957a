#ifndef GM_TOPOLOGY_TOPIC_PLACE_H
#define GM_TOPOLOGY_TOPIC_PLACE_H

#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/topic_segment_size.h"
#include "partition/partition.h"
#include "stream/stream.h"

/* The arguments of stream_open for a topic partition. Borrows the topic's name. Any thread. */
static inline struct stream_place stream_place_of(struct partitions *ps, const struct topo_topic *t,
                                                  uint32_t index)
{
    uint32_t partition = topo_topic_home(t, index);

    return (struct stream_place){.topic_id = t->id,
                                 .topic = t->name,
                                 .index = index,
                                 .partition = partition,
                                 .epoch = partition_epoch(partitions_get(ps, partition)),
                                 .segment_bytes = topo_topic_segment_bytes(t)};
}

#endif
