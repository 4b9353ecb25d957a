/* The names, listeners and resources of nodes. A node is called gomsg@NAME, because tools split
 * RabbitMQ's node names at the @. */
#include <dirent.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/address.h"
#include "base/cgroup.h"
#include "base/memory_budget.h"
#include "base/clock.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/policy/parameter.h"
#include "metrics/metrics.h"
#include "server/status/status.h"

static const struct {
    const char *name;
    enum metric id;
} churn[] = {
    {"connection_created", METRIC_AMQP_CONNECTIONS_OPENED},
    {"connection_closed", METRIC_AMQP_CONNECTIONS_CLOSED},
    {"channel_created", METRIC_AMQP_CHANNELS_OPENED},
    {"channel_closed", METRIC_AMQP_CHANNELS_CLOSED},
    {"queue_declared", METRIC_QUEUES_DECLARED},
    {"queue_created", METRIC_QUEUES_CREATED},
    {"queue_deleted", METRIC_QUEUES_DELETED},
};

json_t *api_node_name(const struct topology *v, uint32_t node)
{
    const struct topo_node *n = topo_node_find(v, node);
    struct buf text = {0};
    json_t *name;

    if (n == NULL)
        return json_null();
    buf_put_str(&text, "gomsg@");
    buf_put_slice(&text, n->name);
    name = admin_json_slice(buf_slice(&text));
    buf_fini(&text);
    return name;
}

/* ---- this node's facts ---- */

static void add_listener(json_t *list, const char *protocol, bool tls, const char *address, uint16_t port)
{
    struct address a;

    if (port != 0 && address_parse(address, &a) == 0 && !a.is_unix)
        json_array_append_new(list, json_pack("{s:s, s:s, s:i, s:b}", "protocol", protocol, "ip_address",
                                              a.host[0] == '\0' ? "::" : a.host, "port", port, "tls", tls));
}

static json_t *listeners_of(struct server *s)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    const struct config *c = s->config;
    json_t *list = json_array();

    for (const struct server_listener *l = s->listeners; l < s->listeners + count; l++) {
        char protocol[32];

        snprintf(protocol, sizeof(protocol), "%s%s", l->protocol, l->tls ? "/ssl" : "");
        add_listener(list, protocol, l->tls, listener_address(l->listener), listener_port(l->listener));
    }
    if (c->http_listen.count != 0)
        add_listener(list, "http", false, c->http_listen.items[0], s->http_ports[0]);
    if (c->http_tls_listen.count != 0)
        add_listener(list, "https", true, c->http_tls_listen.items[0], s->http_ports[1]);
    return list;
}

static void add_descriptors(json_t *facts)
{
    DIR *open = opendir("/proc/self/fd");
    json_int_t used = -3; /* ".", ".." and the one that reads them */
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        json_object_set_new(facts, "fd_total", json_integer((json_int_t)limit.rlim_cur));
    if (open == NULL)
        return;
    while (readdir(open) != NULL)
        used++;
    closedir(open);
    json_object_set_new(facts, "fd_used", json_integer(used));
}

json_t *api_node_facts(struct server *s)
{
    struct log_store_stats logs;
    json_t *facts;

    log_store_stats(s->logs, &logs);
    facts = json_pack("{s:I, s:o, s:i, s:I, s:I, s:b, s:I, s:I, s:b, s:o, s:o}", "uptime",
                      (json_int_t)((clock_mono_us() - s->started_us) / 1000), "os_pid",
                      json_sprintf("%ld", (long)getpid()), "processors", (int)cgroup_available_cpus(),
                      "mem_used", (json_int_t)budget_used(), "mem_limit", (json_int_t)budget_limit(),
                      "mem_alarm", engine_memory_is_short(ENGINE_QUEUES), "disk_free",
                      (json_int_t)logs.disk_free, "disk_free_limit", (json_int_t)s->config->log_disk_reserve,
                      "disk_free_alarm", !log_store_engine_may_grow(s->logs, ENGINE_QUEUES), "listeners",
                      listeners_of(s), "message_stats", api_notes_of_node(api_notes_of(s), s));
    add_descriptors(facts);
    for (size_t i = 0; i < ARRAY_LEN(churn); i++)
        json_object_set_new(facts, churn[i].name, json_integer((json_int_t)metrics_read(churn[i].id)));
    return facts;
}

/* ---- all nodes' ---- */

json_t *api_nodes_facts(struct server *s, bool *ret_whole)
{
    json_t *all = json_array();
    struct api_reports reports;
    struct buf question = {0};

    buf_put_u8(&question, API_QUERY_NODE);
    api_query_nodes(s, &question, &reports);
    for (unsigned i = 0; i < reports.count; i++) {
        const struct buf *text = &reports.of[i].bytes;
        json_t *facts = json_loadb((const char *)text->data, text->len, 0, NULL);

        if (facts == NULL)
            continue;
        json_object_set_new(facts, "name", api_node_name(topology_pin(s->topology), reports.of[i].node));
        topology_unpin(s->topology);
        json_object_set_new(facts, "id", json_integer(reports.of[i].node));
        json_array_append_new(all, facts);
    }
    *ret_whole = reports.whole;
    api_reports_fini(&reports);
    return all;
}

json_t *api_nodes_churn(const json_t *facts)
{
    json_t *sums = json_object();

    for (size_t i = 0; i < ARRAY_LEN(churn); i++) {
        json_int_t sum = 0;

        for (size_t k = 0; k < json_array_size(facts); k++)
            sum += json_integer_value(json_object_get(json_array_get(facts, k), churn[i].name));
        json_object_set_new(sums, churn[i].name, json_integer(sum));
    }
    return sums;
}

json_t *api_cluster_name(const struct topology *v)
{
    const struct topo_parameter *p = topo_parameter_find(v, PARAMETER_GLOBAL, SLICE_LIT(""), CLUSTER_NAME);

    return p != NULL && json_is_string(p->json) ? parameter_value(p) : json_string("gomsg");
}

json_t *api_critical_partitions(struct server *s)
{
    uint32_t self = topology_node_id(s->topology);
    const struct topology *v = topology_pin(s->topology);
    json_t *critical = json_array();

    for (uint32_t i = 0; i < v->total_partitions; i++) {
        const struct topo_partition *p = topo_partition_at(v, i);

        if (p != NULL && topo_partition_factor(v, p) != 1 && topo_is_insync(p, self) &&
            topo_insync(p).count <= topo_partition_min_insync(v, p))
            json_array_append_new(critical, json_integer(i));
    }
    topology_unpin(s->topology);
    return critical;
}
