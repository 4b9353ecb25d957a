/* Schema of ShareGroupHeartbeat (API key 76), KIP-932. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("RackId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("SubscribedTopicNames", ARRAY, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_topic_partitions[] = {
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_assignment[] = {
    KAFKA_ARRAY("TopicPartitions", STRUCT, 0, KAFKA_ALL, response_topic_partitions),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("MemberId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("HeartbeatIntervalMs", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Assignment", ONE, STRUCT, 0, KAFKA_ALL, 0, response_assignment),
    KAFKA_END,
};

const struct kafka_message kafka_share_group_heartbeat_request = {"ShareGroupHeartbeatRequest", 0, request};
const struct kafka_message kafka_share_group_heartbeat_response = {"ShareGroupHeartbeatResponse", 0,
                                                                   response};
