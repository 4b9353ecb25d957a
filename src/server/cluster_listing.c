/* A listing starts from the queried node's own rows. Every node then sends a JSON report, and the
 * listing's merge function applies the reports to the rows. The query is one byte: enum report_kind. */
#include "server/cluster_listing.h"

#include "base/clock.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/topic_place.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "protocols/amqp/amqp.h"
#include "queue/queue.h"
#include "queue/replica_size.h"
#include "server/admin/admin.h"
#include "server/api/api.h"
#include "server/cdc/capture.h"
#include "server/internal.h"
#include "server/status/status.h"
#include "server/tiering/tiering.h"
#include "server/topic_to_keys/sink.h"
#include "stream/stream.h"

enum { OPEN_FOR_US = 500000, ID_TEXT = 33 };

/* The numbers are sent to other nodes. */
enum report_kind { NO_REPORT, TOPICS, QUEUES, CONNECTIONS, OUTBOX, REPLICAS, PARTITIONS, CAPTURES };

/* In a report on topics or queues, each object's id maps to an array with these elements. */
enum usage { USAGE_LOGS, USAGE_RECORDS, USAGE_BYTES, USAGE_REMOTE, USAGE_UPLOAD_LAG };

struct merge {
    struct server *server;
    json_t *rows;
    json_t *reports; /* [{"node", "report"}] of the nodes that answered */
    json_t *nodes;
    bool all_answered;
    struct api_counts counts; /* for QUEUES */
};

static void set_number(json_t *row, const char *key, uint64_t value)
{
    json_object_set_new(row, key, json_integer((json_int_t)value));
}

static const char *id_text(uint64_t id, char text[ID_TEXT])
{
    snprintf(text, ID_TEXT, "%llu", (unsigned long long)id);
    return text;
}

/* ---- this node's reports ---- */

struct usage_scan {
    struct server *server;
    const struct topology *view;
    json_t *report;
    uint64_t open_until_us; /* the querying node does not wait long */
};

static void put_usage(struct usage_scan *scan, const char *id, uint64_t logs, uint64_t records,
                      uint64_t bytes, struct tier_usage tier)
{
    json_object_set_new(scan->report, id,
                        json_pack("[I, I, I, I, I]", (json_int_t)logs, (json_int_t)records, (json_int_t)bytes,
                                  (json_int_t)tier.remote_bytes, (json_int_t)tier.lag_bytes));
}

static bool measure_topic(const struct topo_topic *t, void *arg)
{
    struct usage_scan *scan = arg;
    struct tier_usage tier = {0};
    struct server *s = scan->server;
    uint64_t logs = 0, records = 0, bytes = 0;
    char id[ID_TEXT];

    for (uint32_t i = 0; i < t->partitions; i++) {
        struct stream_place place = stream_place_of(s->partitions, t, i);
        struct stream *stream;

        if (!partition_may(partitions_get(s->partitions, place.partition), TO_MEASURE_TOPICS))
            continue;
        stream = stream_find(s->streams, t->id, i);
        if (stream == NULL && clock_mono_us() > scan->open_until_us)
            continue;
        if (stream == NULL && stream_bytes(s->streams, &place) == 0) { /* opening it would cost memory */
            logs++;
            continue;
        }
        if (stream == NULL && stream_open(s->streams, &place, &stream) < 0)
            continue;
        logs++;
        records += (uint64_t)MAX_OF(stream_high_watermark(stream) - stream_start(stream), 0);
        bytes += log_bytes(stream_log(stream));
        tiering_add_usage(s, stream, &tier);
        stream_unref(stream);
    }
    identity_hex(t->uuid, id);
    if (logs != 0)
        put_usage(scan, id, logs, records, bytes, tier);
    return true;
}

/* Reports what API_QUERY_COUNTS lacks: log sizes, and stream queues that have several leaders. */
static bool measure_queue(const struct topo_queue *q, void *arg)
{
    struct usage_scan *scan = arg;
    struct server *s = scan->server;
    struct partition *p = partitions_get(s->partitions, q->partition);
    uint64_t records = 0, bytes = 0;
    char id[ID_TEXT];

    if (q->stream) {
        (void)amqp_stream_size(s->amqp, scan->view, q, &records, &bytes);
    } else if (api_node_of_queue(s, scan->view, q) == topology_node_id(s->topology) &&
               partition_state(p) == PARTITION_OPEN) {
        struct partition_guard g;
        struct queue *engine;

        partition_enter_background(p, PARTITION_NO_KEYS, &g);
        engine = queue_find(partition_queues(p), q->id);
        bytes = engine == NULL ? 0 : log_bytes(queue_log(engine));
        if (partition_leads_standby(p) && topo_queue_is_on_disk(q) &&
            topo_queue_by_id(topology_view(s->topology), q->id) != NULL)
            bytes = queue_replica_bytes(partition_queues(p), q->id);
        (void)partition_leave(&g);
    }
    if (bytes != 0)
        put_usage(scan, id_text(q->id, id), 1, records, bytes, (struct tier_usage){0});
    return true;
}

static json_t *report_usage(struct server *s, enum report_kind kind)
{
    struct usage_scan scan = {s, topology_pin(s->topology), json_object(), clock_mono_us() + OPEN_FOR_US};

    if (kind == TOPICS)
        topo_each_topic(scan.view, measure_topic, &scan);
    else
        topo_each_queue(scan.view, SLICE_NONE, measure_queue, &scan);
    topology_unpin(s->topology);
    return scan.report;
}

/* ---- merging ---- */

static json_t *report_at(const struct merge *m, size_t index)
{
    return json_object_get(json_array_get(m->reports, index), "report");
}

static bool has_answered(const struct merge *m, uint32_t node)
{
    for (size_t i = 0; i < json_array_size(m->reports); i++)
        if (node_stats_number(json_array_get(m->reports, i), "node") == node)
            return true;
    return false;
}

static uint64_t total(const struct merge *m, const char *id, enum usage what)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < json_array_size(m->reports); i++)
        sum += (uint64_t)json_integer_value(json_array_get(json_object_get(report_at(m, i), id), what));
    return sum;
}

static void complete_topic(json_t *row, void *merge)
{
    const char *id = node_stats_text(row, "id");

    if (total(merge, id, USAGE_LOGS) == (uint64_t)node_stats_number(row, "partitions")) {
        set_number(row, "records", total(merge, id, USAGE_RECORDS));
        set_number(row, "bytes", total(merge, id, USAGE_BYTES));
        set_number(row, "remote_bytes", total(merge, id, USAGE_REMOTE));
        set_number(row, "upload_lag_bytes", total(merge, id, USAGE_UPLOAD_LAG));
    } else {
        json_object_set_new(row, "error", json_string("a partition's leader did not report its size"));
    }
}

static void merge_queue(struct merge *m, const struct api_counts *counts, const struct topology *v,
                        json_t *row)
{
    const struct topo_queue *q = topo_queue_by_id(v, (uint64_t)node_stats_number(row, "id"));
    uint32_t leader = q == NULL ? 0 : api_node_of_queue(m->server, v, q);
    struct api_count count;
    char id[ID_TEXT];

    if (q == NULL || (!q->stream && (leader == 0 || leader == topology_node_id(m->server->topology))))
        return;
    (void)id_text(q->id, id);
    if (!api_counts_find(counts, q->id, &count)) {
        if (!q->stream || !m->all_answered) {
            json_object_set_new(row, "error", json_string("its leader did not report its counts"));
            return;
        }
        count.now.ready = total(m, id, USAGE_RECORDS);
    }
    set_number(row, "ready", count.now.ready);
    set_number(row, "unacked", count.now.unacked);
    set_number(row, "consumers", count.consumers);
    set_number(row, "dead_letters", count.letters);
    set_number(row, "bytes", total(m, id, USAGE_BYTES));
    if (!has_answered(m, leader)) /* it reported its counts, but missed the query for sizes */
        json_object_set_new(row, "bytes", json_null());
    json_object_set_new(row, "error", json_string(count.failed != 0 ? "it has failed on its leader" : ""));
}

static void complete_queue(json_t *row, void *merge)
{
    struct merge *m = merge;

    merge_queue(m, &m->counts, topology_pin(m->server->topology), row);
    topology_unpin(m->server->topology);
}

static void set_node(json_t *rows, uint64_t node)
{
    for (size_t i = 0; i < json_array_size(rows); i++)
        set_number(json_array_get(rows, i), "node", node);
}

static void concatenate(struct merge *m)
{
    json_array_clear(m->rows);
    for (size_t i = 0; i < json_array_size(m->reports); i++) {
        set_node(report_at(m, i), (uint64_t)node_stats_number(json_array_get(m->reports, i), "node"));
        json_array_extend(m->rows, report_at(m, i));
    }
}

/* A node reports every partition, including those of which it has no replica. */
static void merge_replicas(struct merge *m)
{
    const struct topology *v = topology_pin(m->server->topology);

    concatenate(m);
    for (size_t i = json_array_size(m->rows); i-- > 0;) {
        const json_t *row = json_array_get(m->rows, i);
        uint32_t index = (uint32_t)node_stats_number(row, "index");
        const struct topo_partition *p = index < v->total_partitions ? topo_partition_at(v, index) : NULL;

        if (p != NULL && !topo_is_replica(p, (uint32_t)node_stats_number(row, "node")) &&
            node_stats_number(row, "log_bytes") == 0)
            json_array_remove(m->rows, i);
    }
    topology_unpin(m->server->topology);
}

/* Only a leader's row has the replication lag. */
static void merge_partitions(struct merge *m)
{
    for (size_t i = 0; i < json_array_size(m->reports); i++)
        for (size_t k = 0; k < json_array_size(m->rows); k++)
            json_object_update_missing(json_array_get(m->rows, k), json_array_get(report_at(m, i), k));
}

static void merge_capture(json_t *row, const json_t *other, long long node)
{
    if (!json_equal(json_object_get(row, "name"), json_object_get(other, "name")))
        return;
    set_number(row, "lost", (uint64_t)(node_stats_number(row, "lost") + node_stats_number(other, "lost")));
    if (strcmp(node_stats_text(row, "state"), "live") != 0 ||
        strcmp(node_stats_text(other, "state"), "live") == 0)
        return;
    json_object_set(row, "state", json_object_get(other, "state"));
    json_object_set_new(row, "notes", json_sprintf("node %lld: %s", node, node_stats_text(other, "notes")));
}

static void merge_captures(struct merge *m)
{
    json_t *row, *other;
    size_t i, k;

    json_array_foreach (m->rows, i, row) {
        set_number(row, "lost", 0);
        for (size_t n = 0; n < json_array_size(m->reports); n++)
            json_array_foreach (report_at(m, n), k, other)
                merge_capture(row, other, node_stats_number(json_array_get(m->reports, n), "node"));
    }
}

/* ---- the listings ---- */

static const struct listing {
    admin_handler *handler;
    enum report_kind kind; /* NO_REPORT: the handler queries the other nodes itself */
    void (*merge)(struct merge *m);
    admin_lister *list; /* with `complete`, instead of `handler` and `merge` */
    void (*complete)(json_t *row, void *merge);
} listings[] = {
    {.list = admin_topics, .kind = TOPICS, .complete = complete_topic},
    {.list = admin_queues, .kind = QUEUES, .complete = complete_queue},
    {.handler = admin_connections, .kind = CONNECTIONS, .merge = concatenate},
    {.handler = admin_outbox, .kind = OUTBOX, .merge = concatenate},
    {.handler = admin_partitions, .kind = REPLICAS, .merge = merge_replicas},
    {.handler = admin_cluster_partitions, .kind = PARTITIONS, .merge = merge_partitions},
    {.handler = admin_cdc_list, .kind = CAPTURES, .merge = merge_captures},
    {.list = admin_consumers},
    {.list = admin_groups},
    {.list = admin_groups_members},
    {.list = admin_groups_lag},
    {.handler = admin_keys_sinks},
    {.handler = admin_keys_lag},
};

static const struct listing *listing_of(admin_handler *handler, admin_lister *list)
{
    for (size_t i = 0; i < ARRAY_LEN(listings); i++)
        if (listings[i].handler == handler && listings[i].list == list)
            return &listings[i];
    return NULL;
}

bool cluster_listing_supports(admin_handler *handler, admin_lister *list)
{
    return listing_of(handler, list) != NULL;
}

int cluster_listing_report(struct server *s, struct reader *question, struct buf *out)
{
    unsigned kind = reader_u8(question);

    for (const struct listing *l = listings; kind != NO_REPORT && l < listings + ARRAY_LEN(listings); l++) {
        if (l->kind != kind)
            continue;
        node_query_put_json(out, kind == TOPICS || kind == QUEUES ? report_usage(s, l->kind)
                                                                  : l->handler(s, 0, NULL, NULL));
        return 0;
    }
    return ERR_UNSUPPORTED;
}

static bool add_node(const struct topo_node *n, void *arg)
{
    struct merge *m = arg;
    bool answered = n->id == topology_node_id(m->server->topology) || has_answered(m, n->id);

    m->all_answered &= answered;
    json_array_append_new(m->nodes, json_pack("{s:I, s:o, s:b}", "node", (json_int_t)n->id, "name",
                                              admin_json_slice(n->name), "answered", answered));
    return true;
}

static void list_nodes(struct merge *m)
{
    topo_each_node(topology_pin(m->server->topology), add_node, m);
    topology_unpin(m->server->topology);
}

static void fetch_reports(struct merge *m, enum report_kind kind)
{
    struct api_reports reports;
    struct buf query = {0};

    /* Without a report it only matters which nodes answer, and NO_REPORT would be refused. */
    buf_put_u8(&query, kind == NO_REPORT ? API_QUERY_NODE : API_QUERY_LISTING);
    buf_put_u8(&query, (uint8_t)kind);
    api_query_nodes(m->server, &query, &reports);
    for (const struct api_report *r = reports.of; r < reports.of + reports.count; r++) {
        json_t *report =
            r->answered ? json_loadb((const char *)r->bytes.data, r->bytes.len, JSON_ALLOW_NUL, NULL) : NULL;

        if (report != NULL)
            json_array_append_new(m->reports,
                                  json_pack("{s:I, s:o}", "node", (json_int_t)r->node, "report", report));
    }
    api_reports_fini(&reports);
    list_nodes(m);
}

/* Returns false if there are no other nodes to query. */
static bool merge_init(struct merge *m, struct server *s, enum report_kind kind, json_t *rows)
{
    *m = (struct merge){s, rows, json_array(), json_array(), .all_answered = true};
    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY || !server_is_clustered(s)) {
        list_nodes(m);
        return false;
    }
    if (kind == QUEUES)
        api_counts_ask(s, NULL, 0, &m->counts); /* first, because it opens the queues */
    fetch_reports(m, kind);
    return true;
}

json_t *cluster_listing_complete(struct server *s, admin_handler *handler, json_t *rows)
{
    const struct listing *l = listing_of(handler, NULL);
    struct merge m;

    if (l->kind == CONNECTIONS || l->kind == OUTBOX || l->kind == REPLICAS)
        set_node(rows, topology_node_id(s->topology));
    if (merge_init(&m, s, l->kind, rows) && l->merge != NULL)
        l->merge(&m);
    json_decref(m.reports);
    return json_pack("{s:o, s:o}", "rows", rows, "nodes", m.nodes);
}

bool cluster_listing_stream(struct server *s, admin_lister *list, struct slice only, bool all_nodes,
                            struct spool *out, struct buf *why)
{
    const struct listing *l = listing_of(NULL, list);
    struct merge m = {0};
    struct row_stream rows = {.out = out, .arg = &m};
    bool listed;

    if (all_nodes && merge_init(&m, s, l->kind, NULL))
        rows.complete = l->complete;
    spool_put(out, slice_str(all_nodes ? "{\"rows\":[" : "["));
    listed = list(s, only, &rows, why);
    spool_put(out, SLICE_LIT("]"));
    if (all_nodes) {
        spool_put(out, SLICE_LIT(",\"nodes\":"));
        spool_put_json(out, m.nodes);
        spool_put(out, SLICE_LIT("}"));
    }
    api_counts_fini(&m.counts);
    json_decref(m.reports);
    return listed;
}
