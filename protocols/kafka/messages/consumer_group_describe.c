/* Schema of ConsumerGroupDescribe (API key 69), KIP-848. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_ARRAY("GroupIds", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_FIELD("IncludeAuthorizedOperations", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_topic_partitions[] = {
    KAFKA_FIELD("TopicId", UUID, 0, KAFKA_ALL),
    KAFKA_FIELD("TopicName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field response_assignment[] = {
    KAFKA_ARRAY("TopicPartitions", STRUCT, 0, KAFKA_ALL, response_topic_partitions),
    KAFKA_END,
};

static const struct kafka_field response_groups_members[] = {
    KAFKA_FIELD("MemberId", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("InstanceId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("RackId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ClientId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ClientHost", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("SubscribedTopicNames", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_NULLABLE("SubscribedTopicRegex", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_STRUCT("Assignment", 0, KAFKA_ALL, response_assignment),
    KAFKA_STRUCT("TargetAssignment", 0, KAFKA_ALL, response_assignment),
    KAFKA_FIELD("MemberType", I8, 1, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response_groups[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupState", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("AssignmentEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("AssignorName", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Members", STRUCT, 0, KAFKA_ALL, response_groups_members),
    KAFKA_FIELD("AuthorizedOperations", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Groups", STRUCT, 0, KAFKA_ALL, response_groups),
    KAFKA_END,
};

const struct kafka_message kafka_consumer_group_describe_request = {"ConsumerGroupDescribeRequest", 0,
                                                                    request};
const struct kafka_message kafka_consumer_group_describe_response = {"ConsumerGroupDescribeResponse", 0,
                                                                     response};
