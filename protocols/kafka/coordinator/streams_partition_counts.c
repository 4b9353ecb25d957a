/* Derives the partition and task counts of a Streams topology (KIP-1071):
 *
 *   1. A repartition topic gets the task count of the largest subtopology that writes to it.
 *   2. Copartitioned topics must have equal counts. The derived ones adapt to the others.
 *   3. A subtopology has as many tasks, and its changelogs as many partitions, as its largest input. */
#include "protocols/kafka/coordinator/streams_topology.h"

#include "base/check.h"
#include "base/mem.h"

enum { DETAIL_MAX = 500 };

static bool is_derived(const struct streams_topic *topic)
{
    return topic->role == STREAMS_REPARTITION_SOURCE && topic->fixed_partitions == 0;
}

/* Returns false if the topology already has another problem. */
static bool set_status(struct streams_topology *t, enum streams_status status)
{
    if (t->status != STREAMS_READY)
        return false;
    t->status = status;
    return true;
}

static void report_missing(struct streams_topology *t, enum streams_status status, const char *kind,
                           struct slice name)
{
    if (set_status(t, status))
        buf_printf(&t->detail, "%s topics are missing: %.*s", kind, (int)name.len, name.data);
    else if (t->status == status && t->detail.len < DETAIL_MAX)
        buf_printf(&t->detail, ", %.*s", (int)name.len, name.data);
}

static void report_mismatch(struct streams_topology *t, struct slice name, uint32_t actual, uint32_t expected)
{
    if (set_status(t, STREAMS_INCORRECTLY_PARTITIONED_TOPICS))
        buf_printf(&t->detail, "Topic %.*s has %u partitions, but the topology requires %u", (int)name.len,
                   name.data, actual, expected);
}

/* A missing source counts as one partition, so that the rest can still be validated. */
static void look_up_topics(struct streams_topology *t, const struct group_topics *topics)
{
    for (uint32_t i = 0; i < t->topic_count; i++) {
        struct streams_topic *topic = &t->topics[i];
        struct group_topic found;

        topic->existing = topics->find(topics->arg, topic->name, &found) ? found.partitions : 0;
        topic->partitions =
            topic->role == STREAMS_SOURCE ? MAX_OF(topic->existing, 1u) : topic->fixed_partitions;
        if (topic->role == STREAMS_SOURCE && topic->existing == 0)
            report_missing(t, STREAMS_MISSING_SOURCE_TOPICS, "Source", topic->name);
    }
}

static uint32_t largest_input(const struct streams_topology *t, const struct streams_topic_range *range)
{
    uint32_t most = 0;

    for (uint32_t i = range->first; i < range->end; i++)
        if (streams_topic_is_input(&t->topics[i]))
            most = MAX_OF(most, t->topics[i].partitions);
    return most;
}

/* Owns its arrays. */
struct propagation {
    uint32_t *subtopology_of; /* by topic */
    bool *visited;            /* by subtopology */
    uint32_t *stack, depth;
};

static void visit_once(struct propagation *p, uint32_t subtopology)
{
    if (!p->visited[subtopology])
        p->stack[p->depth++] = subtopology;
    p->visited[subtopology] = true;
}

static void propagate_from(struct streams_topology *t, struct propagation *p, uint32_t start, uint32_t tasks)
{
    visit_once(p, start);
    while (p->depth != 0) {
        const struct streams_topic_range *range = &t->ranges[p->stack[--p->depth]];

        for (uint32_t i = range->first; i < range->end; i++) {
            struct streams_topic *reader = t->topics[i].reader;

            if (t->topics[i].role == STREAMS_REPARTITION_SINK && reader != NULL && is_derived(reader) &&
                reader->partitions < tasks) {
                reader->partitions = tasks;
                visit_once(p, p->subtopology_of[reader - t->topics]);
            }
        }
    }
}

/* The largest counts go first, so one visit per subtopology is enough. This runs at every heartbeat. */
static void propagate_counts(struct streams_topology *t)
{
    struct propagation p = {.subtopology_of = mem_calloc((size_t)t->topic_count + 1, sizeof(uint32_t)),
                            .visited = mem_calloc((size_t)t->count + 1, sizeof(bool)),
                            .stack = mem_calloc((size_t)t->count + 1, sizeof(uint32_t))};
    struct tp_set starts = {0}; /* pairs of task count and subtopology */

    for (uint32_t s = 0; s < t->count; s++) {
        tp_set_push(&starts, tp_key(largest_input(t, &t->ranges[s]), s));
        for (uint32_t i = t->ranges[s].first; i < t->ranges[s].end; i++)
            p.subtopology_of[i] = s;
    }
    tp_set_sort(&starts);
    for (uint32_t i = starts.count; i > 0; i--)
        propagate_from(t, &p, tp_index(starts.keys[i - 1]), (uint32_t)tp_topic(starts.keys[i - 1]));
    tp_set_fini(&starts);
    mem_free(p.subtopology_of);
    mem_free(p.visited);
    mem_free(p.stack);
}

static void copartition(struct streams_topology *t, struct slice indexes)
{
    uint32_t required = 0, most = 0;

    for (size_t at = 0; at < indexes.len; at += 2) {
        const struct streams_topic *topic = &t->topics[be16_get(indexes.data + at)];

        most = MAX_OF(most, topic->partitions);
        if (required == 0 && !is_derived(topic))
            required = topic->partitions;
    }
    for (size_t at = 0; at < indexes.len; at += 2) {
        struct streams_topic *topic = &t->topics[be16_get(indexes.data + at)];

        if (is_derived(topic))
            topic->partitions = required != 0 ? required : most;
        else if (topic->partitions != required)
            report_mismatch(t, topic->name, topic->partitions, required);
    }
}

static const char *count_tasks(struct streams_topology *t)
{
    uint64_t total = 0;

    for (uint32_t s = 0; s < t->count; s++) {
        uint32_t tasks = t->subtopologies[s].tasks = largest_input(t, &t->ranges[s]);

        if (tasks == 0)
            return "A subtopology has no input with a known partition count.";
        for (uint32_t i = t->ranges[s].first; i < t->ranges[s].end; i++) {
            if (t->topics[i].role == STREAMS_CHANGELOG)
                t->topics[i].partitions = tasks;
            else if (is_derived(&t->topics[i]) && t->topics[i].partitions == 0)
                return "No subtopology writes to one of the repartition topics.";
        }
        total += tasks;
    }
    if (total > STREAMS_TASKS_MAX && set_status(t, STREAMS_INCORRECTLY_PARTITIONED_TOPICS))
        buf_printf(&t->detail, "The topology has more than %d tasks", STREAMS_TASKS_MAX);
    return NULL;
}

static void check_internal_topics(struct streams_topology *t)
{
    for (uint32_t i = 0; i < t->topic_count; i++) {
        const struct streams_topic *topic = &t->topics[i];

        if (streams_topic_is_internal(topic) && topic->existing != 0 && topic->existing != topic->partitions)
            report_mismatch(t, topic->name, topic->existing, topic->partitions);
    }
    for (uint32_t i = 0; i < t->topic_count; i++)
        if (streams_topic_is_internal(&t->topics[i]) && t->topics[i].existing == 0)
            report_missing(t, STREAMS_MISSING_INTERNAL_TOPICS, "Internal", t->topics[i].name);
}

const char *streams_topology_resolve(struct streams_topology *t, const struct group_topics *topics)
{
    const char *why;

    t->status = STREAMS_READY;
    look_up_topics(t, topics);
    propagate_counts(t);
    for (struct reader r = reader_of(buf_slice(&t->copartition_groups)); reader_left(&r) != 0;)
        copartition(t, reader_lslice(&r));
    why = count_tasks(t);
    if (why == NULL)
        check_internal_topics(t);
    return why;
}
