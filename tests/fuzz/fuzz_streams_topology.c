/* The topology of StreamsGroupHeartbeat: parsing, partition counts and task assignment. A topic exists if its
 * name ends in a digit from 1 to 9, which is its partition count. */
#include "base/check.h"
#include "protocols/kafka/coordinator/streams_topology.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool find_topic(void *arg, struct slice name, struct group_topic *ret)
{
    (void)arg;
    *ret = (struct group_topic){.name = name, .partitions = (uint32_t)name.data[name.len - 1] - '0'};
    return ret->partitions >= 1 && ret->partitions <= 9;
}

static const struct group_topics topics = {.version = 1, .find = find_topic};

/* The first member must get all tasks. */
static void join_members(const struct streams_topology *t, struct slice bytes, uint32_t tasks)
{
    static const char *const names[] = {"a", "b", "c"};
    struct streams_heartbeat streams = {.topology = bytes,
                                        .subtopologies = t->subtopologies,
                                        .subtopology_count = t->count,
                                        .ready = true,
                                        .standby_replicas = 1};
    struct consumer_heartbeat h = {.topics = &topics, .streams = &streams};
    struct consumer_response response;
    struct groups groups;
    struct group *g;

    groups_init(&groups, NULL, 0);
    g = group_add(&groups, SLICE_LIT("g"));
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        h.member_id = h.client_id = h.client_host = streams.process_id = slice_str(names[i]);
        CHECK(consumer_heartbeat(&groups, g, &h, 0, &response) == GROUP_OK);
        CHECK(response.assignment->count == (i == 0 ? tasks : 0));
    }
    groups_fini(&groups);
}

static void check_configs(const struct streams_topic *topic)
{
    struct reader r = reader_of(topic->configs);
    struct slice name, value;

    while (streams_next_config(&r, &name, &value))
        CHECK(name.data != NULL && value.data != NULL);
    CHECK(!r.bad);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct streams_topology t;
    uint32_t tasks = 0;

    if (streams_topology_parse(&t, slice_of(data, size)) == NULL &&
        streams_topology_resolve(&t, &topics) == NULL) {
        for (uint32_t i = 0; i < t.topic_count; i++) {
            CHECK(!streams_topic_is_internal(&t.topics[i]) || t.topics[i].partitions != 0);
            check_configs(&t.topics[i]);
        }
        for (uint32_t s = 0; s < t.count; s++) {
            CHECK(streams_topology_find(&t, t.subtopologies[s].id) == (int)s);
            tasks += t.subtopologies[s].tasks;
        }
        if (t.status == STREAMS_READY || t.status == STREAMS_MISSING_INTERNAL_TOPICS)
            join_members(&t, slice_of(data, size), tasks);
    }
    streams_topology_fini(&t);
    return 0;
}
