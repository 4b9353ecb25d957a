/* Schema of DescribeTopicPartitions (API key 75), a paginated topic listing (KIP-966). See message.h for the
 * format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request_cursor[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_FIELD("ResponsePartitionLimit", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Cursor", ONE, STRUCT, 0, KAFKA_ALL, 0, request_cursor),
    KAFKA_END,
};

static const struct kafka_field response_topics_partitions[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("LeaderId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("LeaderEpoch", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("ReplicaNodes", I32, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("IsrNodes", I32, 0, KAFKA_ALL, NULL),
    KAFKA_NULLABLE("EligibleLeaderReplicas", ARRAY, I32, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("LastKnownElr", ARRAY, I32, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("OfflineReplicas", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Name", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_FIELD("IsInternal", BOOL, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_topics_partitions),
    KAFKA_FIELD("TopicAuthorizedOperations", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_next_cursor[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_NULLABLE("NextCursor", ONE, STRUCT, 0, KAFKA_ALL, 0, response_next_cursor),
    KAFKA_END,
};

const struct kafka_message kafka_describe_topic_partitions_request = {"DescribeTopicPartitionsRequest", 0,
                                                                      request};
const struct kafka_message kafka_describe_topic_partitions_response = {"DescribeTopicPartitionsResponse", 0,
                                                                       response};
