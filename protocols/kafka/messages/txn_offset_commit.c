/* Schema of TxnOffsetCommit (API key 28). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("CommittedOffset", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("CommittedLeaderEpoch", I32, 2, KAFKA_ALL),
    KAFKA_NULLABLE("CommittedMetadata", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, request_partitions),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_FIELD("TransactionalId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("GenerationId", I32, 3, KAFKA_ALL),
    KAFKA_FIELD("MemberId", STRING, 3, KAFKA_ALL),
    KAFKA_NULLABLE("GroupInstanceId", ONE, STRING, 3, KAFKA_ALL, 3, NULL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_partitions),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_END,
};

const struct kafka_message kafka_txn_offset_commit_request = {"TxnOffsetCommitRequest", 3, request};
const struct kafka_message kafka_txn_offset_commit_response = {"TxnOffsetCommitResponse", 3, response};
