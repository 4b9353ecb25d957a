/* Schema of DescribeQuorum (API key 55), which reports on the metadata Raft group. See message.h for the
 * format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, request_topics_partitions),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_replica_state[] = {
    KAFKA_FIELD("ReplicaId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ReplicaDirectoryId", UUID, 2, KAFKA_ALL),
    KAFKA_FIELD("LogEndOffset", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("LastFetchTimestamp", I64, 1, KAFKA_ALL),
    KAFKA_FIELD("LastCaughtUpTimestamp", I64, 1, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_topics_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 2, KAFKA_ALL, 2, NULL),
    KAFKA_FIELD("LeaderId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("LeaderEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("HighWatermark", I64, 0, KAFKA_ALL),
    KAFKA_ARRAY("CurrentVoters", STRUCT, 0, KAFKA_ALL, response_replica_state),
    KAFKA_ARRAY("Observers", STRUCT, 0, KAFKA_ALL, response_replica_state),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_topics_partitions),
    KAFKA_END,
};

static const struct kafka_field response_nodes_listeners[] = {
    KAFKA_FIELD("Name", STRING, 2, KAFKA_ALL),
    KAFKA_FIELD("Host", STRING, 2, KAFKA_ALL),
    KAFKA_FIELD("Port", U16, 2, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_nodes[] = {
    KAFKA_FIELD("NodeId", I32, 2, KAFKA_ALL),
    KAFKA_ARRAY("Listeners", STRUCT, 2, KAFKA_ALL, response_nodes_listeners),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 2, KAFKA_ALL, 2, NULL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_ARRAY("Nodes", STRUCT, 2, KAFKA_ALL, response_nodes),
    KAFKA_END,
};

const struct kafka_message kafka_describe_quorum_request = {"DescribeQuorumRequest", 0, request};
const struct kafka_message kafka_describe_quorum_response = {"DescribeQuorumResponse", 0, response};
