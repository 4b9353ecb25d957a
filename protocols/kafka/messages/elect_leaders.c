/* Schema of ElectLeaders (API key 43), for preferred and unclean elections. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topic_partitions[] = {
    KAFKA_FIELD("Topic", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_FIELD("ElectionType", I8, 1, KAFKA_ALL),
    KAFKA_NULLABLE("TopicPartitions", ARRAY, STRUCT, 0, KAFKA_ALL, 0, request_topic_partitions),
    KAFKA_FIELD("TimeoutMs", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_replica_election_results_partition_result[] = {
    KAFKA_FIELD("PartitionId", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_replica_election_results[] = {
    KAFKA_FIELD("Topic", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("PartitionResult", STRUCT, 0, KAFKA_ALL, response_replica_election_results_partition_result),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 1, KAFKA_ALL),
    KAFKA_ARRAY("ReplicaElectionResults", STRUCT, 0, KAFKA_ALL, response_replica_election_results),
    KAFKA_END,
};

const struct kafka_message kafka_elect_leaders_request = {"ElectLeadersRequest", 2, request};
const struct kafka_message kafka_elect_leaders_response = {"ElectLeadersResponse", 2, response};
