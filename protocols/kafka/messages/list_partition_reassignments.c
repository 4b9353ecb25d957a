/* Schema of ListPartitionReassignments (API key 46), KIP-455. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("PartitionIndexes", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_FIELD("TimeoutMs", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Topics", ARRAY, STRUCT, 0, KAFKA_ALL, 0, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_topics_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Replicas", I32, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("AddingReplicas", I32, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("RemovingReplicas", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_topics_partitions),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_END,
};

const struct kafka_message kafka_list_partition_reassignments_request = {"ListPartitionReassignmentsRequest",
                                                                         0, request};
const struct kafka_message kafka_list_partition_reassignments_response = {
    "ListPartitionReassignmentsResponse", 0, response};
