/* Schema of ListConfigResources (API key 74), KIP-1142. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_ARRAY("ResourceTypes", I8, 1, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_config_resources[] = {
    KAFKA_FIELD("ResourceName", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ResourceType", I8, 1, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_ARRAY("ConfigResources", STRUCT, 0, KAFKA_ALL, response_config_resources),
    KAFKA_END,
};

const struct kafka_message kafka_list_config_resources_request = {"ListConfigResourcesRequest", 0, request};
const struct kafka_message kafka_list_config_resources_response = {"ListConfigResourcesResponse", 0,
                                                                   response};
