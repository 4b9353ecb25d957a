/* Renders /metrics/per-object and /metrics/detailed: one series per queue that this node leads, per exchange,
 * and per connection and channel of this node. */
#include "base/map.h"
#include "base/memory_budget.h"
#include "metrics/prometheus_format.h"
#include "protocols/amqp/stats/client_list.h"
#include "server/monitor/monitor.h"
#include "server/status/status.h"

enum { ALWAYS_SERVED_BYTES = 1 << 20 };

/* Streams have no QUEUE_DETAIL. */
enum kind { QUEUE, QUEUE_DETAIL, QUEUE_INFO, EXCHANGE, CONNECTION, CHANNEL, KINDS };

static const struct {
    enum kind kind;
    const char *families, *name, *detailed_name, *help;
} metrics[] = {
#define X(kind, families, name, value, help)                                                                 \
    {kind, families, "rabbitmq_" name, "rabbitmq_detailed_" name, help},
#include "server/monitor/rabbitmq_object_metrics.def"
#undef X
};

struct object {
    struct api_count count; /* also holds the events of an exchange or channel */
    struct amqp_connection_info connection;
    struct amqp_channel_info channel;
};

struct page {
    struct server *server;
    struct slice query;
    bool selected[ARRAY_LEN(metrics)];
    struct metrics_column columns[KINDS][ARRAY_LEN(metrics)];
    struct metrics_table tables[KINDS];
    bool out_of_memory;
};

/* Whether a parameter, which may repeat, has this value. Returns `if_absent` if the query lacks it. */
static bool query_has(struct slice query, const char *parameter, struct slice value, bool if_absent)
{
    for (struct reader r = reader_of(query); reader_left(&r) > 0;) {
        struct slice name = reader_lslice(&r), given = reader_lslice(&r);

        if (!slice_eq(name, slice_str(parameter)))
            continue;
        if (slice_eq(given, value))
            return true;
        if_absent = false;
    }
    return if_absent;
}

static void select_metrics(struct page *p, bool detailed)
{
    for (size_t kind = 0; kind < KINDS; kind++)
        p->tables[kind] = (struct metrics_table){.columns = p->columns[kind], .rows_max = UINT64_MAX};
    for (size_t i = 0; i < ARRAY_LEN(metrics); i++) {
        enum kind kind = metrics[i].kind;

        for (struct slice families = slice_str(metrics[i].families); families.len != 0;)
            p->selected[i] |= query_has(p->query, "family", slice_cut(&families, ' '), !detailed);
        if (p->selected[i])
            p->columns[kind][p->tables[kind].column_count++] = (struct metrics_column){
                detailed ? metrics[i].detailed_name : metrics[i].name, metrics[i].help};
    }
}

static bool wants(const struct page *p, enum kind kind)
{
    return p->tables[kind].column_count != 0;
}

static int64_t ready_bytes(const struct api_count *c)
{
    return c->now.ready == 0 ? 0 : c->ready_bytes == 0 ? METRICS_NO_VALUE : (int64_t)c->ready_bytes - 1;
}

static uint64_t text_bytes(const struct page *p)
{
    uint64_t bytes = 0;

    for (size_t kind = 0; kind < KINDS; kind++)
        bytes += p->tables[kind].text_bytes;
    return bytes;
}

static void add_row(struct page *p, enum kind kind, const struct buf *labels, const struct object *o)
{
    int64_t values[] = {
#define EVENT(name) o->count.now.events[AMQP_EVENT_##name]
#define X(kind, families, name, value, help) (int64_t)(value),
#include "server/monitor/rabbitmq_object_metrics.def"
#undef X
#undef EVENT
    };
    size_t count = 0;

    if (p->out_of_memory || !wants(p, kind) || !metrics_table_has_room(&p->tables[kind]))
        return;
    for (size_t i = 0; i < ARRAY_LEN(metrics); i++)
        if (metrics[i].kind == kind && p->selected[i])
            values[count++] = values[i];
    buf_put_slice(&p->tables[kind].labels, buf_slice(labels));
    metrics_table_add(&p->tables[kind], values);
    p->out_of_memory = text_bytes(p) > ALWAYS_SERVED_BYTES && !budget_has_room(text_bytes(p));
}

static void add_queue(const struct topo_queue *q, const struct api_count *count, void *arg)
{
    struct page *p = arg;
    struct object o = {.count = *count};
    struct buf labels = {0};
    struct slice kind = api_queue_type(q);
    char type[64];

    if (count->id == 0 || count->failed || !query_has(p->query, "vhost", q->vhost, true) ||
        !query_has(p->query, "queue", q->name, true))
        return;
    metrics_put_label(&labels, "vhost", q->vhost);
    metrics_put_label(&labels, "queue", q->name);
    add_row(p, QUEUE, &labels, &o);
    if (!q->stream)
        add_row(p, QUEUE_DETAIL, &labels, &o);
    snprintf(type, sizeof(type), "rabbit_%.*s_queue", (int)kind.len, (const char *)kind.data);
    metrics_put_label(&labels, "queue_type", slice_str(type));
    metrics_put_label(&labels, "membership", SLICE_LIT("leader"));
    add_row(p, QUEUE_INFO, &labels, &o);
    buf_fini(&labels);
}

struct published {
    struct map_slot exchange_id;
    uint64_t count;
};

static struct map published_by_exchange(struct server *s)
{
    struct buf flows = {0};
    struct map sums = {0};

    amqp_front_flows(s->amqp, &flows);
    for (struct reader r = reader_of(buf_slice(&flows)); reader_left(&r) > 0; (void)reader_uvarint(&r)) {
        struct published *sum = map_insert(&sums, reader_uvarint(&r), sizeof(*sum));

        sum->count += reader_uvarint(&r);
    }
    buf_fini(&flows);
    return sums;
}

static void add_exchanges(struct page *p)
{
    struct map sums = published_by_exchange(p->server);
    const struct topology *v = topology_pin(p->server->topology);

    for (const struct published *sum = NULL; (sum = map_next(&sums, sum)) != NULL;) {
        const struct topo_exchange *x = topo_exchange_by_id(v, map_key(&sum->exchange_id));
        struct buf labels = {0};

        if (x == NULL || !query_has(p->query, "vhost", x->vhost, true))
            continue;
        metrics_put_label(&labels, "vhost", x->vhost);
        metrics_put_label(&labels, "exchange", x->name);
        add_row(p, EXCHANGE, &labels, &(struct object){.count.now.events[AMQP_EVENT_PUBLISH] = sum->count});
        buf_fini(&labels);
    }
    topology_unpin(p->server->topology);
    map_fini(&sums);
}

/* RabbitMQ labels both kinds with `channel`, an Erlang process id. The management API's name replaces that. */
static void add_client(struct page *p, enum kind kind, const struct object *o)
{
    struct buf name = {0}, labels = {0};

    buf_put_slice(&name, o->connection.peer);
    buf_put_str(&name, " -> ");
    buf_put_slice(&name, o->connection.local);
    if (kind == CHANNEL)
        buf_printf(&name, " (%d)", (int)o->channel.number);
    metrics_put_label(&labels, "channel", buf_slice(&name));
    add_row(p, kind, &labels, o);
    buf_fini(&name);
    buf_fini(&labels);
}

static void add_clients(struct page *p)
{
    struct amqp_client_list_record record;
    uint64_t before[AMQP_EVENTS];
    struct object o = {0};
    struct buf list = {0};

    amqp_client_list_take(p->server->amqp, &(struct amqp_conn_filter){0}, AMQP_CLIENT_LIST_CHANNELS, &list);
    for (struct reader r = reader_of(buf_slice(&list)); amqp_client_list_next(&r, &record);) {
        enum kind kind = record.kind == AMQP_CLIENT_LIST_CONNECTIONS ? CONNECTION : CHANNEL;

        if (kind == CONNECTION) {
            amqp_client_list_connection(record.bytes, &o.connection);
        } else {
            amqp_client_list_channel(record.bytes, &o.channel);
            amqp_client_list_events(&o.channel, o.count.now.events, before);
        }
        if (query_has(p->query, "vhost", o.connection.vhost, true))
            add_client(p, kind, &o);
    }
    buf_fini(&list);
}

static void put_tables(struct page *p, struct buf *out)
{
    struct metrics_scalar omitted = {"gomsg_metrics_rows_omitted",
                                     "Rows of series that exceed this page's size limit", 0};

    for (size_t kind = 0; kind < KINDS; kind++) {
        omitted.value += (double)p->tables[kind].omitted;
        metrics_table_put(&p->tables[kind], out);
    }
    metrics_put_scalars(out, &omitted, 1);
}

/* An empty page gets status 503. */
static void discard_page(struct page *p, struct buf *out)
{
    for (size_t kind = 0; kind < KINDS; kind++) {
        buf_fini(&p->tables[kind].rows);
        buf_fini(&p->tables[kind].labels);
    }
    buf_clear(out);
}

void monitor_render_objects(void *arg, bool detailed, struct slice query, struct buf *out)
{
    struct server *s = arg;
    struct page p = {.server = s, .query = query};
    struct api_counts counts = {0};

    if (!monitor_is_serving(s))
        return;
    select_metrics(&p, detailed);
    monitor_put_rabbitmq_identity(s, detailed ? "detailed" : "per-object", out);
    if (wants(&p, QUEUE) || wants(&p, QUEUE_DETAIL)) {
        if (api_counts_here(s, &counts))
            node_queries_open_queues(s->queries);
        api_counts_each(&counts, topology_pin(s->topology), SLICE_NONE, add_queue, &p);
        topology_unpin(s->topology);
    }
    if (!detailed) {
        monitor_put_rabbitmq(s, out);
        monitor_put_rabbitmq_totals(s, &counts, out);
    }
    api_counts_fini(&counts);
    if (wants(&p, EXCHANGE))
        add_exchanges(&p);
    if (wants(&p, CONNECTION) || wants(&p, CHANNEL))
        add_clients(&p);
    if (p.out_of_memory)
        discard_page(&p, out);
    else
        put_tables(&p, out);
}
