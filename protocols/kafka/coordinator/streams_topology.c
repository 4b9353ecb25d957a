/* Parses and validates a Streams topology; see streams_topology.h. */
#include "protocols/kafka/coordinator/streams_topology.h"

#include <stdlib.h>

#include "base/vec.h"
#include "protocols/kafka/session.h"

enum { BYTES_MAX = 1 << 20, SUBTOPOLOGIES_MAX = 1024, TOPICS_MAX = 4096, ID_MAX = 255 };

static const char *add_topic(struct streams_topology *t, const struct streams_topic *topic)
{
    if (t->topic_count == TOPICS_MAX)
        return "The topology refers to topics more than 4096 times.";
    if (!kafka_topic_name_ok(topic->name) || kafka_topic_is_reserved(topic->name))
        return "The topology has an invalid or reserved topic name.";
    if (topic->role == STREAMS_CHANGELOG && topic->fixed_partitions != 0)
        return "A changelog topic must have an undefined partition count.";
    if (topic->fixed_partitions > STREAMS_TASKS_MAX)
        return "The partition count of a repartition topic must be from 0 to 16384.";
    VEC_RESERVE(t->topics, t->topic_count, t->topic_cap, 16);
    t->topics[t->topic_count++] = *topic;
    return NULL;
}

static const char *read_names(struct streams_topology *t, struct kin *in, const char *field,
                              enum streams_role role)
{
    const char *why = NULL;

    for (int64_t n = kin_list(in, field); n > 0 && why == NULL; n--)
        why = add_topic(t, &(struct streams_topic){.name = kin_elem_string(in), .role = role});
    return why;
}

static const char *read_internal_topics(struct streams_topology *t, struct kin *in, const char *field,
                                        enum streams_role role)
{
    const char *why = NULL;

    (void)kin_array(in, field);
    while (why == NULL && kin_item(in)) {
        struct streams_topic topic = {.name = kin_string(in, "Name"), .role = role};

        topic.fixed_partitions = (uint32_t)kin_i32(in, "Partitions", 0);
        topic.factor = kin_i16(in, "ReplicationFactor", 0);
        (void)kin_array(in, "TopicConfigs");
        topic.configs = kin_skip_items(in);
        why = add_topic(t, &topic);
    }
    return why;
}

bool streams_next_config(struct reader *configs, struct slice *ret_name, struct slice *ret_value)
{
    if (reader_left(configs) == 0)
        return false;
    *ret_name = kafka_read_string(configs, true);
    *ret_value = kafka_read_string(configs, true);
    kafka_skip_tags(configs);
    return !configs->bad;
}

/* The indexes count from `first`, and must refer to topics of that role. */
static bool read_indexes(const struct streams_topology *t, struct kin *in, const char *field, uint32_t first,
                         enum streams_role role, struct buf *group)
{
    for (int64_t n = kin_list(in, field); n > 0; n--) {
        uint32_t index = first + (uint16_t)kin_elem_i16(in);

        if (index >= t->topic_count || t->topics[index].role != role)
            return false;
        buf_put_be16(group, (uint16_t)index);
    }
    return true;
}

static const char *read_copartition_groups(struct streams_topology *t, struct kin *in, uint32_t sources,
                                           uint32_t repartitions)
{
    struct buf group = {0};
    bool valid = true;

    (void)kin_array(in, "CopartitionGroups");
    while (valid && kin_item(in)) {
        buf_clear(&group);
        valid =
            read_indexes(t, in, "SourceTopics", sources, STREAMS_SOURCE, &group) &&
            kin_list(in, "SourceTopicRegex") == 0 &&
            read_indexes(t, in, "RepartitionSourceTopics", repartitions, STREAMS_REPARTITION_SOURCE, &group);
        buf_put_lslice(&t->copartition_groups, buf_slice(&group));
    }
    buf_fini(&group);
    return valid ? NULL : "A copartition group has an index that is out of range.";
}

static const char *read_subtopology(struct streams_topology *t, struct kin *in,
                                    struct streams_topic_range *range)
{
    uint32_t repartitions;
    const char *why;

    range->id = kin_string(in, "SubtopologyId");
    range->first = t->topic_count;
    if (range->id.len == 0 || range->id.len > ID_MAX || memchr(range->id.data, 0, range->id.len) != NULL)
        return "A SubtopologyId must have 1 to 255 bytes, none of them NUL.";
    why = read_names(t, in, "SourceTopics", STREAMS_SOURCE);
    if (why == NULL && kin_list(in, "SourceTopicRegex") != 0)
        why = "Regular expressions for source topics are not supported; use group.protocol=classic.";
    if (why == NULL)
        why = read_internal_topics(t, in, "StateChangelogTopics", STREAMS_CHANGELOG);
    if (why == NULL)
        why = read_names(t, in, "RepartitionSinkTopics", STREAMS_REPARTITION_SINK);
    repartitions = t->topic_count;
    if (why == NULL)
        why = read_internal_topics(t, in, "RepartitionSourceTopics", STREAMS_REPARTITION_SOURCE);
    range->end = t->topic_count;
    return why != NULL ? why : read_copartition_groups(t, in, range->first, repartitions);
}

static const char *sort_subtopologies(struct streams_topology *t)
{
    qsort(t->ranges, t->count, sizeof(*t->ranges), slice_order); /* the id comes first */
    for (uint32_t s = 0; s < t->count; s++) {
        if (s != 0 && slice_eq(t->ranges[s].id, t->ranges[s - 1].id))
            return "Two subtopologies have the same id.";
        t->subtopologies[s].id = t->ranges[s].id;
        for (uint32_t i = t->ranges[s].first; i < t->ranges[s].end; i++)
            t->subtopologies[s].stateful |= t->topics[i].role == STREAMS_CHANGELOG;
    }
    return NULL;
}

static const char *link_readers(struct streams_topology *t)
{
    struct input {
        struct slice name;
        struct streams_topic *topic;
    } *inputs = mem_calloc((size_t)t->topic_count + 1, sizeof(*inputs));
    const char *why = NULL;
    size_t count = 0;

    for (uint32_t i = 0; i < t->topic_count; i++)
        if (streams_topic_is_input(&t->topics[i]))
            inputs[count++] = (struct input){t->topics[i].name, &t->topics[i]};
    qsort(inputs, count, sizeof(*inputs), slice_order);
    for (uint32_t i = 0; i < t->topic_count; i++) {
        struct streams_topic *topic = &t->topics[i];
        const struct input *found = bsearch(&topic->name, inputs, count, sizeof(*inputs), slice_order);

        topic->reader = found == NULL ? NULL : found->topic;
        if (streams_topic_is_input(topic) && topic->reader != topic)
            why = "The topology reads a topic twice.";
    }
    mem_free(inputs);
    return why;
}

const char *streams_topology_parse(struct streams_topology *t, struct slice bytes)
{
    const char *why = NULL;
    struct kin in;
    int64_t count;

    *t = (struct streams_topology){0};
    if (bytes.len > BYTES_MAX || kafka_check(&kafka_streams_topology_message, 0, bytes) != 0)
        return "The topology is malformed or larger than 1 MiB.";
    kin_init(&in, &kafka_streams_topology_message, 0, bytes);
    t->epoch = kin_i32(&in, "Epoch", 0);
    count = kin_array(&in, "Subtopologies");
    if (count > SUBTOPOLOGIES_MAX)
        return "The topology has more than 1024 subtopologies.";
    t->ranges = mem_calloc((size_t)count + 1, sizeof(*t->ranges));
    t->subtopologies = mem_calloc((size_t)count + 1, sizeof(*t->subtopologies));
    while (why == NULL && kin_item(&in))
        why = read_subtopology(t, &in, &t->ranges[t->count++]);
    if (why == NULL)
        why = sort_subtopologies(t);
    if (why == NULL)
        why = link_readers(t);
    if (why != NULL)
        streams_topology_fini(t);
    return why;
}

void streams_topology_fini(struct streams_topology *t)
{
    mem_free(t->topics);
    mem_free(t->subtopologies);
    mem_free(t->ranges);
    buf_fini(&t->copartition_groups);
    buf_fini(&t->detail);
    *t = (struct streams_topology){0};
}

int streams_topology_find(const struct streams_topology *t, struct slice id)
{
    const struct streams_topic_range *found =
        t->count == 0 ? NULL : bsearch(&id, t->ranges, t->count, sizeof(*t->ranges), slice_order);

    return found == NULL ? -1 : (int)(found - t->ranges);
}
