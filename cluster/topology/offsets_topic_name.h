/* The name of the topic that mirrors Kafka group offsets (protocols/kafka/coordinator/offsets_topic.h). */
#ifndef GM_CLUSTER_TOPOLOGY_OFFSETS_TOPIC_NAME_H
#define GM_CLUSTER_TOPOLOGY_OFFSETS_TOPIC_NAME_H

#include "base/slice.h"

#define OFFSETS_TOPIC SLICE_LIT("__consumer_offsets")

#endif
