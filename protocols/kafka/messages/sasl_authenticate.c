/* Schema of SaslAuthenticate (API key 36). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("AuthBytes", BYTES, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("AuthBytes", BYTES, 0, KAFKA_ALL),
    KAFKA_FIELD("SessionLifetimeMs", I64, 1, KAFKA_ALL),
    KAFKA_END,
};

const struct kafka_message kafka_sasl_authenticate_request = {"SaslAuthenticateRequest", 2, request};
const struct kafka_message kafka_sasl_authenticate_response = {"SaslAuthenticateResponse", 2, response};
