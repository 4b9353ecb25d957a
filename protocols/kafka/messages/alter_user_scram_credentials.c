/* Schema of AlterUserScramCredentials (API key 51). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_deletions[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Mechanism", I8, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request_upsertions[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),          KAFKA_FIELD("Mechanism", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("Iterations", I32, 0, KAFKA_ALL),       KAFKA_FIELD("Salt", BYTES, 0, KAFKA_ALL),
    KAFKA_FIELD("SaltedPassword", BYTES, 0, KAFKA_ALL), KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Deletions", STRUCT, 0, KAFKA_ALL, request_deletions),
    KAFKA_ARRAY("Upsertions", STRUCT, 0, KAFKA_ALL, request_upsertions),
    KAFKA_END,
};

static const struct kafka_field response_results[] = {
    KAFKA_FIELD("User", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Results", STRUCT, 0, KAFKA_ALL, response_results),
    KAFKA_END,
};

const struct kafka_message kafka_alter_user_scram_credentials_request = {"AlterUserScramCredentialsRequest",
                                                                         0, request};
const struct kafka_message kafka_alter_user_scram_credentials_response = {"AlterUserScramCredentialsResponse",
                                                                          0, response};
