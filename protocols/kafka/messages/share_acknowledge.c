/* Schema of ShareAcknowledge (API key 79), KIP-932. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_acknowledgement_batches[] = {
    KAFKA_FIELD("FirstOffset", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("LastOffset", I64, 0, KAFKA_ALL),
    KAFKA_ARRAY("AcknowledgeTypes", I8, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("AcknowledgementBatches", STRUCT, 0, KAFKA_ALL, request_acknowledgement_batches),
    KAFKA_END,
};

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, request_partitions),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_NULLABLE("GroupId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("MemberId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("ShareSessionEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("IsRenewAck", BOOL, 2, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_current_leader[] = {
    KAFKA_FIELD("LeaderId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("LeaderEpoch", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_STRUCT("CurrentLeader", 0, KAFKA_ALL, response_current_leader),
    KAFKA_END,
};

static const struct kafka_field response_responses[] = {
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_partitions),
    KAFKA_END,
};

static const struct kafka_field response_node_endpoints[] = {
    KAFKA_FIELD("NodeId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("Host", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Port", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Rack", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("AcquisitionLockTimeoutMs", I32, 2, KAFKA_ALL),
    KAFKA_ARRAY("Responses", STRUCT, 0, KAFKA_ALL, response_responses),
    KAFKA_ARRAY("NodeEndpoints", STRUCT, 0, KAFKA_ALL, response_node_endpoints),
    KAFKA_END,
};

const struct kafka_message kafka_share_acknowledge_request = {"ShareAcknowledgeRequest", 0, request};
const struct kafka_message kafka_share_acknowledge_response = {"ShareAcknowledgeResponse", 0, response};
