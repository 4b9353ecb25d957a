/* A topic's partitions and settings, for gomsgctl and the console. */
#include "cluster/topology/redis_stream_topic.h"
#include "server/api/console.h"
#include "server/api/pagination.h"
#include "server/status/kafka_groups.h"

/* Reading records needs a named user, so that an open Redis port does not expose the topics. */
bool admin_may_inspect_topic(struct server *s, const struct resp_admin_call *call, admin_handler *handler)
{
    struct access_request q = {.kind = RULE_TOPIC, .host = call->host, .local = call->from_loopback};
    struct slice user = call->user.data == NULL ? ACCESS_REDIS_ANONYMOUS : call->user;
    bool allowed;

    q.operations = handler == admin_topic_partitions ? MAY_DESCRIBE
                   : handler == admin_topic_settings ? MAY_DESCRIBE_CONFIGS
                   : handler == admin_topic_records  ? MAY_READ
                                                     : 0;
    if (q.operations == 0 || call->ctl)
        return true;
    if (q.operations == MAY_READ && slice_eq(user, ACCESS_REDIS_ANONYMOUS))
        return false;
    q.name = call->argv[2];
    allowed = access_allows_as_in_kafka(topology_pin(s->topology), user, &q);
    topology_unpin(s->topology);
    return allowed;
}

struct groups_partition *topic_offsets(struct server *s, struct slice name, int64_t time_ms,
                                       uint32_t *ret_count)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(s->topology), name);
    struct groups_partition *parts = t == NULL ? NULL : mem_calloc(t->partitions, sizeof(*parts));

    *ret_count = t == NULL ? 0 : t->partitions;
    for (uint32_t i = 0; i < *ret_count; i++)
        parts[i] = (struct groups_partition){.topic_id = t->id,
                                             .topic = name,
                                             .index = i,
                                             .committed = -1,
                                             .start = -1,
                                             .end = -1,
                                             .at_time = -1};
    topology_unpin(s->topology);
    (void)server_groups_offsets(s, parts, *ret_count, time_ms);
    return parts;
}

static json_t *node_name(const struct topology *v, uint32_t id)
{
    const struct topo_node *n = topo_node_find(v, id);

    return n == NULL ? json_null() : api_text(n->name);
}

static json_t *node_names(const struct topology *v, struct topo_replica_set set)
{
    json_t *names = json_array();

    for (unsigned i = 0; i < set.count; i++)
        json_array_append_new(names, node_name(v, set.nodes[i]));
    return names;
}

/* If the leader does not respond, this node's view of the in-sync replicas may be outdated. */
static json_t *partition_row(struct server *s, const struct topology *v, uint32_t home,
                             const struct groups_partition *offsets)
{
    const struct topo_partition *p = server_is_clustered(s) ? topo_partition_at(v, home) : NULL;
    struct topo_replica_set leader = {1, {api_node_of_queue(s, v, &(struct topo_queue){.partition = home})}};
    bool known = offsets->end >= 0;

    return json_pack(
        "{s:I, s:o, s:o, s:o?, s:o?, s:o?, s:s}", "partition", (json_int_t)offsets->index, "leader",
        node_name(v, leader.nodes[0]), "replicas", node_names(v, p == NULL ? leader : topo_replicas(p)),
        "insync", known && server_has_majority(s) ? node_names(v, p == NULL ? leader : topo_insync(p)) : NULL,
        "start", known ? json_integer(offsets->start) : NULL, "end",
        known ? json_integer(offsets->end) : NULL, "error", known ? "" : "no leader responds");
}

/* Returns NULL if there is no such topic. */
static json_t *partition_rows(struct server *s, struct slice name)
{
    uint32_t count;
    struct groups_partition *parts = topic_offsets(s, name, -1, &count);
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *t = topo_topic_find(v, name);
    json_t *rows = t != NULL && parts != NULL && parts->topic_id == t->id ? json_array() : NULL;

    for (uint32_t i = 0; rows != NULL && i < count; i++)
        json_array_append_new(rows, partition_row(s, v, topo_topic_home(t, i), &parts[i]));
    topology_unpin(s->topology);
    mem_free(parts);
    return rows;
}

json_t *admin_topic_partitions(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *rows = partition_rows(s, argv[0]);

    (void)argc;
    if (rows == NULL)
        buf_put_str(why, "no such topic");
    return rows;
}

void api_console_partition_list(struct api_request *r)
{
    json_t *rows;

    if (r->user.data == NULL &&
        (!console_require_verb(r, "topics") || !console_require_verb(r, "topics.partitions")))
        return;
    if (!console_kafka_allows(r, RULE_TOPIC, r->path.name, MAY_DESCRIBE))
        api_refuse(r, "The user may not describe this topic");
    else if ((rows = partition_rows(r->server, r->path.name)) == NULL)
        api_not_found(r);
    else
        api_reply_rows(r, rows);
}

json_t *admin_topic_settings(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(s->topology), argv[0]);
    struct reader pairs = reader_of(t == NULL ? SLICE_NONE : t->configs);
    json_t *rows = t == NULL ? NULL : json_array();

    (void)argc;
    while (reader_left(&pairs) > 0 && !pairs.bad) {
        struct slice name = reader_lslice(&pairs), value = reader_lslice(&pairs);

        json_array_append_new(rows,
                              json_pack("{s:o, s:o}", "name", api_text(name), "value", api_text(value)));
    }
    topology_unpin(s->topology);
    if (rows == NULL)
        buf_put_str(why, "no such topic");
    return rows;
}
