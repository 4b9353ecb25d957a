/* /api/health/checks and /api/aliveness-test: 200 with {"status":"ok"}, or 503 with the reason. */
#include "base/clock.h"
#include "io/connection_limit.h"
#include "io/tls.h"
#include "partition/standby.h"
#include "server/admin/admin.h"
#include "server/api/handler_util.h"

/* The check passes if `failure` is NULL. Takes ownership of `more`, which may be NULL. */
static void respond(struct api_request *r, const char *failure, json_t *more)
{
    json_t *body = json_pack("{s:s, s:s*}", "status", failure == NULL ? "ok" : "failed", "reason", failure);

    json_object_update_new(body, more);
    api_reply(r, failure == NULL ? 200 : 503, body);
}

static const char *why_not_serving(const struct api_request *r)
{
    if (log_store_health(r->server->logs) != 0)
        return "an fsync of this node's disk failed: it accepts no writes";
    return server_has_majority(r->server) ? NULL : "this node reaches no majority of the cluster";
}

void api_check_serves(struct api_request *r)
{
    respond(r, why_not_serving(r), NULL);
}

void api_check_in_service(struct api_request *r)
{
    const struct topo_node *n = topo_node_find(api_pin(r), topology_node_id(r->server->topology));
    bool drained = n != NULL && n->drain != TOPO_DRAIN_NONE;

    api_unpin(r);
    respond(r, drained ? "this node is drained" : why_not_serving(r), NULL);
}

/* Checks that a worker responds to an AMQP method in the vhost. Declares nothing, as in RabbitMQ 4. */
void api_aliveness(struct api_request *r)
{
    struct buf method = {0};

    if (partitions_are_standby(
            r->server->partitions)) { /* it refuses AMQP, but must not be restarted for that */
        api_check_serves(r);
        return;
    }
    amqp_put_basic_qos(&method, AMQP_INTERNAL_SESSION_CHANNEL, &(struct amqp_basic_qos){0});
    if (api_amqp(r, &method))
        api_check_serves(r);
}

/* ---- alarms ---- */

/* Takes ownership of `nodes`, which starts with this node. Other nodes with a failed disk are fenced and
 * absent. */
static void report_alarms(struct api_request *r, json_t *nodes, const char *failure)
{
    static const char *const resources[][2] = {{"mem_alarm", "memory"}, {"disk_free_alarm", "disk"}};
    json_t *alarms = json_array();

    if (log_store_health(r->server->logs) != 0)
        json_object_set_new(json_array_get(nodes, 0), "disk_free_alarm", json_true());
    for (size_t i = 0; i < json_array_size(nodes); i++)
        for (size_t k = 0; k < ARRAY_LEN(resources); k++)
            if (json_is_true(json_object_get(json_array_get(nodes, i), resources[k][0])))
                json_array_append_new(alarms, json_pack("{s:O, s:s}", "node",
                                                        json_object_get(json_array_get(nodes, i), "name"),
                                                        "resource", resources[k][1]));
    if (json_array_size(alarms) == 0)
        respond(r, NULL, NULL);
    else
        respond(r, failure, json_pack("{s:O}", "alarms", alarms));
    json_decref(alarms);
    json_decref(nodes);
}

void api_check_alarms(struct api_request *r)
{
    bool whole;

    report_alarms(r, api_nodes_facts(r->server, &whole), "There are alarms in effect in the cluster");
}

void api_check_local_alarms(struct api_request *r)
{
    json_t *facts = api_node_facts(r->server);

    json_object_set_new(facts, "name", api_node_name(api_pin(r), topology_node_id(r->server->topology)));
    api_unpin(r);
    report_alarms(r, json_pack("[o]", facts), "There are alarms in effect on the node");
}

/* ---- listeners ---- */

/* Collects one member from each of this node's listeners. */
static json_t *listener_values(struct api_request *r, const char *member)
{
    json_t *facts = api_node_facts(r->server), *listeners = json_object_get(facts, "listeners");
    json_t *list = json_array();

    for (size_t i = 0; i < json_array_size(listeners); i++)
        json_array_append(list, json_object_get(json_array_get(listeners, i), member));
    json_decref(facts);
    return list;
}

void api_check_port(struct api_request *r)
{
    json_t *ports;
    int64_t port;
    bool found = false;

    if (!slice_to_i64(r->path.name, &port)) {
        api_bad(r, "Invalid port");
        return;
    }
    ports = listener_values(r, "port");
    for (size_t i = 0; i < json_array_size(ports); i++)
        found = found || json_integer_value(json_array_get(ports, i)) == port;
    if (found)
        respond(r, NULL, json_pack("{s:I}", "port", (json_int_t)port));
    else
        respond(r, "No active listener",
                json_pack("{s:I, s:O}", "missing", (json_int_t)port, "ports", ports));
    json_decref(ports);
}

static bool listens(const json_t *protocols, struct slice asked)
{
    static const char *const aliases[][2] = {
        {"amqp091", "amqp"}, {"amqp0-9-1", "amqp"}, {"amqps", "amqp/ssl"}};

    for (size_t i = 0; i < ARRAY_LEN(aliases); i++)
        if (slice_ieq(asked, aliases[i][0]))
            asked = slice_str(aliases[i][1]);
    for (size_t i = 0; i < json_array_size(protocols); i++)
        if (slice_ieq(asked, json_string_value(json_array_get(protocols, i))))
            return true;
    return false;
}

void api_check_protocol(struct api_request *r)
{
    json_t *text = api_text(r->path.name), *asked = api_tags_of(text), *missing = json_array();
    json_t *protocols = listener_values(r, "protocol"), *more = json_pack("{s:o}", "protocols", protocols);

    for (size_t i = 0; i < json_array_size(asked); i++)
        if (!listens(protocols, api_slice(json_array_get(asked, i))))
            json_array_append(missing, json_array_get(asked, i));
    if (json_array_size(missing) != 0)
        json_object_set(more, "missing", missing);
    respond(r, json_array_size(missing) == 0 ? NULL : "No active listener", more);
    json_decref(text);
    json_decref(asked);
    json_decref(missing);
}

/* ---- certificates ---- */

struct expiring {
    int64_t before_s;
    json_t *rows;
};

static void note_expiring(void *arg, const struct tls_certificate *c)
{
    struct expiring *e = arg;
    char when[CLOCK_TEXT];

    if (c->not_after_s < e->before_s)
        json_array_append_new(e->rows, json_pack("{s:o, s:s}", "certfile", api_text(slice_str(c->file)),
                                                 "expires_on", clock_text(c->not_after_s * 1000, when)));
}

void api_check_certificates(struct api_request *r)
{
    static const struct {
        const char *name;
        int64_t days;
    } units[] = {{"days", 1}, {"weeks", 7}, {"months", 30}, {"years", 365}};
    struct expiring e;
    int64_t count, days = 0;

    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        if (slice_ieq(r->path.name, units[i].name))
            days = units[i].days;
    if (days == 0) {
        api_bad(r, "Time unit not recognised. Supported units: days, weeks, months, years.");
        return;
    }
    if (!slice_to_i64(r->path.key, &count) || count < 0 || count > INT32_MAX) {
        api_bad(r, "Invalid expiration value.");
        return;
    }
    e = (struct expiring){clock_wall_ms() / 1000 + count * days * 86400, json_array()};
    if (r->server->tls != NULL)
        tls_each_certificate(r->server->tls, note_expiring, &e);
    if (json_array_size(e.rows) == 0)
        respond(r, NULL, NULL);
    else
        respond(r, "Certificates expiring", json_pack("{s:O}", "expired", e.rows));
    json_decref(e.rows);
}

/* ---- quorum-critical check ---- */

/* The ISRs show neither a node that just died nor a lost majority, so this runs the subcommand's check. */
static void run_quorum_check(struct api_request *r)
{
    json_t *rows = admin_check_quorum_critical(r->server, 0, NULL, NULL), *row = json_array_get(rows, 0);

    if (strcmp(node_stats_text(row, "state"), "ok") == 0)
        respond(r, NULL, NULL);
    else
        respond(r, node_stats_text(row, "finding"), json_pack("{s:[]}", "partitions"));
    json_decref(rows);
}

void api_check_quorum_critical(struct api_request *r)
{
    json_t *critical;

    if (!server_is_clustered(r->server)) {
        respond(r, NULL, json_pack("{s:s}", "reason", "single node cluster"));
        return;
    }
    critical = api_critical_partitions(r->server);
    if (json_array_size(critical) == 0)
        run_quorum_check(r);
    else
        respond(r, "There are partitions that would lose their quorum if the target node is shut down",
                json_pack("{s:O}", "partitions", critical));
    json_decref(critical);
}

/* ---- readiness for clients ---- */

/* The limit applies per AMQP listener, so the fullest one decides. */
void api_check_connection_limit(struct api_request *r)
{
    const struct server *s = r->server;
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    json_int_t limit = s->config->amqp_max_connections, most = 0;

    for (unsigned i = 0; i < count; i++) {
        json_int_t taken = listener_slots_used(s->listeners[i].listener);

        most = MAX_OF(most, taken);
    }
    respond(r, most < limit ? NULL : "node connection limit is reached",
            json_pack("{s:I, s:I}", "limit", limit, "connections", most));
}

void api_check_has_vhost(struct api_request *r)
{
    bool empty = api_pin(r)->vhosts.count == 0;

    api_unpin(r);
    respond(r, empty ? "the metadata store has no virtual host" : why_not_serving(r), NULL);
}
