/* Schema of StreamsGroupDescribe (API key 89), KIP-1071. See message.h for the format. */
#include "protocols/kafka/message.h"

static const struct kafka_field request[] = {
    KAFKA_ARRAY("GroupIds", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_FIELD("IncludeAuthorizedOperations", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field key_value[] = {
    KAFKA_FIELD("Key", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Value", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field topic_info[] = {
    KAFKA_FIELD("Name", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Partitions", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ReplicationFactor", I16, 0, KAFKA_ALL),
    KAFKA_ARRAY("TopicConfigs", STRUCT, 0, KAFKA_ALL, key_value),
    KAFKA_END,
};

static const struct kafka_field subtopology[] = {
    KAFKA_FIELD("SubtopologyId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("SourceTopics", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("RepartitionSinkTopics", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("StateChangelogTopics", STRUCT, 0, KAFKA_ALL, topic_info),
    KAFKA_ARRAY("RepartitionSourceTopics", STRUCT, 0, KAFKA_ALL, topic_info),
    KAFKA_END,
};

static const struct kafka_field topology[] = {
    KAFKA_FIELD("Epoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Subtopologies", ARRAY, STRUCT, 0, KAFKA_ALL, 0, subtopology),
    KAFKA_END,
};

static const struct kafka_field endpoint[] = {
    KAFKA_FIELD("Host", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Port", U16, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field task_offset[] = {
    KAFKA_FIELD("SubtopologyId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("Partition", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("Offset", I64, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field task_ids[] = {
    KAFKA_FIELD("SubtopologyId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field assignment[] = {
    KAFKA_ARRAY("ActiveTasks", STRUCT, 0, KAFKA_ALL, task_ids),
    KAFKA_ARRAY("StandbyTasks", STRUCT, 0, KAFKA_ALL, task_ids),
    KAFKA_ARRAY("WarmupTasks", STRUCT, 0, KAFKA_ALL, task_ids),
    KAFKA_END,
};

static const struct kafka_field member[] = {
    KAFKA_FIELD("MemberId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("InstanceId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("RackId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("ClientId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("ClientHost", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("TopologyEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ProcessId", STRING, 0, KAFKA_ALL),
    KAFKA_NULLABLE("UserEndpoint", ONE, STRUCT, 0, KAFKA_ALL, 0, endpoint),
    KAFKA_ARRAY("ClientTags", STRUCT, 0, KAFKA_ALL, key_value),
    KAFKA_ARRAY("TaskOffsets", STRUCT, 0, KAFKA_ALL, task_offset),
    KAFKA_ARRAY("TaskEndOffsets", STRUCT, 0, KAFKA_ALL, task_offset),
    KAFKA_STRUCT("Assignment", 0, KAFKA_ALL, assignment),
    KAFKA_STRUCT("TargetAssignment", 0, KAFKA_ALL, assignment),
    KAFKA_FIELD("IsClassic", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field described_group[] = {
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupState", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("GroupEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("AssignmentEpoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Topology", ONE, STRUCT, 0, KAFKA_ALL, 0, topology),
    KAFKA_ARRAY("Members", STRUCT, 0, KAFKA_ALL, member),
    KAFKA_FIELD("AuthorizedOperations", I32, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Groups", STRUCT, 0, KAFKA_ALL, described_group),
    KAFKA_END,
};

const struct kafka_message kafka_streams_group_describe_request = {"StreamsGroupDescribeRequest", 0, request};
const struct kafka_message kafka_streams_group_describe_response = {"StreamsGroupDescribeResponse", 0,
                                                                    response};
