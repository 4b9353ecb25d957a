/* Schema of DescribeClientQuotas (API key 48). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_components[] = {
    KAFKA_FIELD("EntityType", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MatchType", I8, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Match", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Components", STRUCT, 0, KAFKA_ALL, request_components),
    KAFKA_FIELD("Strict", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_entity[] = {
    KAFKA_FIELD("EntityType", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("EntityName", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_values[] = {
    KAFKA_FIELD("Key", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Value", F64, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_entries[] = {
    KAFKA_ARRAY("Entity", STRUCT, 0, KAFKA_ALL, response_entity),
    KAFKA_ARRAY("Values", STRUCT, 0, KAFKA_ALL, response_values),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("Entries", ARRAY, STRUCT, 0, KAFKA_ALL, 0, response_entries),
    KAFKA_END,
};

const struct kafka_message kafka_describe_client_quotas_request = {"DescribeClientQuotasRequest", 1, request};
const struct kafka_message kafka_describe_client_quotas_response = {"DescribeClientQuotasResponse", 1,
                                                                    response};
