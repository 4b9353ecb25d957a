/* See streams_responses.h. A member's endpoint and tags are stored as they were encoded in its request. */
#include "protocols/kafka/coordinator/streams_responses.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "protocols/kafka/access.h"

int16_t streams_topics_refusal(struct kafka_session *s, const struct streams_topology *t)
{
    int16_t code = 0;

    for (uint32_t i = 0; code == 0 && i < t->topic_count; i++)
        code = kafka_refusal(s, RULE_TOPIC, MAY_DESCRIBE, t->topics[i].name);
    return code;
}

/* Returns the position after the tasks that have the same subtopology as the one at `first`. */
static uint32_t end_of_subtopology(const struct tp_set *tasks, uint32_t first)
{
    uint32_t end = first;

    while (end < tasks->count && tp_topic(tasks->keys[end]) == tp_topic(tasks->keys[first]))
        end++;
    return end;
}

static void put_partitions(struct kout *o, const struct tp_set *tasks, uint32_t first, uint32_t limit)
{
    uint32_t end = end_of_subtopology(tasks, first);

    kout_list(o, "Partitions");
    for (uint32_t i = first; i < end && tp_index(tasks->keys[i]) < limit; i++)
        kout_elem_i32(o, (int32_t)tp_index(tasks->keys[i]));
    kout_list_end(o);
}

static void put_task_ids(struct kout *o, const char *field, const struct group *g, const struct tp_set *tasks)
{
    if (tasks == NULL) {
        kout_array_null(o, field);
        return;
    }
    kout_array(o, field);
    for (uint32_t i = 0; i < tasks->count; i = end_of_subtopology(tasks, i)) {
        kout_item(o);
        kout_str(o, "SubtopologyId", consumer_topic_find(g->consumers, tp_topic(tasks->keys[i]))->name);
        put_partitions(o, tasks, i, UINT32_MAX);
    }
    kout_array_end(o);
}

void streams_put_tasks(struct kout *o, const struct group *g, const struct tp_set *active,
                       const struct tp_set *standby)
{
    static const struct tp_set none;

    put_task_ids(o, "ActiveTasks", g, active);
    put_task_ids(o, "StandbyTasks", g, active == NULL ? NULL : standby);
    put_task_ids(o, "WarmupTasks", g, active == NULL ? NULL : &none);
}

/* ---- endpoints for interactive queries ---- */

struct endpoint {
    struct slice address;
    const struct consumer *member;
};

static void put_endpoint(struct kout *o, struct slice address)
{
    struct reader r = reader_of(address);

    if (address.len == 0) {
        kout_struct_null(o, "UserEndpoint");
        return;
    }
    kout_struct(o, "UserEndpoint");
    kout_string(o, "Host", kafka_read_string(&r, true));
    kout_u16(o, "Port", reader_be16(&r));
    kout_struct_end(o);
}

static void put_inputs(struct kout *o, const char *field, const struct streams_topology *t,
                       struct tp_set *tasks)
{
    tp_set_sort(tasks);
    kout_array(o, field);
    for (uint32_t i = 0; i < tasks->count && tp_topic(tasks->keys[i]) < t->count;
         i = end_of_subtopology(tasks, i)) {
        const struct streams_topic_range *range = &t->ranges[tp_topic(tasks->keys[i])];

        for (uint32_t k = range->first; k < range->end; k++) {
            if (!streams_topic_is_input(&t->topics[k]) || tp_index(tasks->keys[i]) >= t->topics[k].existing)
                continue;
            kout_item(o);
            kout_string(o, "Topic", t->topics[k].name);
            put_partitions(o, tasks, i, t->topics[k].existing);
        }
    }
    kout_array_end(o);
}

/* The threads of a process share an endpoint, which is listed once. Clients derive partition counts from
 * this list, so it has the target assignment, which is complete even during a rebalance. */
static void put_partitions_by_endpoint(struct kout *o, const struct streams_topology *t, struct endpoint *all,
                                       size_t count)
{
    qsort(all, count, sizeof(*all), slice_order);
    kout_array(o, "PartitionsByUserEndpoint");
    for (size_t i = 0; i < count;) {
        struct tp_set active = {0}, standby = {0};
        struct slice address = all[i].address;

        for (; i < count && slice_eq(all[i].address, address); i++) {
            tp_set_push_all(&active, &all[i].member->target);
            tp_set_push_all(&standby, &all[i].member->streams->standby_target);
        }
        kout_item(o);
        put_endpoint(o, address);
        put_inputs(o, "ActivePartitions", t, &active);
        put_inputs(o, "StandbyPartitions", t, &standby);
        tp_set_fini(&active);
        tp_set_fini(&standby);
    }
    kout_array_end(o);
}

static uint32_t hash_tasks(uint32_t hash, const struct tp_set *tasks)
{
    hash = fnv1a32_more(hash, &tasks->count, sizeof(tasks->count));
    return tasks->count == 0 ? hash : fnv1a32_more(hash, tasks->keys, tasks->count * sizeof(*tasks->keys));
}

/* Clients only echo the epoch. It is a hash of the content, which needs no storage. Without endpoints it is 0,
 * as in a new client. */
static int32_t endpoints_epoch(const struct streams_topology *t, const struct endpoint *all, size_t count)
{
    uint32_t hash = 0;

    for (size_t i = 0; i < count; i++) {
        hash = fnv1a32_more(hash, all[i].address.data, all[i].address.len);
        hash = hash_tasks(hash_tasks(hash, &all[i].member->target), &all[i].member->streams->standby_target);
    }
    for (uint32_t i = 0; i < t->topic_count; i++)
        hash = fnv1a32_more(hash, &t->topics[i].existing, sizeof(t->topics[i].existing));
    return count == 0 ? 0 : (int32_t)(hash % INT32_MAX) + 1;
}

void streams_put_endpoints(struct kout *o, const struct group *g, const struct streams_topology *t,
                           int32_t known_epoch)
{
    struct endpoint *all = mem_calloc((size_t)g->member_count + 1, sizeof(*all));
    size_t count = 0;
    int32_t epoch;

    LIST_FOREACH (n, &g->members) {
        const struct consumer *c = LIST_ENTRY(n, struct group_member, node)->consumer;

        if (c->streams->endpoint.len != 0)
            all[count++] = (struct endpoint){buf_slice(&c->streams->endpoint), c};
    }
    epoch = endpoints_epoch(t, all, count);
    kout_i32(o, "EndpointInformationEpoch", epoch);
    if (epoch == known_epoch)
        kout_array_null(o, "PartitionsByUserEndpoint");
    else
        put_partitions_by_endpoint(o, t, all, count);
    mem_free(all);
}

/* ---- StreamsGroupDescribe ---- */

static void put_pairs(struct kout *o, const char *field, struct slice pairs)
{
    struct slice key, value;

    kout_array(o, field);
    for (struct reader r = reader_of(pairs); streams_next_config(&r, &key, &value);) {
        kout_item(o);
        kout_string(o, "Key", key);
        kout_string(o, "Value", value);
    }
    kout_array_end(o);
}

static void put_names(struct kout *o, const char *field, const struct streams_topology *t, uint32_t s,
                      enum streams_role role)
{
    kout_list(o, field);
    for (uint32_t i = t->ranges[s].first; i < t->ranges[s].end; i++)
        if (t->topics[i].role == role)
            kout_elem_string(o, t->topics[i].name);
    kout_list_end(o);
}

static void put_internal_topics(struct kout *o, const char *field, const struct streams_topology *t,
                                uint32_t s, enum streams_role role)
{
    kout_array(o, field);
    for (uint32_t i = t->ranges[s].first; i < t->ranges[s].end; i++) {
        const struct streams_topic *topic = &t->topics[i];

        if (topic->role != role)
            continue;
        kout_item(o);
        kout_string(o, "Name", topic->name);
        kout_i32(o, "Partitions",
                 (int32_t)(t->status == STREAMS_MISSING_SOURCE_TOPICS ? topic->fixed_partitions
                                                                      : topic->partitions));
        kout_i16(o, "ReplicationFactor", topic->factor);
        put_pairs(o, "TopicConfigs", topic->configs);
    }
    kout_array_end(o);
}

static void put_topology(struct kout *o, const struct streams_topology *t)
{
    kout_struct(o, "Topology");
    kout_i32(o, "Epoch", t->epoch);
    kout_array(o, "Subtopologies");
    for (uint32_t s = 0; s < t->count; s++) {
        kout_item(o);
        kout_string(o, "SubtopologyId", t->ranges[s].id);
        put_names(o, "SourceTopics", t, s, STREAMS_SOURCE);
        put_names(o, "RepartitionSinkTopics", t, s, STREAMS_REPARTITION_SINK);
        put_internal_topics(o, "StateChangelogTopics", t, s, STREAMS_CHANGELOG);
        put_internal_topics(o, "RepartitionSourceTopics", t, s, STREAMS_REPARTITION_SOURCE);
    }
    kout_array_end(o);
    kout_struct_end(o);
}

static void put_member(struct kout *o, const struct group *g, const struct group_member *m,
                       int32_t topology_epoch)
{
    const struct consumer *c = m->consumer;

    kout_item(o);
    kout_str(o, "MemberId", m->id);
    kout_i32(o, "MemberEpoch", c->epoch);
    kout_str(o, "InstanceId", m->instance);
    kout_str(o, "RackId", c->rack);
    kout_str(o, "ClientId", m->client_id);
    kout_str(o, "ClientHost", m->client_host);
    kout_i32(o, "TopologyEpoch", topology_epoch);
    kout_string(o, "ProcessId", buf_slice(&c->streams->process_id));
    put_endpoint(o, buf_slice(&c->streams->endpoint));
    put_pairs(o, "ClientTags", buf_slice(&c->streams->tags));
    kout_array_null(o, "TaskOffsets");
    kout_array_null(o, "TaskEndOffsets");
    kout_struct(o, "Assignment");
    streams_put_tasks(o, g, &c->assigned, &c->streams->standby);
    kout_struct_end(o);
    kout_struct(o, "TargetAssignment");
    streams_put_tasks(o, g, &c->target, &c->streams->standby_target);
    kout_struct_end(o);
    kout_bool(o, "IsClassic", false);
}

/* `g` is NULL after an error. */
static void put_state(struct kout *o, const struct group *g, const struct streams_topology *t)
{
    kout_str(o, "GroupState", g == NULL ? "" : consumers_state_name(g));
    kout_i32(o, "GroupEpoch", g == NULL ? 0 : g->generation);
    kout_i32(o, "AssignmentEpoch", g == NULL ? 0 : g->consumers->assignment_epoch);
    if (g == NULL)
        kout_struct_null(o, "Topology");
    else
        put_topology(o, t);
    kout_array(o, "Members");
    if (g != NULL)
        LIST_FOREACH (n, &g->members)
            put_member(o, g, LIST_ENTRY(n, struct group_member, node), t->epoch);
    kout_array_end(o);
}

void streams_put_description(struct kafka_session *s, struct kout *o, struct slice id, int16_t code,
                             const struct group *g, bool operations)
{
    struct streams_topology t = {0};
    struct group_topics topics;
    const char *why = NULL;

    if (group_is_streams(g)) {
        kafka_group_topics(s, &topics);
        (void)streams_topology_parse(&t, buf_slice(&g->consumers->streams->topology));
        (void)streams_topology_resolve(&t, &topics);
        code = streams_topics_refusal(s, &t);
    } else if (code == 0) {
        code = KAFKA_ERR_GROUP_ID_NOT_FOUND;
        why = g == NULL ? NULL : "The group is not a streams group.";
    }
    kout_item(o);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", code != 0 && why == NULL ? kafka_error_text(code) : why);
    kout_string(o, "GroupId", id);
    put_state(o, code == 0 ? g : NULL, &t);
    kout_i32(o, "AuthorizedOperations",
             code == 0 && operations ? kafka_authorized_operations(s, RULE_GROUP, id) : KAFKA_NOT_ASKED);
    streams_topology_fini(&t);
}
