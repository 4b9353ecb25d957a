/* Schema of AlterClientQuotas (API key 49), KIP-546. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_entries_entity[] = {
    KAFKA_FIELD("EntityType", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("EntityName", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field request_entries_ops[] = {
    KAFKA_FIELD("Key", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Value", F64, 0, KAFKA_ALL),
    KAFKA_FIELD("Remove", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request_entries[] = {
    KAFKA_ARRAY("Entity", STRUCT, 0, KAFKA_ALL, request_entries_entity),
    KAFKA_ARRAY("Ops", STRUCT, 0, KAFKA_ALL, request_entries_ops),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Entries", STRUCT, 0, KAFKA_ALL, request_entries),
    KAFKA_FIELD("ValidateOnly", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_entries_entity[] = {
    KAFKA_FIELD("EntityType", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("EntityName", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response_entries[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("Entity", STRUCT, 0, KAFKA_ALL, response_entries_entity),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Entries", STRUCT, 0, KAFKA_ALL, response_entries),
    KAFKA_END,
};

const struct kafka_message kafka_alter_client_quotas_request = {"AlterClientQuotasRequest", 1, request};
const struct kafka_message kafka_alter_client_quotas_response = {"AlterClientQuotasResponse", 1, response};
