/* Schema of StreamsGroupHeartbeat (API key 88), KIP-1071. See message.h for the format. */
#include "protocols/kafka/message.h"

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

static const struct kafka_field copartition_group[] = {
    KAFKA_ARRAY("SourceTopics", I16, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("SourceTopicRegex", I16, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("RepartitionSourceTopics", I16, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field subtopology[] = {
    KAFKA_FIELD("SubtopologyId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("SourceTopics", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("SourceTopicRegex", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("StateChangelogTopics", STRUCT, 0, KAFKA_ALL, topic_info),
    KAFKA_ARRAY("RepartitionSinkTopics", STRING, 0, KAFKA_ALL, NULL),
    KAFKA_ARRAY("RepartitionSourceTopics", STRUCT, 0, KAFKA_ALL, topic_info),
    KAFKA_ARRAY("CopartitionGroups", STRUCT, 0, KAFKA_ALL, copartition_group),
    KAFKA_END,
};

static const struct kafka_field topology[] = {
    KAFKA_FIELD("Epoch", I32, 0, KAFKA_ALL),
    KAFKA_ARRAY("Subtopologies", STRUCT, 0, KAFKA_ALL, subtopology),
    KAFKA_END,
};

static const struct kafka_field task_ids[] = {
    KAFKA_FIELD("SubtopologyId", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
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

static const struct kafka_field request[] = {
    KAFKA_FIELD("GroupId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("EndpointInformationEpoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("InstanceId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("RackId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("RebalanceTimeoutMs", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Topology", ONE, STRUCT, 0, KAFKA_ALL, 0, topology),
    KAFKA_NULLABLE("ActiveTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_NULLABLE("StandbyTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_NULLABLE("WarmupTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_NULLABLE("ProcessId", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_NULLABLE("UserEndpoint", ONE, STRUCT, 0, KAFKA_ALL, 0, endpoint),
    KAFKA_NULLABLE("ClientTags", ARRAY, STRUCT, 0, KAFKA_ALL, 0, key_value),
    KAFKA_NULLABLE("TaskOffsets", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_offset),
    KAFKA_NULLABLE("TaskEndOffsets", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_offset),
    KAFKA_FIELD("ShutdownApplication", BOOL, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field status[] = {
    KAFKA_FIELD("StatusCode", I8, 0, KAFKA_ALL),
    KAFKA_FIELD("StatusDetail", STRING, 0, KAFKA_ALL),
    KAFKA_END,
};

static const struct kafka_field topic_partition[] = {
    KAFKA_FIELD("Topic", STRING, 0, KAFKA_ALL),
    KAFKA_ARRAY("Partitions", I32, 0, KAFKA_ALL, NULL),
    KAFKA_END,
};

static const struct kafka_field endpoint_to_partitions[] = {
    KAFKA_STRUCT("UserEndpoint", 0, KAFKA_ALL, endpoint),
    KAFKA_ARRAY("ActivePartitions", STRUCT, 0, KAFKA_ALL, topic_partition),
    KAFKA_ARRAY("StandbyPartitions", STRUCT, 0, KAFKA_ALL, topic_partition),
    KAFKA_END,
};

static const struct kafka_field response[] = {
    KAFKA_FIELD("ThrottleTimeMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("ErrorCode", I16, 0, KAFKA_ALL),
    KAFKA_NULLABLE("ErrorMessage", ONE, STRING, 0, KAFKA_ALL, 0, NULL),
    KAFKA_FIELD("MemberId", STRING, 0, KAFKA_ALL),
    KAFKA_FIELD("MemberEpoch", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("HeartbeatIntervalMs", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("AcceptableRecoveryLag", I32, 0, KAFKA_ALL),
    KAFKA_FIELD("TaskOffsetIntervalMs", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("Status", ARRAY, STRUCT, 0, KAFKA_ALL, 0, status),
    KAFKA_NULLABLE("ActiveTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_NULLABLE("StandbyTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_NULLABLE("WarmupTasks", ARRAY, STRUCT, 0, KAFKA_ALL, 0, task_ids),
    KAFKA_FIELD("EndpointInformationEpoch", I32, 0, KAFKA_ALL),
    KAFKA_NULLABLE("PartitionsByUserEndpoint", ARRAY, STRUCT, 0, KAFKA_ALL, 0, endpoint_to_partitions),
    KAFKA_END,
};

const struct kafka_message kafka_streams_group_heartbeat_request = {"StreamsGroupHeartbeatRequest", 0,
                                                                    request};
const struct kafka_message kafka_streams_group_heartbeat_response = {"StreamsGroupHeartbeatResponse", 0,
                                                                     response};
/* Groups store their topology in this encoding, so its version 0 must not change. */
const struct kafka_message kafka_streams_topology_message = {"Topology", 0, topology};
