/* Schema of SaslHandshake (API key 17). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("Mechanism", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_ARRAY("Mechanisms", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

const struct kafka_message kafka_sasl_handshake_request = {"SaslHandshakeRequest", KAFKA_NEVER, request};
const struct kafka_message kafka_sasl_handshake_response = {"SaslHandshakeResponse", KAFKA_NEVER, response};
