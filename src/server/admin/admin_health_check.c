/* GOMSG check: health checks for probes. The result is one row with state "ok", or one "failed" row per
 * reason. A check whose result is unknown fails. */
#include <stdarg.h>

#include "base/clock.h"
#include "cluster/topology/cluster_link.h"
#include "server/admin/admin.h"
#include "server/status/kafka_groups.h"
#include "server/status/status.h"

enum { REASONS_MAX = 20 };

__attribute__((format(printf, 3, 4))) static json_t *add_result(json_t *rows, bool ok, const char *format,
                                                                ...)
{
    char text[1000];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    rows = rows == NULL ? json_array() : rows;
    if (json_array_size(rows) < REASONS_MAX)
        json_array_append_new(rows, json_pack("{s:s, s:o}", "state", ok ? "ok" : "failed", "finding",
                                              admin_json_slice(slice_str(text))));
    return rows;
}

static json_t *ok_if_empty(json_t *rows, const char *finding)
{
    return json_array_size(rows) == 0 ? add_result(rows, true, "%s", finding) : rows;
}

/* ---- this node ---- */

json_t *admin_check_alive(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)argc, (void)argv, (void)why;
    return add_result(NULL, true, "the node answers, and is %s", s->ops->state_text(s));
}

json_t *admin_check_ready(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const char *state;
    bool ready = s->ops->is_ready(s, &state);

    (void)argc, (void)argv, (void)why;
    return add_result(NULL, ready, "the node is %s", state);
}

json_t *admin_check_in_service(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topo_node *n = topo_node_find(topology_pin(s->topology), topology_node_id(s->topology));
    bool drained = n != NULL && n->drain != TOPO_DRAIN_NONE;

    topology_unpin(s->topology);
    return drained ? add_result(NULL, false, "the node is drained") : admin_check_ready(s, argc, argv, why);
}

static void add_corruption(void *rows, const char *what)
{
    (void)add_result(rows, false, "%s", what);
}

json_t *admin_check_data(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *rows = json_array();

    (void)argc, (void)argv, (void)why;
    (void)server_damage(s, topology_pin(s->topology), add_corruption, rows);
    topology_unpin(s->topology);
    if (log_store_suspects(s->logs) != 0)
        (void)add_result(rows, false, "logs with a segment that fails its checksum: %u",
                         log_store_suspects(s->logs));
    return ok_if_empty(rows, "no corruption is known");
}

json_t *admin_check_listener(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *facts = api_node_facts(s), *rows = NULL, *l;
    int64_t port;
    size_t i;

    (void)argc, (void)why;
    if (!slice_to_i64(argv[0], &port))
        port = -1;
    json_array_foreach (json_object_get(facts, "listeners"), i, l)
        if (node_stats_number(l, "port") == port || slice_ieq(argv[0], node_stats_text(l, "protocol")))
            rows = add_result(rows, true, "%s listens on %s, port %lld", node_stats_text(l, "protocol"),
                              node_stats_text(l, "ip_address"), node_stats_number(l, "port"));
    json_decref(facts);
    return rows != NULL ? rows
                        : add_result(NULL, false, "there is no listener for %.*s",
                                     (int)MIN_OF(argv[0].len, (size_t)300), (const char *)argv[0].data);
}

/* A node that just died or has a full disk stays in the ISRs for a while. A node that cannot reach a peer
 * stays until a write waits for it. */
static bool is_suspect(const json_t *nodes, const json_t *node)
{
    return node_stats_number(node, "uptime_ms") == 0 || node_stats_flag(node, "disk_full") ||
           node_stats_flag(node, "disk_failed") || node_stats_cut_from(nodes, node) != 0;
}

/* Whether the partition, without `self`, has a quorum of in-sync replicas only by counting suspect nodes.
 * A topic with one replica is unavailable during every restart, so it is no reason to wait. */
static bool depends_on_suspect(const struct topology *v, const struct topo_partition *p, uint32_t self,
                               const json_t *nodes)
{
    unsigned reliable = 0;

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        uint32_t id = (uint32_t)node_stats_number(node, "node");

        reliable += id != self && topo_is_insync(p, id) && !is_suspect(nodes, node);
    }
    return topo_partition_factor(v, p) != 1 && topo_is_insync(p, self) &&
           reliable < topo_partition_min_insync(v, p);
}

static bool is_voter(const struct topology_group *g, uint32_t node)
{
    for (unsigned i = 0; i < MIN_OF(g->count, (unsigned)ARRAY_LEN(g->members)); i++)
        if (g->members[i].node_id == node)
            return g->members[i].voter;
    return false;
}

/* Without a majority of the voters all leases end, however many replicas are in sync. */
static bool is_needed_for_majority(struct server *s, const json_t *nodes)
{
    uint32_t self = topology_node_id(s->topology);
    unsigned voters = 0, reliable = 0;
    struct topology_group g;

    topology_group_get(s->topology, &g);
    for (unsigned i = 0; i < MIN_OF(g.count, (unsigned)ARRAY_LEN(g.members)); i++)
        voters += g.members[i].voter;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        uint32_t id = (uint32_t)node_stats_number(node, "node");

        reliable += id != self && is_voter(&g, id) && strcmp(node_stats_text(node, "state"), "away") != 0 &&
                    !is_suspect(nodes, node);
    }
    return is_voter(&g, self) && reliable <= voters / 2;
}

static json_t *check_other_nodes(struct server *s)
{
    json_t *nodes = server_node_stats(s);
    const struct topology *v = topology_pin(s->topology);
    bool needed = is_needed_for_majority(s, nodes);
    unsigned count = 0;

    for (uint32_t i = 0; topo_partition_at(v, i) != NULL; i++)
        count += depends_on_suspect(v, topo_partition_at(v, i), topology_node_id(s->topology), nodes);
    topology_unpin(s->topology);
    json_decref(nodes);
    if (count == 0 && needed)
        return add_result(NULL, false, "without this node too few voters are left for a majority");
    if (count == 0)
        return add_result(NULL, true, "every partition keeps its quorum without this node");
    return add_result(
        NULL, false,
        "partitions whose quorum would depend on a node that is unreachable, unresponsive or cannot "
        "write: %u",
        count);
}

json_t *admin_check_quorum_critical(struct server *s, unsigned argc, const struct slice *argv,
                                    struct buf *why)
{
    json_t *critical;
    size_t count;

    (void)argc, (void)argv, (void)why;
    if (!server_is_clustered(s))
        return add_result(NULL, true, "the node is standalone and has no quorum to keep");
    if (!server_has_majority(s))
        return add_result(NULL, false, "the node reaches no majority, so the result is unknown");
    critical = api_critical_partitions(s);
    count = json_array_size(critical);
    json_decref(critical);
    if (count == 0)
        return check_other_nodes(s);
    return add_result(NULL, false, "partitions that lose their quorum without this node: %zu", count);
}

/* ---- the cluster ---- */

json_t *admin_check_healthy(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *health = s->ops->cluster_health(s, argc, argv, why), *reason;
    bool healthy = node_stats_flag(health, "healthy");
    json_t *rows = add_result(NULL, healthy, "the cluster is %s", healthy ? "healthy" : "not healthy");
    size_t i;

    json_array_foreach (json_object_get(health, "reasons"), i, reason)
        (void)add_result(rows, healthy, "%s", json_string_value(reason));
    json_decref(health);
    return rows;
}

/* ---- consumers ---- */

static bool read_bound(struct slice word, int64_t *ret, struct buf *why)
{
    if (slice_to_i64(word, ret) && *ret >= 0)
        return true;
    buf_put_str(why, "MAX must be a number, 0 or more");
    return false;
}

static void keep_summary(const struct group_status *group, void *ret)
{
    *(json_t **)ret = json_incref(group->summary);
}

/* check lag GROUP MAX */
json_t *admin_check_lag(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *group = NULL, *rows;
    int64_t limit;

    (void)argc;
    if (!read_bound(argv[1], &limit, why))
        return NULL;
    if (!server_groups_each(s, argv[0], keep_summary, &group).whole)
        rows = add_result(NULL, false, "the lag is not known: a leader does not answer");
    else if (group == NULL)
        rows = add_result(NULL, false, "there is no group %.*s", (int)MIN_OF(argv[0].len, (size_t)300),
                          (const char *)argv[0].data);
    else if (node_stats_number(group, "uncommitted") != 0)
        rows = add_result(
            NULL, node_stats_number(group, "uncommitted") <= limit - node_stats_number(group, "known_lag"),
            "the lag is not known: it is %lld, and up to %lld more in assigned partitions where the group "
            "has committed nothing; the limit is %lld",
            node_stats_number(group, "known_lag"), node_stats_number(group, "uncommitted"), (long long)limit);
    else if (json_is_null(json_object_get(group, "lag")))
        rows = add_result(NULL, false, "the lag is not known: the group has committed nothing");
    else
        rows =
            add_result(NULL, node_stats_number(group, "lag") <= limit, "the lag is %lld; the limit is %lld",
                       node_stats_number(group, "lag"), (long long)limit);
    json_decref(group);
    return rows;
}

/* check backlog QUEUE MAX [VHOST] */
json_t *admin_check_backlog(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topo_queue *q;
    struct api_counts counts;
    struct api_count c;
    int64_t limit;
    uint64_t id;
    bool known;

    if (!read_bound(argv[1], &limit, why))
        return NULL;
    q = topo_queue_find(topology_pin(s->topology), argc > 2 ? argv[2] : SLICE_LIT("/"), argv[0]);
    id = q == NULL ? 0 : q->id;
    topology_unpin(s->topology);
    if (id == 0)
        return add_result(NULL, false, "there is no queue %.*s", (int)MIN_OF(argv[0].len, (size_t)300),
                          (const char *)argv[0].data);
    api_counts_ask(s, &id, 1, &counts);
    known = api_counts_find(&counts, id, &c) && !c.failed;
    api_counts_fini(&counts);
    if (!known)
        return add_result(NULL, false, "the backlog is not known: the queue's leader does not report it");
    return add_result(NULL, c.now.ready <= (uint64_t)limit, "the backlog is %llu; the limit is %lld",
                      (unsigned long long)c.now.ready, (long long)limit);
}
