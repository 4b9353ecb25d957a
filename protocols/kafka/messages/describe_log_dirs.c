/* Schema of DescribeLogDirs (API key 35), which reports the disk usage of a node's replicas. See message.h
 * for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_topics[] = {
    KAFKA_FIELD("Topic", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_NULLABLE("Topics", ARRAY, STRUCT, 0, KAFKA_ALL, 0, request_topics),
    KAFKA_END,
};

static const struct kafka_field response_results_topics_partitions[] = {
    KAFKA_FIELD("PartitionIndex", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("PartitionSize", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("OffsetLag", I64, 0, KAFKA_ALL),
    KAFKA_FIELD("IsFutureKey", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_results_topics[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", STRUCT, 0, KAFKA_ALL, response_results_topics_partitions),
    KAFKA_END,
};

static const struct kafka_field response_results[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_FIELD("LogDir", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Topics", STRUCT, 0, KAFKA_ALL, response_results_topics),
    KAFKA_FIELD("TotalBytes", I64, 4, KAFKA_ALL),
    KAFKA_FIELD("UsableBytes", I64, 4, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 3, KAFKA_ALL),
    KAFKA_ARRAY("Results", STRUCT, 0, KAFKA_ALL, response_results),
    KAFKA_END,
};

const struct kafka_message kafka_describe_log_dirs_request = {"DescribeLogDirsRequest", 2, request};
const struct kafka_message kafka_describe_log_dirs_response = {"DescribeLogDirsResponse", 2, response};
