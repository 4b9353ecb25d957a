/* rabbitmq_* metrics, named as in the rabbitmq_prometheus plugin. Messages are counted on their client's
 * node, and queues on their leader. */
#include "base/memory_budget.h"
#include "base/clock.h"
#include "cluster/topology/identity.h"
#include "metrics/prometheus_format.h"
#include "protocols/amqp/stats/client_list.h"
#include "protocols/amqp/stats/publish_counters.h"
#include "server/status/status.h"
#include "server/monitor/monitor.h"

static double counted(enum metric id)
{
    return (double)metrics_read(id);
}

/* Reads the closed count first, so that the difference is not negative. */
static double still_open(enum metric opened, enum metric closed)
{
    double ended = counted(closed), begun = counted(opened);

    return MAX_OF(begun - ended, 0.0);
}

/* The dashboard joins every series with rabbitmq_identity_info. Names are the management API's. */
void monitor_put_rabbitmq_identity(struct server *s, const char *endpoint, struct buf *out)
{
    const struct topology *v = topology_pin(s->topology);
    json_t *node = api_node_name(v, topology_node_id(s->topology)), *cluster = api_cluster_name(v);
    struct buf labels = {0};
    char id[33];

    identity_hex(v->cluster_id, id);
    topology_unpin(s->topology);
    metrics_put_label(&labels, "rabbitmq_node", api_slice(node));
    metrics_put_label(&labels, "rabbitmq_cluster", api_slice(cluster));
    metrics_put_label(&labels, "rabbitmq_cluster_permanent_id", slice_str(id));
    metrics_put_label(&labels, "rabbitmq_endpoint", slice_str(endpoint));
    metrics_put_info(out, "rabbitmq_identity_info", "The names of this node and of its cluster", &labels);
    metrics_put_label(&labels, "rabbitmq_version", amqp_front_version(s->amqp));
    metrics_put_label(&labels, "product_name", SLICE_LIT("GoMsg"));
    metrics_put_label(&labels, "product_version", SLICE_LIT(PACKAGE_VERSION));
    metrics_put_info(out, "rabbitmq_build_info", "The version reported to clients, and GoMsg's version",
                     &labels);
    json_decref(node);
    json_decref(cluster);
}

static void put_node(struct server *s, const struct log_store_stats *logs, struct buf *out)
{
    const struct metrics_scalar figures[] = {
        {"rabbitmq_erlang_uptime_seconds", "Time since the process started",
         (double)(clock_mono_us() - s->started_us) / 1e6},
        {"rabbitmq_process_resident_memory_bytes", "Memory that counts against the limit",
         (double)budget_used()},
        {"rabbitmq_resident_memory_limit_bytes", "Memory at which publishers are blocked",
         (double)budget_data_limit()},
        {"rabbitmq_disk_space_available_bytes", "Free space on the data directory's file system",
         (double)logs->disk_free},
        {"rabbitmq_disk_space_available_limit_bytes", "Free space at which publishers are blocked",
         (double)s->config->log_disk_reserve},
        {"rabbitmq_alarms_memory_used_watermark", "1 while memory is low",
         budget_is_short() || engine_memory_is_short(ENGINE_QUEUES)},
        {"rabbitmq_alarms_free_disk_space_watermark", "1 while the disk is full",
         !log_store_engine_may_grow(s->logs, ENGINE_QUEUES)},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static void put_clients(const struct amqp_front_stats *front, struct buf *out)
{
    const struct metrics_scalar figures[] = {
        {"rabbitmq_connections", "Open connections", (double)front->connections},
        {"rabbitmq_channels", "Open channels", (double)front->channels},
        {"rabbitmq_global_consumers", "Consumers", (double)front->consumers},
        {"rabbitmq_global_publishers", "Open channels that have published",
         still_open(METRIC_AMQP_PUBLISHERS_OPENED, METRIC_AMQP_PUBLISHERS_CLOSED)},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static void put_counters(struct buf *out)
{
    static const struct {
        const char *name;
        enum metric id;
    } aliases[] = {
        {"rabbitmq_connections_opened_total", METRIC_AMQP_CONNECTIONS_OPENED},
        {"rabbitmq_connections_closed_total", METRIC_AMQP_CONNECTIONS_CLOSED},
        {"rabbitmq_channels_opened_total", METRIC_AMQP_CHANNELS_OPENED},
        {"rabbitmq_channels_closed_total", METRIC_AMQP_CHANNELS_CLOSED},
        {"rabbitmq_queues_declared_total", METRIC_QUEUES_DECLARED},
        {"rabbitmq_queues_created_total", METRIC_QUEUES_CREATED},
        {"rabbitmq_queues_deleted_total", METRIC_QUEUES_DELETED},
        {"rabbitmq_global_messages_received_confirm_total", METRIC_AMQP_TO_CONFIRM},
        {"rabbitmq_global_messages_routed_total", METRIC_AMQP_ROUTED},
    };

    for (size_t i = 0; i < ARRAY_LEN(aliases); i++) {
        metrics_put_head(out, aliases[i].name, metrics_name(aliases[i].id));
        metrics_put_series(out, aliases[i].name, SLICE_NONE, counted(aliases[i].id));
    }
}

static void put_events(const uint64_t events[AMQP_EVENTS], struct buf *out)
{
#define NAME(text) "rabbitmq_global_messages_" text "_total"
#define OF(event) (double)events[AMQP_EVENT_##event]
    const struct metrics_scalar figures[] = {
        {NAME("received"), "Messages published", OF(PUBLISH)},
        {NAME("confirmed"), "Messages confirmed to publishers", OF(CONFIRM)},
        {NAME("unroutable_dropped"), "Unroutable messages that were dropped", OF(DROP)},
        {NAME("unroutable_returned"), "Unroutable messages that were returned", OF(RETURN)},
        {NAME("delivered"), "Messages delivered to clients in any way",
         OF(DELIVER) + OF(DELIVER_NO_ACK) + OF(GET) + OF(GET_NO_ACK)},
        {NAME("delivered_consume_manual_ack"), "Deliveries to consumers that acknowledge", OF(DELIVER)},
        {NAME("delivered_consume_auto_ack"), "Deliveries to consumers with automatic acknowledgement",
         OF(DELIVER_NO_ACK)},
        {NAME("delivered_get_manual_ack"), "Messages of basic.get, to be acknowledged", OF(GET)},
        {NAME("delivered_get_auto_ack"), "Messages of basic.get with no-ack", OF(GET_NO_ACK)},
        {NAME("get_empty"), "Calls of basic.get that found no message", OF(GET_EMPTY)},
        {NAME("redelivered"), "Redelivered messages", OF(REDELIVER)},
        {NAME("acknowledged"), "Messages acknowledged", OF(ACK)},
    };
#undef NAME
#undef OF

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static void put_sizes(struct buf *out)
{
#define NAME "rabbitmq_message_size_bytes"
    unsigned long long count = 0;

    buf_put_str(out, "# HELP " NAME " Bodies of published messages\n# TYPE " NAME " histogram\n");
    for (unsigned i = 0; i < amqp_sizes->count; i++) {
        count += metrics_family_read(amqp_sizes, i);
        buf_printf(out, NAME "_bucket{le=\"%s\"} %llu\n", amqp_sizes->values[i], count);
    }
    metrics_put_series(out, NAME "_sum", SLICE_NONE, counted(METRIC_AMQP_BODY_BYTES));
    metrics_put_series(out, NAME "_count", SLICE_NONE, (double)count);
#undef NAME
}

void monitor_put_rabbitmq(struct server *s, struct buf *out)
{
    struct amqp_front_stats front;
    struct log_store_stats logs;
    uint64_t events[AMQP_EVENTS];

    amqp_front_stats(s->amqp, &front);
    amqp_front_events(s->amqp, events);
    log_store_stats(s->logs, &logs);
    put_node(s, &logs, out);
    put_clients(&front, out);
    put_counters(out);
    put_events(events, out);
    put_sizes(out);
}

/* ---- on the collector thread ---- */

enum { READY, UNACKED, MESSAGES, CONSUMERS, COLUMNS };

struct queues {
    struct server *server;
    const struct topology *view;
    struct api_counts counts;
    struct metrics_table table;
    uint64_t led, failed, opening, dead_letters;
    int64_t rest[COLUMNS]; /* sums of the queues without their own row */
};

static void add_count(struct queues *all, const struct topo_queue *q, const struct api_count *count)
{
    int64_t row[COLUMNS] = {[READY] = (int64_t)count->now.ready,
                            [UNACKED] = (int64_t)count->now.unacked,
                            [MESSAGES] = (int64_t)(count->now.ready + count->now.unacked),
                            [CONSUMERS] = (int64_t)count->consumers};

    if (metrics_table_has_room(&all->table)) {
        metrics_put_label(&all->table.labels, "vhost", q->vhost);
        metrics_put_label(&all->table.labels, "queue", q->name);
        metrics_table_add(&all->table, row);
        return;
    }
    for (size_t i = 0; i < COLUMNS; i++)
        all->rest[i] += row[i];
}

static void add_queue(const struct topo_queue *q, const struct api_count *count, void *arg)
{
    struct queues *all = arg;
    struct server *s = all->server;
    bool reported = count->id != 0;
    bool led = api_node_of_queue(s, all->view, q) == topology_node_id(s->topology);

    all->led += led;
    all->dead_letters += count->letters;
    if (reported && !count->failed)
        add_count(all, q, count);
    else if (reported ||
             (led && partition_state(partitions_get(s->partitions, q->partition)) == PARTITION_FAILED))
        all->failed++;
    else if (led && !q->stream && q->id < all->counts.next_id)
        all->opening++;
}

static void put_queue_counts(const struct queues *all, struct buf *out)
{
    const struct metrics_scalar figures[] = {
        {"rabbitmq_queues", "Queues that this node leads", (double)all->led},
        {"gomsg_queues_failed", "Queues led here that cannot be opened or have stopped", (double)all->failed},
        {"gomsg_queues_opening", "Queues led here whose messages are not counted yet", (double)all->opening},
        {"gomsg_amqp_letters_pending", "Dead letters that wait in queues led here",
         (double)all->dead_letters},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

static void put_descriptors(struct server *s, struct buf *out)
{
    json_t *facts = api_node_facts(s), *used = json_object_get(facts, "fd_used");
    json_t *most = json_object_get(facts, "fd_total");
    const struct metrics_scalar figures[] = {
        {"rabbitmq_process_open_fds", "Open file descriptors", json_number_value(used)},
        {"rabbitmq_process_max_fds", "The limit of file descriptors", json_number_value(most)},
    };

    if (used != NULL && most != NULL)
        metrics_put_scalars(out, figures, ARRAY_LEN(figures));
    json_decref(facts);
}

static void add_queues(struct server *s, struct queues *all)
{
    all->view = topology_pin(s->topology);
    if (server_has_majority(s))
        api_counts_each(&all->counts, all->view, SLICE_NONE, add_queue, all);
    topology_unpin(s->topology);
}

void monitor_put_rabbitmq_totals(struct server *s, const struct api_counts *counts, struct buf *out)
{
    struct queues all = {.server = s, .counts = *counts};

    add_queues(s, &all);
    put_queue_counts(&all, out);
    put_descriptors(s, out);
}

/* The unlabelled series covers the queues without their own series, so a sum includes all queues. */
void monitor_collect_rabbitmq(struct server *s, struct monitor_result *f)
{
    static const struct metrics_column columns[] = {
        [READY] = {"rabbitmq_queue_messages_ready", "Messages that wait for a consumer"},
        [UNACKED] = {"rabbitmq_queue_messages_unacked", "Messages delivered and not acknowledged"},
        [MESSAGES] = {"rabbitmq_queue_messages", "Messages that are ready or not acknowledged"},
        [CONSUMERS] = {"rabbitmq_queue_consumers", "Consumers of queues"},
    };
    struct queues all = {.server = s,
                         .table = {.columns = columns, .column_count = COLUMNS, .rows_max = f->objects_max}};

    f->unfinished = api_counts_here(s, &all.counts);
    add_queues(s, &all);
    api_counts_fini(&all.counts);
    put_queue_counts(&all, &f->text);
    if (all.opening == 0) /* better no sum than one that is too low */
        metrics_table_add(&all.table, all.rest);
    f->omitted[MONITOR_QUEUES] = all.table.omitted;
    metrics_table_put(&all.table, &f->text);
    put_descriptors(s, &f->text);
}
