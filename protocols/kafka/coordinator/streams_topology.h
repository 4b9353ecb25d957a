/* The processor topology of a Kafka Streams application (KIP-1071), which is unrelated to the cluster's
 * topology. It determines the partition counts of internal topics and the number of tasks. Pure. */
#ifndef GM_KAFKA_COORDINATOR_STREAMS_TOPOLOGY_H
#define GM_KAFKA_COORDINATOR_STREAMS_TOPOLOGY_H

#include "protocols/kafka/message.h"
#include "stream/group_streams.h"

extern const struct kafka_message kafka_streams_topology_message;

enum streams_role { STREAMS_SOURCE, STREAMS_CHANGELOG, STREAMS_REPARTITION_SINK, STREAMS_REPARTITION_SOURCE };

/* The protocol's status codes. */
enum streams_status {
    STREAMS_READY = -1,
    STREAMS_MISSING_SOURCE_TOPICS = 1,
    STREAMS_INCORRECTLY_PARTITIONED_TOPICS,
    STREAMS_MISSING_INTERNAL_TOPICS,
    STREAMS_SHUTDOWN_APPLICATION,
};

/* One use of a topic by a subtopology. */
struct streams_topic {
    struct slice name;
    enum streams_role role;
    uint32_t fixed_partitions;    /* as requested; 0: derived */
    int16_t factor;               /* 0 or -1: the default */
    struct slice configs;         /* for streams_next_config */
    struct streams_topic *reader; /* the use that reads this topic, possibly this one; NULL */
    /* Set by streams_topology_resolve: */
    uint32_t partitions; /* that it must have */
    uint32_t existing;   /* that it has; 0: it does not exist */
};

struct streams_topic_range {
    struct slice id; /* of the subtopology */
    uint32_t first, end;
};

/* Owns its arrays. Slices borrow from the parsed bytes. */
struct streams_topology {
    int32_t epoch;
    struct streams_topic *topics;
    uint32_t topic_count, topic_cap;
    struct streams_subtopology *subtopologies; /* sorted by id */
    struct streams_topic_range *ranges;        /* in the same order */
    uint32_t count;
    struct buf copartition_groups; /* lslices of be16 indexes into `topics` */
    enum streams_status status;
    struct buf detail; /* of the status */
};

/* Returns NULL, or why the topology is invalid; it is then empty. Call streams_topology_fini in any case. */
const char *streams_topology_parse(struct streams_topology *t, struct slice bytes);
void streams_topology_fini(struct streams_topology *t);
/* Returns the subtopology's index, or -1. */
int streams_topology_find(const struct streams_topology *t, struct slice id);
bool streams_next_config(struct reader *configs, struct slice *ret_name, struct slice *ret_value);

static inline bool streams_topic_is_input(const struct streams_topic *topic)
{
    return topic->role == STREAMS_SOURCE || topic->role == STREAMS_REPARTITION_SOURCE;
}

/* Whether the coordinator creates it. An optimized table uses its input as the changelog. */
static inline bool streams_topic_is_internal(const struct streams_topic *topic)
{
    return topic->role == STREAMS_REPARTITION_SOURCE ||
           (topic->role == STREAMS_CHANGELOG && topic->reader == NULL);
}

/* ---- streams_partition_counts.c ---- */

/* Computes partition counts, task counts and the status. Returns NULL, or why the topology is invalid. */
const char *streams_topology_resolve(struct streams_topology *t, const struct group_topics *topics);

#endif
