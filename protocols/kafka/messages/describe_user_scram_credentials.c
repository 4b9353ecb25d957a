/* Schema of DescribeUserScramCredentials (API key 50). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_users[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_NULLABLE("Users", ARRAY, STRUCT, 0, KAFKA_ALL, 0, request_users),
    KAFKA_END,
};

static const struct kafka_field response_infos[] = {
    KAFKA_FIELD("Mechanism", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("Iterations", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_results[] = {
    KAFKA_FIELD("User", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("CredentialInfos", STRUCT, 0, KAFKA_ALL, response_infos),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("Results", STRUCT, 0, KAFKA_ALL, response_results),
    KAFKA_END,
};

const struct kafka_message kafka_describe_user_scram_credentials_request = {
    "DescribeUserScramCredentialsRequest", 0, request};
const struct kafka_message kafka_describe_user_scram_credentials_response = {
    "DescribeUserScramCredentialsResponse", 0, response};
