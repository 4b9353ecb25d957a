/* GOMSG why: diagnoses what is blocking or slowing clients right now, anywhere in the cluster, and gives
 * advice. `doctor` checks a node's setup; this checks runtime state. Causes are listed before their
 * effects. */
#include <stdarg.h>

#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "cluster/topology/empty_replicas.h"
#include "partition/standby.h"
#include "protocols/amqp/stats/client_list.h"
#include "server/admin/admin.h"
#include "server/admin/advice.h"
#include "server/common/lost_partitions.h"
#include "server/link/link.h"
#include "server/shovel/shovel.h"
#include "server/status/kafka_groups.h"
#include "server/status/status.h"

enum {
    NAMED_MAX = 5,  /* most groups, queues or partitions to list */
    BACKLOG = 1000, /* below this, active consumers count as keeping up */
    OUTBOX_SLOW_S = 5,
};

struct diagnosis {
    struct server *server;
    json_t *rows;
    const char *subject; /* of the findings that are being added */
    json_t *nodes;       /* owned; NULL: this node is not ready */
    bool one_subject;
};

static void add_finding(struct diagnosis *q, const char *level, const char *advice, struct slice text)
{
    json_array_append_new(q->rows, json_pack("{s:s, s:s, s:o, s:s}", "level", level, "subject", q->subject,
                                             "finding", admin_json_slice(text), "advice", advice));
}

__attribute__((format(printf, 4, 5))) static void report(struct diagnosis *q, const char *level,
                                                         const char *advice, const char *format, ...)
{
    char text[1000];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    add_finding(q, level, advice, slice_str(text));
}

static long long mib(const json_t *row, const char *key)
{
    return node_stats_number(row, key) >> 20;
}

/* ---- nodes and partitions ---- */

static void check_nodes(struct diagnosis *q)
{
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        const char *state = node_stats_text(n, "state"), *name = node_stats_text(n, "name");
        long long id = node_stats_number(n, "node"), other = node_stats_cut_from(q->nodes, n);
        char advice[160];

        snprintf(advice, sizeof(advice), strcmp(state, "leaving") == 0 ? ADVICE_LEAVING : ADVICE_DRAINED,
                 (unsigned)id);
        if (other != 0)
            report(q, "bad", ADVICE_NETWORK_CUT,
                   "node %lld (%s) has no connection to node %lld, though both are running", id, name, other);
        if (strcmp(state, "away") == 0)
            report(q, "bad", ADVICE_NODE_DOWN, "node %lld (%s) is down", id, name);
        else if (strcmp(state, "silent") == 0)
            report(q, "warn",
                   "query that node directly; it may be starting, stuck, unreachable, or running an older "
                   "release",
                   "node %lld (%s) does not answer, so this list may be incomplete", id, name);
        else if (strcmp(state, "leaving") == 0)
            report(q, "note", advice,
                   "node %lld (%s) is being drained, and then leaves the cluster permanently", id, name);
        else if (strcmp(state, "drained") == 0)
            report(q, "note", advice, "node %lld (%s) is drained", id, name);
    }
}

static void report_corruption(void *q, const char *what)
{
    if (json_array_size(((struct diagnosis *)q)->rows) < 50)
        report(q, "bad", ADVICE_CORRUPT, "%s", what);
}

static void report_pauses(struct diagnosis *q, const json_t *row)
{
    json_t *pause;
    size_t i;

    if (node_stats_flag(row, "paused"))
        report(q, "warn", "CLIENT UNPAUSE on that node ends it",
               "Redis clients of node %lld are paused by CLIENT PAUSE", node_stats_number(row, "node"));
    json_array_foreach (json_object_get(row, "pauses"), i, pause)
        report(q, "warn", "it resumes when that ends", "%s on node %lld is paused by %s",
               node_stats_flag(pause, "blocks_clients") ? "access to keys" : "key expiry",
               node_stats_number(row, "node"), node_stats_text(pause, "reason"));
}

static void report_awaited_keys(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    const struct topo_partition *p;
    unsigned named = 0;

    for (uint32_t i = 0; named < NAMED_MAX && (p = topo_partition_at(v, i)) != NULL; i++) {
        struct topo_replica_set awaited = topo_awaited_for_keys(v, p);

        if (awaited.count == 0)
            continue;
        named++;
        report(q, "bad",
               "resume or reconnect that node; the partition continues without its keys once the node "
               "is stopped or has been down for cluster.replace_after",
               "partition %u waits for node %u, which may still have the cached keys", i, awaited.nodes[0]);
    }
    topology_unpin(q->server->topology);
}

/* Lists of topics can exceed the length that `report` allows. */
static void report_with_topics(struct diagnosis *q, const char *level, const char *advice,
                               struct buf *finding, json_t *topics)
{
    topic_names_put(topics, "; affected topics: ", finding);
    add_finding(q, level, advice, buf_slice(finding));
    buf_fini(finding);
}

static void report_lost_partitions(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    json_t *topics = json_object();
    bool *is_lost = mem_calloc(v->total_partitions + 1, sizeof(*is_lost));
    unsigned lost = 0, general = 0;
    struct buf finding = {0};

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        is_lost[i] = partition_is_lost(q->server, v, i);
        if (is_lost[i]) {
            lost++;
            general += topo_partition_is_general(v, i);
        }
    }
    if (lost != 0 && server_has_majority(q->server)) {
        buf_printf(&finding, "%u partitions have no running replica", lost);
        if (general != 0)
            buf_printf(&finding, "; %u of them hold keys, queues and groups", general);
        topic_names_collect_marked(v, is_lost, topics);
        report_with_topics(q, "bad", ADVICE_NO_REPLICA, &finding, topics);
    }
    topology_unpin(q->server->topology);
    json_decref(topics);
    mem_free(is_lost);
}

static void check_writes(struct diagnosis *q)
{
    json_t *findings = q->server->ops->doctor(q->server, 0, NULL, NULL), *row;
    size_t i;

    report_awaited_keys(q);
    report_lost_partitions(q);
    json_array_foreach (findings, i, row) {
        const char *check = node_stats_text(row, "check"), *level = node_stats_text(row, "level");

        if (strcmp(level, "ok") != 0 && (strcmp(check, "cluster") == 0 || strcmp(check, "majority") == 0 ||
                                         strcmp(check, "partitions") == 0))
            report(q, level, node_stats_text(row, "advice"), "%s", node_stats_text(row, "finding"));
    }
    json_decref(findings);
    (void)server_damage(q->server, topology_pin(q->server->topology), report_corruption, q);
    topology_unpin(q->server->topology);
    json_array_foreach (q->nodes, i, row)
        report_pauses(q, row);
}

/* ---- memory, disk and connection limits ---- */

static bool is_exhausted(const json_t *node, enum engine e, enum engine_resource r)
{
    return node_stats_flag(budgets_of_node(node, e, r), "exhausted");
}

/* Exhausted budgets, and the usage of each engine if one is exhausted or the subject was asked for. */
static void report_budgets(struct diagnosis *q, const json_t *node, enum engine_resource r)
{
    static const char *const effects[ENGINES][ENGINE_RESOURCES] = {
        {"Redis writes get OOM", "Redis writes get MISCONF"},
        {"AMQP publishers are blocked", "AMQP publishers are blocked"},
        {"new Kafka groups and producers are refused", "writes to topics are refused"},
    };
    static const char *const remedies[ENGINES][ENGINE_RESOURCES] = {
        {"delete keys", "delete keys"},
        {"consume or purge queues", "consume or purge queues"},
        {"delete unused groups", "delete topics or shorten their retention"},
    };
    long long id = node_stats_number(node, "node");
    bool show_usage = q->one_subject;
    struct buf usage = {0};
    char advice[200];

    if (budgets_of_node(node, ENGINE_KEYS, r) == NULL)
        return;
    for (enum engine e = 0; e < ENGINES; e++) {
        const json_t *budget = budgets_of_node(node, e, r);

        buf_printf(&usage, "%s%s %lld of %lld MiB", e == 0 ? "" : ", ", engine_name(e),
                   mib(budget, "used_bytes"), mib(budget, "budget_bytes"));
        if (!is_exhausted(node, e, r))
            continue;
        snprintf(advice, sizeof(advice), "%s; or raise %s if it is set, else %s", remedies[e][r],
                 budgets_option(e, r), r == ENGINE_MEMORY ? "node.memory_limit" : "add disk space");
        report(q, "bad", advice, "%s have exhausted their %s budget on node %lld: %s", engine_name(e),
               engine_resource_name(r), id, effects[e][r]);
        show_usage = true;
    }
    if (show_usage)
        report(q, "ok", "", "%s usage on node %lld: %.*s", engine_resource_name(r), id, (int)usage.len,
               (const char *)usage.data);
    buf_fini(&usage);
}

static void check_memory(struct diagnosis *q)
{
    static const char advice[] = ADVICE_MEMORY;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        long long id = node_stats_number(n, "node"), used = mib(n, "memory_bytes"),
                  limit = mib(n, "memory_limit_bytes");

        if (node_stats_flag(n, "memory_short"))
            report(q, "bad", advice, "node %lld uses %lld of %lld MiB: it refuses writes that add data", id,
                   used, limit);
        else if (node_stats_flag(n, "keys_refused") && !is_exhausted(n, ENGINE_KEYS, ENGINE_MEMORY))
            report(q, "bad", "delete keys, raise kv.maxmemory, or let kv.maxmemory_policy evict",
                   "node %lld is above kv.maxmemory (%lld MiB) and cannot evict keys: Redis writes get OOM",
                   id, mib(n, "maxmemory_bytes"));
        else if (used > limit / 4 * 3)
            report(q, "warn", advice,
                   "node %lld uses %lld of %lld MiB, and will soon refuse writes that add data", id, used,
                   limit);
        report_budgets(q, n, ENGINE_MEMORY);
    }
}

static void check_disks(struct diagnosis *q)
{
    static const char advice[] = ADVICE_DISK_SPACE;
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        long long id = node_stats_number(n, "node"), left = mib(n, "disk_free_bytes"),
                  reserve = mib(n, "disk_reserve_bytes");

        if (node_stats_flag(n, "disk_failed"))
            report(q, "bad", ADVICE_DISK_FAILED, "node %lld is read-only: an fsync of its disk failed", id);
        else if (node_stats_flag(n, "disk_full"))
            report(q, "bad", advice,
                   "node %lld is read-only except for deletions: %lld MiB are free, and log.disk_reserve is "
                   "%lld MiB",
                   id, left, reserve);
        else if (node_stats_flag(n, "no_inodes"))
            report(q, "bad", ADVICE_INODES,
                   "the disk of node %lld is out of inodes: writes that need a new file are refused", id);
        else if (left != 0 && left < 4 * reserve)
            report(q, "warn", advice, "node %lld has %lld MiB free; at %lld MiB it refuses writes", id, left,
                   reserve);
        report_budgets(q, n, ENGINE_DISK);
    }
}

static void check_connections(struct diagnosis *q)
{
    json_t *n, *protocol;
    const char *name;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        long long id = node_stats_number(n, "node");

        if (node_stats_flag(n, "no_descriptors"))
            report(q, "bad",
                   "raise LimitNOFILE or ulimit -n, or look for a leak with gomsgctl connection list",
                   "node %lld refuses new clients: it has no file descriptors left for them", id);
        json_object_foreach (json_object_get(n, "protocols"), name, protocol)
            if (node_stats_flag(protocol, "full"))
                report(q, "bad", "raise that option, or look for a leak with gomsgctl connection list",
                       "node %lld refuses new clients: %s.max_connections is reached", id, name);
    }
}

/* ---- AMQP ---- */

/* Does not count clients without the connection.blocked capability. */
static unsigned count_blocked(struct server *s)
{
    struct api_reports reports;
    struct buf query = {0};
    unsigned blocked = 0;

    buf_put_u8(&query, API_QUERY_CLIENTS);
    buf_put_u8(&query, AMQP_CLIENT_LIST_CONNECTIONS);
    buf_put_lslice(&query, SLICE_NONE);
    buf_put_lslice(&query, SLICE_NONE);
    api_query_nodes(s, &query, &reports);
    for (unsigned i = 0; i < reports.count; i++) {
        struct reader r = reader_of(buf_slice(&reports.of[i].bytes));
        struct amqp_client_list_record record;
        struct amqp_connection_info c;

        while (amqp_client_list_next(&r, &record)) {
            amqp_client_list_connection(record.bytes, &c);
            blocked += c.blocked != 0;
        }
    }
    api_reports_fini(&reports);
    return blocked;
}

static bool has_memory_alarm(const json_t *node)
{
    bool has_budgets = json_object_get(node, "engines") != NULL; /* older releases have none */

    return node_stats_flag(node, has_budgets ? "queue_memory_alarm" : "memory_short");
}

static void check_publishers(struct diagnosis *q)
{
    unsigned blocked = count_blocked(q->server);
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        bool disk = (node_stats_flag(n, "disk_full") || is_exhausted(n, ENGINE_QUEUES, ENGINE_DISK)) &&
                    node_stats_number(n, "leads") != 0,
             memory = !disk;

        /* A node with a full disk that leads nothing still forwards publishes (amqp/alarm.c). */
        if (!disk && !has_memory_alarm(n))
            continue;
        report(q, "bad",
               "they resume automatically when that node has free space; consumers are served meanwhile",
               "AMQP publishers%s are blocked, as node %lld is low on %s; connections notified: %u",
               memory ? " whose messages stay in memory" : "", node_stats_number(n, "node"),
               memory ? "memory" : "disk", blocked);
        return;
    }
    if (!server_has_majority(q->server))
        report(q, "bad", "they resume automatically when it reaches a majority; see gomsgctl why writes",
               "AMQP publishers are blocked, as this node is cut off; connections notified: %u", blocked);
    else if (blocked != 0)
        report(q, "warn", "try again: the cause may just have ended", "AMQP connections that are blocked: %u",
               blocked);
}

static double backlog_score(const struct api_count *c)
{
    return c->stream || (c->consumers != 0 && c->now.ready < BACKLOG) ? 0 : (double)c->now.ready;
}

static void explain_queue(struct diagnosis *q, const json_t *queue)
{
    long long ready = node_stats_number(queue, "ready"), in = node_stats_number(queue, "in"),
              out = node_stats_number(queue, "out");
    char what[600];

    snprintf(what, sizeof(what), "queue %s of virtual host %s has %lld ready", node_stats_text(queue, "name"),
             node_stats_text(queue, "vhost"), ready);
    if (node_stats_number(queue, "consumers") == 0 && out == 0)
        report(q, ready < BACKLOG ? "note" : "warn",
               "start a consumer, or limit the queue's length with a policy", "%s and no consumer", what);
    else if (json_is_null(json_object_get(queue, "out")))
        report(q, "note", "try again in a few seconds, when its rates are known", "%s", what);
    else if (out == 0)
        report(q, "warn", "check whether its consumers hang; see gomsgctl consumer list",
               "%s; its consumers hold %lld and acknowledge none", what, node_stats_number(queue, "unacked"));
    else if (in >= out)
        report(q, "warn", "add consumers, or raise their prefetch",
               "%s; %lld messages per second arrive and %lld leave", what, in, out);
    else
        report(q, "note", "wait, or add consumers", "%s, and will be empty in about %lld s", what,
               ready / (out - in));
}

static void check_queues(struct diagnosis *q)
{
    struct api_counts counts;
    json_t *queues, *queue;
    size_t i;

    if (partitions_are_standby(q->server->partitions)) /* the consumers are on the source */
        return;
    api_counts_ask(q->server, NULL, 0, &counts);
    queues = server_heaviest_queues(q->server, &counts, backlog_score, NAMED_MAX + 1);
    json_array_foreach (queues, i, queue) {
        if (i < NAMED_MAX)
            explain_queue(q, queue);
        else
            report(q, "note", "see gomsgctl queue list", "further queues have messages waiting");
    }
    json_decref(queues);
    api_counts_fini(&counts);
}

/* ---- outboxes ---- */

static void check_outboxes(struct diagnosis *q)
{
    const char *advice = "check whether the target is full or has no leader; see gomsgctl outbox list";
    json_t *n;
    size_t i;

    json_array_foreach (q->nodes, i, n) {
        const json_t *outbox = json_object_get(n, "outbox"), *worst = json_object_get(outbox, "worst");
        bool full = node_stats_number(outbox, "full") != 0;

        if (full || node_stats_number(worst, "age") >= OUTBOX_SLOW_S)
            report(q, full ? "bad" : "warn", advice,
                   "the outbox for %s %s %s on node %lld; waiting there: %lld, for %lld s",
                   node_stats_text(worst, "kind"), node_stats_text(worst, "target"),
                   full ? "is full" : "is behind", node_stats_number(n, "node"),
                   node_stats_number(worst, "waiting"), node_stats_number(worst, "age"));
    }
}

/* ---- Kafka ---- */

static void explain_running_group(struct diagnosis *q, const json_t *group, const json_t *worst,
                                  const char *what)
{
    size_t members = (size_t)node_stats_number(group, "members"),
           partitions = (size_t)node_stats_number(group, "partitions");
    bool is_share = strcmp(node_stats_text(group, "type"), "share") == 0;

    if (strcmp(node_stats_text(group, "state"), "Stable") != 0)
        report(q, "warn", "if that lasts, look for a member that restarts or polls too seldom",
               "%s and rebalances (%s)", what, node_stats_text(group, "state"));
    else if (partitions > 1 && node_stats_number(worst, "lag") > node_stats_number(group, "lag") / 4 * 3)
        report(q, "warn", "look for a hot key or a stuck member; see gomsgctl group lag GROUP",
               "%s, %lld of them in partition %lld of %s", what, node_stats_number(worst, "lag"),
               node_stats_number(worst, "partition"), node_stats_text(worst, "topic"));
    else
        report(q, "warn",
               is_share || members < partitions
                   ? "if the lag grows, add consumers"
                   : "if the lag grows, add partitions or make the consumers faster",
               "%s; members: %zu, partitions: %zu", what, members, partitions);
}

static void explain_group(struct diagnosis *q, const json_t *group)
{
    long long lag = node_stats_number(group, "lag"), missed = node_stats_number(group, "missed");
    char what[400];

    snprintf(what, sizeof(what), "group %.300s is %lld record%s behind", node_stats_text(group, "name"), lag,
             lag == 1 ? "" : "s");
    if (missed != 0)
        report(q, "bad",
               "increase the topic's retention; to set where the group resumes, run gomsgctl group reset "
               "GROUP TO",
               "%s; %lld of them were deleted before it read them", what, missed);
    else if (node_stats_number(group, "members") == 0)
        report(q, lag < BACKLOG ? "note" : "warn",
               "start its consumers; if it is no longer used, run gomsgctl group delete GROUP",
               "%s and has no members", what);
    else
        explain_running_group(q, group, json_object_get(group, "worst"), what);
}

/* Ranks a group that deserves a finding, and adds "missed" and "worst" to its summary. */
static void note_lagging_group(const struct group_status *g, void *ranking)
{
    const struct groups_partition *worst = NULL;
    uint64_t missed = 0;

    for (size_t i = 0; i < g->count; i++) {
        const struct groups_partition *p = &g->parts[i];

        if (p->lag <= 0)
            continue;
        if (worst == NULL || p->lag > worst->lag)
            worst = p;
        if (p->start > p->committed)
            missed += (uint64_t)(p->start - p->committed);
    }
    if (worst == NULL ||
        (missed == 0 && json_array_size(g->members) != 0 && node_stats_number(g->summary, "lag") < BACKLOG))
        return;
    json_object_set_new(g->summary, "missed", json_integer((json_int_t)missed));
    json_object_set_new(g->summary, "worst",
                        json_pack("{s:o, s:I, s:I}", "topic", admin_json_slice(worst->topic), "partition",
                                  (json_int_t)worst->index, "lag", (json_int_t)worst->lag));
    groups_rank_by_lag(ranking, g->summary, NAMED_MAX + 1);
}

static void check_lag(struct diagnosis *q)
{
    json_t *groups = json_array(), *group;
    bool whole = server_groups_each(q->server, SLICE_NONE, note_lagging_group, groups).whole;
    size_t i;

    json_array_foreach (groups, i, group) {
        if (i < NAMED_MAX)
            explain_group(q, group);
        else
            report(q, "note", "see gomsgctl group list", "further groups are behind");
    }
    if (!whole)
        report(q, "warn", "see gomsgctl why writes",
               "the lag of some groups is not known: a leader does not answer");
    json_decref(groups);
}

static void report_held_shovels(struct diagnosis *q)
{
    const struct topology *v = topology_pin(q->server->topology);
    const char *reason = shovels_are_defined(v) ? links_hold_reason(q->server, v) : NULL;

    topology_unpin(q->server->topology);
    if (reason != NULL)
        report(q, "warn", "", "shovels and federation links are %s", reason);
}

static void report_topics_behind(struct diagnosis *q)
{
    json_t *topics = json_object();
    struct buf finding = {0};

    topic_names_collect(topology_pin(q->server->topology), link_partition_is_behind, topics);
    topology_unpin(q->server->topology);
    if (json_object_size(topics) != 0) {
        buf_put_str(&finding,
                    "the recovery point may lack records of partitions that are offline on the source");
        report_with_topics(q, "warn", "on the source, see gomsgctl why writes", &finding, topics);
    }
    json_decref(topics);
}

static void check_link(struct diagnosis *q)
{
    json_t *rows = admin_link_list(q->server, 0, NULL, NULL);
    const char *name = "", *role = "source", *state = "following", *problem = "";
    json_int_t lag_us = -1, lag_bytes = 0;

    (void)json_unpack(rows, "[{s:s, s:s, s:s, s:s, s?I, s?I}]", "name", &name, "role", &role, "state", &state,
                      "problem", &problem, "lag_us", &lag_us, "lag_bytes", &lag_bytes);
    if (strcmp(role, "source") != 0)
        report(q, "note", ADVICE_STANDBY,
               "this cluster is a standby, and refuses writes and AMQP connections");
    else
        report_held_shovels(q);
    report_topics_behind(q);
    if (strcmp(state, "following") != 0)
        report(q, "warn", problem[0] != '\0' ? "" : ADVICE_LINK_LAG, "link %s is %s%s%s", name, state,
               problem[0] != '\0' ? ": " : "", problem);
    if (lag_us >= 0 && strcmp(state, "interrupted") == 0) /* the source's log ends are unknown */
        report(q, "warn", "", "the standby is %.1f s behind", (double)lag_us / 1e6);
    else if (lag_us >= 0)
        report(q, lag_us / 1000 > LINK_LAG_WARNING_MS ? "warn" : "ok", "",
               "the standby is %.1f s and about %lld bytes behind", (double)lag_us / 1e6,
               (long long)lag_bytes);
    json_decref(rows);
}

/* ---- the subcommand ---- */

static const struct {
    const char *name;
    void (*check)(struct diagnosis *q);
} subjects[] = {
    {"nodes", check_nodes},   {"writes", check_writes},           {"memory", check_memory},
    {"disk", check_disks},    {"connections", check_connections}, {"publishers", check_publishers},
    {"queues", check_queues}, {"outbox", check_outboxes},         {"lag", check_lag},
    {"link", check_link},
};

/* A node with a new disk at a member's address does not count: that member may be lost. */
static bool has_refusal(struct server *s)
{
    struct bus_peer_info peers[64];
    unsigned count = s->bus == NULL ? 0 : bus_peers(s->bus, peers, ARRAY_LEN(peers));

    for (unsigned i = 0; i < count && i < ARRAY_LEN(peers); i++)
        if (peers[i].refused[0] != '\0' && !peers[i].wrong_node)
            return true;
    return false;
}

static void report_not_ready(struct diagnosis *q)
{
    struct server *s = q->server;
    json_t *health = s->ops->cluster_health(s, 0, NULL, NULL), *reason;
    struct topology_group group;
    size_t i;

    q->subject = "nodes";
    report(q, "bad",
           has_refusal(s) ? "a connection between nodes is refused; see gomsgctl doctor"
                          : "wait; follow the progress with gomsgctl status",
           "this node is %s and serves no clients; partitions recovered: %u", s->ops->state_text(s),
           __atomic_load_n(&s->recovered, __ATOMIC_RELAXED));
    json_array_foreach (json_object_get(health, "reasons"), i, reason)
        report(q, "bad", "check the connections to the other nodes with gomsgctl doctor", "%s",
               json_string_value(reason));
    topology_group_get(s->topology, &group);
    if (server_is_clustered(s) && group.phase != TOPOLOGY_FORMING && group.leader == 0 && !has_refusal(s))
        report(q, "bad", ADVICE_NO_MAJORITY, "this node reaches no majority of the cluster");
    json_decref(health);
}

json_t *admin_why(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct diagnosis q = {.server = s, .one_subject = argc != 0};
    size_t first = 0, end = ARRAY_LEN(subjects);

    while (argc != 0 && first < end && !slice_ieq(argv[0], subjects[first].name))
        first++;
    if (first == end) {
        buf_put_str(why, "the subjects are:");
        for (size_t i = 0; i < end; i++)
            buf_printf(why, " %s", subjects[i].name);
        return NULL;
    }
    q.rows = json_array();
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY) {
        report_not_ready(&q);
        return q.rows;
    }
    q.nodes = server_node_stats(s);
    for (size_t i = first; i < (argc == 0 ? end : first + 1); i++) {
        q.subject = subjects[i].name;
        subjects[i].check(&q);
    }
    q.subject = argc == 0 ? "all" : q.subject;
    if (json_array_size(q.rows) == 0)
        report(&q, "ok", "", "nothing is blocking clients");
    json_decref(q.nodes);
    return q.rows;
}
