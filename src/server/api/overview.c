/* Handlers for /api/overview and the discovery routes: version, auth and feature flags. */
#include "protocols/amqp/stats/client_list.h"
#include "server/api/pagination.h"
#include "server/api/samples.h"

/* RabbitMQ's flags for features that clients see: NServiceBus does not start without stream_queue. */
static const char *const rabbitmq_flags[] = {
    "implicit_default_bindings", "quorum_queue", "stream_filtering", "stream_queue", "user_limits",
    "virtual_host_metadata",
};

static json_t *exchange_types(void)
{
    json_t *list = json_array();

#define X(NAME, number, since_level, text)                                                                   \
    json_array_append_new(                                                                                   \
        list, json_pack("{s:s, s:s, s:b}", "name", text, "description", text " exchange", "enabled", true));
#include "cluster/topology/exchange_types.def"
#undef X
    return list;
}

struct totals {
    const struct topology *view;
    struct api_counts counts;
    struct api_totals queues;
    json_int_t exchanges;
};

static bool count_exchange(const struct topo_exchange *x, void *arg)
{
    (void)x;
    ++*(json_int_t *)arg;
    return true;
}

static void add_vhost(struct slice vhost, void *arg)
{
    struct totals *t = arg;

    api_counts_add(&t->counts, t->view, vhost, &t->queues);
    topo_each_exchange(t->view, vhost, count_exchange, &t->exchanges);
}

static void add_totals(struct api_request *r, struct row *row)
{
    bool counted = row_wants(row, "queue_totals") &&
                   (!api_flag(r, "disable_stats") || api_flag(r, "enable_queue_totals"));
    json_t *objects, *messages = json_object();
    struct totals t = {0};

    if (counted)
        api_counts_ask(r->server, NULL, 0, &t.counts);
    t.view = api_pin(r);
    if (r->tags & API_MONITORING)
        add_vhost(SLICE_NONE, &t);
    else
        api_each_vhost(r, t.view, add_vhost, &t);
    api_unpin(r);
    api_counts_fini(&t.counts);
    if (counted)
        api_totals_put(&t.queues, &(struct row){.object = messages});
    objects = json_pack("{s:I, s:I}", "queues", (json_int_t)t.queues.queues, "exchanges", t.exchanges);
    api_count_clients(r, objects);
    json_object_set_new(row->object, "queue_totals", messages);
    json_object_set_new(row->object, "object_totals", objects);
}

/* Message counters are per node, not per vhost, so only monitoring users see them. */
static void add_node_stats(struct api_request *r, json_t *overview)
{
    bool whole = false;
    json_t *nodes = r->tags & API_MONITORING ? api_nodes_facts(r->server, &whole) : NULL;
    json_t *listeners = json_array();
    struct api_events events = {0};

    for (size_t i = 0; i < json_array_size(nodes); i++) {
        json_t *node = json_array_get(nodes, i), *own = json_object_get(node, "listeners");

        api_events_add_json(&events, json_object_get(node, "message_stats"));
        for (size_t k = 0; k < json_array_size(own); k++)
            json_object_set(json_array_get(own, k), "node", json_object_get(node, "name"));
        json_array_extend(listeners, own);
    }
    json_object_set_new(overview, "message_stats",
                        whole ? api_events_json(&events, API_EVENTS_OF_CHANNELS) : json_object());
    if (whole)
        json_object_set_new(overview, "churn_rates", api_nodes_churn(nodes));
    if (nodes != NULL)
        json_object_set(overview, "listeners", listeners);
    json_decref(listeners);
    json_decref(nodes);
}

void api_overview(struct api_request *r)
{
    struct slice version = amqp_front_version(r->server->amqp);
    const struct topology *v;
    struct samples samples;
    struct row row = {.columns = http_call_parameter(r->call, "columns")};

    if (!samples_begin(&samples, r))
        return;
    v = api_pin(r);
    row.object = json_pack(
        "{s:o, s:o, s:s, s:s, s:s, s:s, s:o, s:o, s:o, s:s, s:{}, s:{}, s:b, s:b, s:b, s:i}",
        "management_version", api_text(version), "rabbitmq_version", api_text(version), "product_name",
        "GoMsg", "product_version", PACKAGE_VERSION, "erlang_version", "", "erlang_full_version", "",
        "cluster_name", api_cluster_name(v), "node", api_node_name(v, topology_node_id(r->server->topology)),
        "exchange_types", exchange_types(), "rates_mode", "basic", "cluster_tags", "node_tags",
        "is_op_policy_updating_enabled", 1, "disable_stats", api_flag(r, "disable_stats"),
        "enable_queue_totals", api_flag(r, "enable_queue_totals"), "statistics_db_event_queue", 0);
    api_unpin(r);
    if (row_wants(&row, "queue_totals") || row_wants(&row, "object_totals"))
        add_totals(r, &row);
    if (row_wants(&row, "message_stats") || row_wants(&row, "listeners") || row_wants(&row, "churn_rates"))
        add_node_stats(r, row.object);
    if (r->tags & API_MONITORING) {
        samples_add(&samples, HISTORY_ALL_QUEUES, 0, json_object_get(row.object, "queue_totals"));
        samples_add(&samples, HISTORY_ALL_CHANNELS, 0, row.object);
    }
    api_reply_row(r, row.object);
}

void api_version(struct api_request *r)
{
    api_reply(r, 200, api_text(amqp_front_version(r->server->amqp)));
}

/* Tokens are passed as passwords; there is no OAuth login flow. */
void api_auth(struct api_request *r)
{
    api_reply(r, 200, json_pack("{s:b}", "oauth_enabled", 0));
}

void api_none(struct api_request *r)
{
    api_reply(r, 200, json_array());
}

static json_t *flag_take(json_t *name, const char *description, bool enabled)
{
    return json_pack("{s:o, s:s, s:s, s:s, s:s, s:s}", "name", name, "desc", description, "doc_url", "",
                     "state", enabled ? "enabled" : "disabled", "stability", "stable", "provided_by",
                     "gomsg");
}

/* GoMsg has feature levels instead of feature flags, and raises them automatically (rule 10, levels). */
static json_t *feature_flags(struct api_request *r)
{
    uint32_t reached = api_pin(r)->level;
    json_t *rows = json_array();

    api_unpin(r);
    for (uint32_t level = 1; level <= EFFECT_LEVEL_MAX; level++)
        json_array_append_new(rows,
                              flag_take(json_sprintf("feature_level_%u", level),
                                        "Formats that all nodes of the cluster can read", level <= reached));
    for (size_t i = 0; i < ARRAY_LEN(rabbitmq_flags); i++)
        json_array_append_new(rows, flag_take(json_string(rabbitmq_flags[i]), "As in RabbitMQ", true));
    return rows;
}

void api_feature_flags(struct api_request *r)
{
    api_reply_rows(r, feature_flags(r));
}

/* Tools enable every flag they list. A level that has not been reached cannot be forced. */
void api_feature_flag_enable(struct api_request *r)
{
    json_t *flags = feature_flags(r);
    bool enabled = false;

    for (size_t i = 0; i < json_array_size(flags); i++) {
        const json_t *flag = json_array_get(flags, i);

        if (slice_eq(r->path.name, api_slice(json_object_get(flag, "name"))))
            enabled = slice_eq(api_slice(json_object_get(flag, "state")), SLICE_LIT("enabled"));
    }
    json_decref(flags);
    if (enabled)
        api_reply(r, 204, NULL);
    else
        api_bad(r, "unsupported");
}
