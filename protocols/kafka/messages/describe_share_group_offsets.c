/* Schema of DescribeShareGroupOffsets (API key 90), KIP-932. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request_groups[] = {
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Topics", ARRAY, STRUCT, 0, KAFKA_ALL, 0, request_topics),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Groups", STRUCT, 0, KAFKA_ALL, request_groups),
    KAFKA_END,
};

static const struct kafka_field response_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("StartOffset", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("LeaderEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("Lag", I64, 1, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_partitions),
    KAFKA_END,
};

static const struct kafka_field response_groups[] = {
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Groups", STRUCT, 0, KAFKA_ALL, response_groups),
    KAFKA_END,
};

const struct kafka_message kafka_describe_share_group_offsets_request = {"DescribeShareGroupOffsetsRequest",
                                                                         0, request};
const struct kafka_message kafka_describe_share_group_offsets_response = {"DescribeShareGroupOffsetsResponse",
                                                                          0, response};
