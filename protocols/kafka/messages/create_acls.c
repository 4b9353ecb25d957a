/* Schema of CreateAcls (API key 30). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request_creations[] = {
    KAFKA_FIELD("ResourceType", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("ResourceName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ResourcePatternType", I8, 1, KAFKA_ALL),
    KAFKA_FIELD("Principal", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Host", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Operation", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("PermissionType", I8, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field request[] = {
    KAFKA_ARRAY("Creations", STRUCT, 0, KAFKA_ALL, request_creations),
    KAFKA_END,
};

static const struct kafka_field response_results[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Results", STRUCT, 0, KAFKA_ALL, response_results),
    KAFKA_END,
};

const struct kafka_message kafka_create_acls_request = {"CreateAclsRequest", 2, request};
const struct kafka_message kafka_create_acls_response = {"CreateAclsResponse", 2, response};
