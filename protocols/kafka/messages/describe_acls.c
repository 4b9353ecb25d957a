/* Schema of DescribeAcls (API key 29). See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_FIELD("ResourceTypeFilter", I8, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ResourceNameFilter", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("PatternTypeFilter", I8, 1, KAFKA_ALL),
    KAFKA_NULLABLE("PrincipalFilter", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("HostFilter", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("Operation", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("PermissionType", I8, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_acls[] = {
    KAFKA_FIELD("Principal", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Host", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Operation", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("PermissionType", I8, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_resources[] = {
    KAFKA_FIELD("ResourceType", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("ResourceName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("PatternType", I8, 1, KAFKA_ALL),
    KAFKA_ARRAY("Acls", STRUCT, 0, KAFKA_ALL, response_acls),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_ARRAY("Resources", STRUCT, 0, KAFKA_ALL, response_resources),
    KAFKA_END,
};

const struct kafka_message kafka_describe_acls_request = {"DescribeAclsRequest", 2, request};
const struct kafka_message kafka_describe_acls_response = {"DescribeAclsResponse", 2, response};
