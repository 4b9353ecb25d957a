/* Node statistics for gomsgctl top, stat, why and check. The reader computes rates from the counters. */
#include "partition/pause.h"
#include "server/status/status.h"

#include <stdlib.h>
#include <time.h>

#include "base/memory_budget.h"
#include "base/clock.h"
#include "cluster/topology/reassignment_settings.h"
#include "io/connection_limit.h"
#include "metrics/protocol_totals.h"
#include "partition/standby.h"
#include "protocols/resp/admin/write_blockers.h"
#include "server/status/kafka_groups.h"
#include "protocols/resp/admin/maxmemory.h"
#include "partition/memory_accounting.h"
#include "server/common/system_limits.h"

enum { ROWS_MAX = 1000, MEASURED_AT_ONCE = 8192 };

/* ---- this node ---- */

/* "latency" alternates bucket index and count for the nonempty buckets of struct hist. */
static json_t *protocol_json(struct server *s, const char *protocol)
{
    json_t *latency = json_array();
    struct metrics_totals t;

    metrics_protocol_totals(protocol, "gomsg", &t); /* exclude monitoring commands */
    for (unsigned i = 0; i < HIST_BUCKETS; i++) {
        if (t.latency.buckets[i] == 0)
            continue;
        json_array_append_new(latency, json_integer(i));
        json_array_append_new(latency, json_integer((json_int_t)t.latency.buckets[i]));
    }
    return json_pack("{s:i, s:I, s:I, s:I, s:I, s:o}", "connections", (int)server_connections(s, protocol),
                     "requests", (json_int_t)hist_count(&t.latency), "errors", (json_int_t)t.errors,
                     "bytes_in", (json_int_t)t.bytes_in, "bytes_out", (json_int_t)t.bytes_out, "latency",
                     latency);
}

static void set_number(json_t *row, const char *key, uint64_t number)
{
    json_object_set_new(row, key, json_integer((json_int_t)number));
}

static void add_partitions(struct server *s, json_t *row)
{
    uint64_t keys = 0, leads = 0;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);
        struct partition_info info;

        if (partition_role_for_reads(p) < PARTITION_LEADER)
            continue;
        partition_info(p, &info);
        keys += info.keys;
        leads++;
    }
    set_number(row, "keys", keys);
    set_number(row, "leads", leads);
}

static json_t *pauses_json(struct server *s)
{
    json_t *pauses = json_array();
    uint32_t reasons = 0;

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++)
        reasons |= partition_pauses(partitions_get(s->partitions, i));
    reasons &= ~(uint32_t)(PAUSED_CLIENT_WRITES | PAUSED_CLIENT_READS); /* the field "paused" */
    for (unsigned bit = 0; bit < PAUSE_REASONS; bit++)
        if (reasons >> bit & 1)
            json_array_append_new(pauses,
                                  json_pack("{s:s, s:b}", "reason", pause_reason_text(bit), "blocks_clients",
                                            (int)(pauses_blocking(KEYS_CLIENTS) >> bit & 1)));
    return pauses;
}

static void add_listeners(struct server *s, json_t *row)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);

    for (const struct server_listener *l = s->listeners; l < s->listeners + count; l++) {
        json_t *protocol = json_object_get(json_object_get(row, "protocols"), l->protocol);

        if (protocol != NULL && listener_is_full(l->listener))
            json_object_set_new(protocol, "full", json_true());
        if (listener_lacks_descriptors(l->listener))
            json_object_set_new(row, "no_descriptors", json_true());
    }
}

json_t *server_unreached(struct server *s)
{
    struct bus_peer_info peers[64];
    unsigned count = s->bus == NULL ? 0 : bus_peers(s->bus, peers, ARRAY_LEN(peers));
    const struct topology *v = topology_pin(s->topology);
    json_t *ids = json_array();

    for (unsigned i = 0; i < count && i < ARRAY_LEN(peers); i++) {
        const struct topo_node *n = topo_node_find(v, peers[i].node_id);

        if (n != NULL && n->id != topology_node_id(s->topology) && n->state != TOPO_NODE_FENCED &&
            !(peers[i].control_up && peers[i].data_up))
            json_array_append_new(ids, json_integer(n->id));
    }
    topology_unpin(s->topology);
    return ids;
}

static void add_database(uint32_t index, const struct database_report *r, void *databases)
{
    json_array_append_new(databases,
                          json_pack("{s:i, s:I, s:I, s:I, s:s, s:I, s:b}", "database", (int)index, "keys",
                                    (json_int_t)r->keys, "used_bytes", (json_int_t)r->bytes,
                                    "maxmemory_bytes", (json_int_t)r->maxmemory, "maxmemory_policy",
                                    r->policy, "evicted_keys", (json_int_t)r->evicted, "full", r->is_full));
}

/* Each key counts on its leader, so the rows of all nodes add up. */
static json_t *databases_json(struct server *s)
{
    json_t *databases = json_array();

    maxmemory_report_databases(s->resp, true, add_database, databases);
    return databases;
}

json_t *server_own_node_stats(struct server *s)
{
    json_t *row = json_pack("{s:b, s:b, s:b, s:b, s:b, s:{s:o, s:o, s:o}}", "memory_short", budget_is_short(),
                            "keys_refused", resp_is_out_of_memory(s->resp, MEMORY_POOL_SHARED), "paused",
                            resp_is_paused(s->resp), "disk_full", !log_store_may_grow(s->logs), "disk_failed",
                            log_store_health(s->logs) != 0, "protocols", "resp", protocol_json(s, "resp"),
                            "kafka", protocol_json(s, "kafka"), "amqp", protocol_json(s, "amqp"));
    struct log_store_stats logs;
    struct timespec cpu;

    log_store_stats(s->logs, &logs);
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
    set_number(row, "uptime_ms", (clock_mono_us() - s->started_us) / 1000);
    set_number(row, "cpu_ms", (uint64_t)cpu.tv_sec * 1000 + (uint64_t)cpu.tv_nsec / 1000000);
    set_number(row, "memory_bytes", budget_used());
    set_number(row, "memory_limit_bytes", budget_limit());
    set_number(row, "maxmemory_bytes", (uint64_t)CONFIG_GET(s->config, kv_maxmemory));
    set_number(row, "disk_free_bytes", logs.disk_free);
    set_number(row, "disk_reserve_bytes", (uint64_t)s->config->log_disk_reserve);
    set_number(row, "node", topology_node_id(s->topology));
    json_object_set_new(row, "cut_off", json_boolean(!server_has_majority(s)));
    json_object_set_new(row, "unreached", server_unreached(s));
    json_object_set_new(row, "no_inodes", json_boolean(limits_lack_inodes(s->config)));
    add_listeners(s, row);
    add_partitions(s, row);
    json_object_set_new(row, "pauses", pauses_json(s));
    json_object_set_new(row, "outbox", server_outbox_summary(s));
    json_object_set_new(row, "databases", databases_json(s));
    json_object_set_new(row, "engines", budgets_json(s));
    json_object_set_new(row, "queue_memory_alarm", json_boolean(engine_memory_is_short(ENGINE_QUEUES)));
    return row;
}

/* ---- all nodes ---- */

struct merge {
    const struct topology *view;
    struct api_reports reports;
    json_t *rows;
};

static bool add_node(const struct topo_node *n, void *arg)
{
    struct merge *merge = arg;
    const char *state = n->state == TOPO_NODE_FENCED ? "away" : "silent";
    json_t *row = NULL;
    uint32_t successor;

    for (const struct api_report *r = merge->reports.of; r < merge->reports.of + merge->reports.count; r++)
        if (r->node == n->id && r->answered)
            row = json_loadb((const char *)r->bytes.data, r->bytes.len, 0, NULL);
    if (row == NULL)
        row = json_object();
    else if (n->state != TOPO_NODE_FENCED)
        state = topo_retires(merge->view, n->id, &successor) ? "leaving"
                : n->drain != TOPO_DRAIN_NONE                ? "drained"
                                                             : "active";
    set_number(row, "node", n->id);
    json_object_set_new(row, "name", admin_json_slice(n->name));
    json_object_set_new(row, "state", json_string(state));
    if (n->state != TOPO_NODE_FENCED)
        json_object_update_new(row, json_pack("{s:b, s:b, s:b}", "slow", n->slow, "clock_off", n->clock_off,
                                              "is_drained", n->drain != TOPO_DRAIN_NONE));
    json_array_append_new(merge->rows, row);
    return true;
}

static json_t *query_stats(struct server *s, bool with_facts)
{
    struct merge merge = {.rows = json_array()};
    struct buf query = {0};

    buf_put_u8(&query, API_QUERY_NODE_STATS);
    if (with_facts)
        buf_put_u8(&query, 1);
    api_query_nodes(s, &query, &merge.reports);
    merge.view = topology_pin(s->topology);
    topo_each_node(merge.view, add_node, &merge);
    topology_unpin(s->topology);
    api_reports_fini(&merge.reports);
    return merge.rows;
}

json_t *server_node_stats(struct server *s)
{
    return query_stats(s, false);
}

json_t *server_node_stats_with_facts(struct server *s)
{
    return query_stats(s, true);
}

long long node_stats_cut_from(const json_t *nodes, const json_t *row)
{
    json_t *id, *other;
    size_t i, k;

    json_array_foreach (json_object_get(row, "unreached"), i, id)
        json_array_foreach (nodes, k, other)
            if (json_equal(json_object_get(other, "node"), id) && node_stats_number(other, "uptime_ms") != 0)
                return json_integer_value(id);
    return 0;
}

/* ---- top-N rankings ---- */

struct ranked {
    double weight;
    const void *item;
};

/* Keeps the `most` heaviest items in order. Of equal ones, the earlier comes first. */
static void rank(struct buf *ranking, double weight, const void *item, unsigned most)
{
    size_t count = ranking->len / sizeof(struct ranked), at = count;
    struct ranked *all;

    buf_reserve(ranking, sizeof(*all));
    all = (void *)ranking->data;
    for (; at > 0 && all[at - 1].weight < weight; at--)
        all[at] = all[at - 1];
    all[at] = (struct ranked){weight, item};
    if (count < most)
        buf_advance(ranking, sizeof(*all));
}

static const void *ranked_at(const struct buf *ranking, size_t i)
{
    return ((const struct ranked *)(const void *)ranking->data)[i].item;
}

static double event_rate(const struct api_count *c, enum amqp_event event)
{
    return c->span_ms == 0 ? 0 : api_rate(c->now.events[event], c->before.events[event], c->span_ms);
}

static double rate_out(const struct api_count *c)
{
    return event_rate(c, AMQP_EVENT_ACK) + event_rate(c, AMQP_EVENT_DELIVER_NO_ACK) +
           event_rate(c, AMQP_EVENT_GET_NO_ACK);
}

static json_t *rate_json(const struct api_count *c, double rate)
{
    return c->span_ms == 0 ? json_null() : json_integer((json_int_t)(rate + 0.5));
}

struct queue_ranking {
    const struct api_counts *counts;
    node_stats_weigh_fn *weigh;
    unsigned most;
    struct buf ranking;
};

static bool weigh_queue(const struct topo_queue *q, void *arg)
{
    struct queue_ranking *w = arg;
    struct api_count c;

    if (api_counts_find(w->counts, q->id, &c) && !c.failed && w->weigh(&c) > 0)
        rank(&w->ranking, w->weigh(&c), q, w->most);
    return true;
}

json_t *server_heaviest_queues(struct server *s, const struct api_counts *counts, node_stats_weigh_fn *weigh,
                               unsigned most)
{
    struct queue_ranking w = {.counts = counts, .weigh = weigh, .most = most};
    json_t *rows = json_array();
    size_t count;

    topo_each_queue(topology_pin(s->topology), SLICE_NONE, weigh_queue, &w);
    count = w.ranking.len / sizeof(struct ranked);
    for (size_t i = 0; i < count; i++) {
        const struct topo_queue *q = ranked_at(&w.ranking, i);
        struct api_count c;

        (void)api_counts_find(counts, q->id, &c);
        json_array_append_new(rows, json_pack("{s:o, s:o, s:I, s:I, s:I, s:o, s:o}", "vhost",
                                              admin_json_slice(q->vhost), "name", admin_json_slice(q->name),
                                              "ready", (json_int_t)c.now.ready, "unacked",
                                              (json_int_t)c.now.unacked, "consumers", (json_int_t)c.consumers,
                                              "in", rate_json(&c, event_rate(&c, AMQP_EVENT_PUBLISH)), "out",
                                              rate_json(&c, rate_out(&c))));
    }
    topology_unpin(s->topology);
    buf_fini(&w.ranking);
    return rows;
}

/* ---- GOMSG top ---- */

static double activity_score(const struct api_count *c)
{
    return 1 + (double)(c->now.ready + c->now.unacked) +
           60 * (event_rate(c, AMQP_EVENT_PUBLISH) + rate_out(c));
}

static void add_queues(struct server *s, json_t *answer, unsigned rows)
{
    struct api_totals sum = {0};
    struct api_counts counts;

    api_counts_ask(s, NULL, 0, &counts);
    api_counts_add(&counts, topology_pin(s->topology), SLICE_NONE, &sum);
    topology_unpin(s->topology);
    set_number(answer, "queue_count", sum.queues);
    if (sum.unknown == 0)
        set_number(answer, "queued", sum.ready + sum.unacked);
    if (rows != 0)
        json_object_set_new(answer, "queues", server_heaviest_queues(s, &counts, activity_score, rows));
    api_counts_fini(&counts);
}

struct group_totals {
    json_t *shown;
    unsigned rows;
    uint64_t count, lag;
    bool has_unknown_lag;
};

static void add_group(const struct group_status *group, void *arg)
{
    struct group_totals *t = arg;

    t->count++;
    t->has_unknown_lag |= node_stats_number(group->summary, "uncommitted") != 0;
    t->lag += (uint64_t)node_stats_number(group->summary, "lag");
    groups_rank_by_lag(t->shown, group->summary, t->rows);
}

static void add_groups(struct server *s, json_t *answer, unsigned rows)
{
    struct group_totals t = {.shown = json_array(), .rows = rows};
    bool whole = server_groups_each(s, SLICE_NONE, add_group, &t).whole;

    set_number(answer, "group_count", t.count);
    if (whole && !t.has_unknown_lag)
        set_number(answer, "lag", t.lag);
    json_object_set_new(answer, "groups", t.shown);
}

struct topics {
    json_t *rows;
    struct buf ids;   /* a uvarint for each row */
    size_t measured;  /* rows */
    struct buf parts; /* struct groups_partition of the following rows; names borrow from them */
    struct buf silent;
};

static bool add_topic(const struct topo_topic *t, void *arg)
{
    struct topics *x = arg;

    json_array_append_new(x->rows, json_pack("{s:o, s:I}", "name", admin_json_slice(t->name), "partitions",
                                             (json_int_t)t->partitions));
    buf_put_uvarint(&x->ids, t->id);
    return true;
}

static void measure_topics(struct server *s, struct topics *x, size_t end)
{
    struct groups_partition *p = (void *)x->parts.data;

    (void)server_groups_offsets_among(s, &x->silent, p, x->parts.len / sizeof(*p), -1);
    for (; x->measured < end; x->measured++) {
        json_t *row = json_array_get(x->rows, x->measured);
        uint64_t written = 0, records = 0;
        bool known = true;

        for (long long n = node_stats_number(row, "partitions"); n > 0; n--, p++) {
            known = known && p->end >= 0;
            written += (uint64_t)p->end;
            records += (uint64_t)(p->end - p->start);
        }
        if (known) {
            set_number(row, "written", written);
            set_number(row, "records", records);
        }
    }
    buf_clear(&x->parts);
}

/* Lists all topics, because finding the busy ones takes two responses. "written" sums a topic's end
 * offsets. */
static json_t *topics_json(struct server *s)
{
    struct topics x = {.rows = json_array()};
    struct reader ids;
    json_t *row;
    size_t i;

    topo_each_topic(topology_pin(s->topology), add_topic, &x);
    topology_unpin(s->topology);
    ids = reader_of(buf_slice(&x.ids));
    json_array_foreach (x.rows, i, row) {
        struct groups_partition p = {reader_uvarint(&ids), api_slice(json_object_get(row, "name")),
                                     .committed = -1};

        for (long long n = node_stats_number(row, "partitions"); p.index < n; p.index++)
            buf_put(&x.parts, &p, sizeof(p));
        if (x.parts.len >= MEASURED_AT_ONCE * sizeof(p) || i + 1 == json_array_size(x.rows))
            measure_topics(s, &x, i + 1);
    }
    buf_fini(&x.ids);
    buf_fini(&x.parts);
    buf_fini(&x.silent);
    return x.rows;
}

/* top ROWS: lists up to ROWS queues and groups; 0 also omits topics. Incomplete sums are omitted. */
json_t *admin_top(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *answer;
    int64_t rows;

    (void)argc;
    if (!slice_to_i64(argv[0], &rows) || rows < 0 || rows > ROWS_MAX) {
        buf_printf(why, "the number of rows must be from 0 to %d", ROWS_MAX);
        return NULL;
    }
    answer = json_pack("{s:o}", "nodes", server_node_stats(s));
    if (rows != 0)
        json_object_set_new(answer, "topics", topics_json(s));
    set_number(answer, "time_ms", (uint64_t)clock_wall_ms());
    set_number(answer, "partitions", partitions_count(s->partitions));
    set_number(answer, "topic_count", topology_pin(s->topology)->topics.count);
    topology_unpin(s->topology);
    add_queues(s, answer, (unsigned)rows);
    add_groups(s, answer, (unsigned)rows);
    return answer;
}
