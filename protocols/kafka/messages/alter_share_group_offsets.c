/* Schema of AlterShareGroupOffsets (API key 91), which resets an empty share group's offsets (KIP-932). See
 * message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("StartOffset", I64, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, request_partitions),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_responses[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_partitions),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("Responses", STRUCT, 0, KAFKA_ALL, response_responses),
    KAFKA_END,
};

const struct kafka_message kafka_alter_share_group_offsets_request = {"AlterShareGroupOffsetsRequest", 0,
                                                                      request};
const struct kafka_message kafka_alter_share_group_offsets_response = {"AlterShareGroupOffsetsResponse", 0,
                                                                       response};
