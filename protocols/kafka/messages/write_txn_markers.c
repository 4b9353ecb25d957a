/* Schema of WriteTxnMarkers (API key 27), used for manual aborts. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("PartitionIndexes", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request_markers[] = {
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("ProducerEpoch", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionResult", BOOL, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, request_topics),
    KAFKA_FIELD("CoordinatorEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("TransactionVersion", I8, 2, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Markers", STRUCT, 0, KAFKA_ALL, request_markers),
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

static const struct kafka_field response_markers[] = {
    KAFKA_FIELD("ProducerId", I64, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_topics),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_ARRAY("Markers", STRUCT, 0, KAFKA_ALL, response_markers),
    KAFKA_END,
};

const struct kafka_message kafka_write_txn_markers_request = {"WriteTxnMarkersRequest", 1, request};
const struct kafka_message kafka_write_txn_markers_response = {"WriteTxnMarkersResponse", 1, response};
