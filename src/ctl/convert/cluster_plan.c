/* Converts each planned node, and adds the options that make the nodes one cluster. */
#include "ctl/convert/cluster_plan.h"

#include <stdlib.h>
#include <strings.h>

#include "base/address.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/rand.h"
#include "ctl/convert/convert.h"
#include "ctl/convert/redis_databases.h"

enum { BUS_PORT = 9000, HTTP_PORT = 15672, USUAL_REPLICAS = 3, REPLICAS_MAX = 7, SECRET_BYTES = 32 };

static const char *const protocols[ORIGIN_COUNT] = {"resp", "kafka", "amqp"};

/* The settings that the cluster options replace. */
static const char *const clustering[ORIGIN_COUNT] = {
    ("cluster-enabled *-announce-ip *-announce-port " REPLICAOF),
    "controller.quorum.* broker.id process.roles *.replication.factor min.insync.replicas *.min.isr",
    "cluster_formation.* cluster_node_name"};

static void leave_out_controllers(struct former_nodes *f)
{
    bool has_broker = false;

    FORMER_EACH (n, f, ORIGIN_KAFKA, FORMER_MEMBER)
        has_broker |= !text_matches(former_value(n, "process.roles", ""), "controller");
    FORMER_EACH (n, f, ORIGIN_KAFKA, FORMER_MEMBER) {
        if (!has_broker || !text_matches(former_value(n, "process.roles", ""), "controller"))
            continue;
        n->role = FORMER_UNUSED;
        conversion_report(f->report, SEVERITY_NOTICE, former_setting(n, "process.roles"),
                          "the nodes elect a controller among themselves, so this file is not converted");
    }
}

/* Without a server, the first Sentinel stands for one. */
static void convert_lone_sentinel(struct former_nodes *f)
{
    struct former_node *sentinel = former_next(f, NULL, ORIGIN_REDIS, FORMER_SENTINEL);

    if (sentinel != NULL && former_next(f, NULL, ORIGIN_REDIS, FORMER_MEMBER) == NULL)
        sentinel->role = FORMER_MEMBER;
}

struct cluster_plan *cluster_plan_new(struct former_nodes *f, const char *hosts)
{
    struct cluster_plan *p = mem_zalloc(sizeof(*p));

    p->formers = f;
    input_join_files(f);
    convert_lone_sentinel(f);
    redis_roles_assign(f);
    leave_out_controllers(f);
    f->first[ORIGIN_KAFKA] = former_next(f, NULL, ORIGIN_KAFKA, FORMER_MEMBER);
    f->first[ORIGIN_RABBITMQ] = former_next(f, NULL, ORIGIN_RABBITMQ, FORMER_MEMBER);
    for (enum origin o = 0; o < ORIGIN_COUNT; o++)
        node_conflicts_resolve(f, o);
    cluster_plan_place_nodes(p, hosts);
    for (unsigned i = 0; i < p->count; i++)
        conversion_init(&p->nodes[i].result);
    return p;
}

void cluster_plan_free(struct cluster_plan *p)
{
    for (unsigned i = 0; i < p->count; i++)
        conversion_fini(&p->nodes[i].result);
    mem_free(p);
}

/* ---- one node ---- */

static void copy_settings(const struct cluster_plan *p, struct planned_node *n, enum origin o)
{
    const struct former_node *first = p->formers->first[o], *own = n->from[o] != NULL ? n->from[o] : first;
    struct conversion *c = &n->result;

    for (const struct setting *s = first->own.settings[o]; s != NULL; s = s->next)
        if (own == first || !setting_is_per_node(o, s->name))
            setting_copy(c, o, s);
    for (const struct setting *s = own->own.settings[o]; own != first && s != NULL; s = s->next)
        if (setting_is_per_node(o, s->name))
            setting_copy(c, o, s);
    json_array_extend(c->findings, first->own.findings);
    json_object_update(c->redis_users, first->own.redis_users);
    c->has_redis_aclfile |= first->own.has_redis_aclfile;
    c->uses[o] = true;
    if (p->count > 1)
        setting_take(c, o, clustering[o]);
    if (n->from[o] == NULL) /* the first member's rack is not this node's */
        setting_take(c, o, "broker.rack");
}

static void advertise_redis(struct planned_node *n)
{
    const char *host = former_value(n->from[ORIGIN_REDIS], "*-announce-ip", "");
    const char *port = former_value(n->from[ORIGIN_REDIS], "*-announce-port", "0");

    if (strcmp(port, "0") != 0 && strcmp(port, former_redis_port(n->from[ORIGIN_REDIS])) != 0)
        conversion_put(&n->result, "resp.advertise",
                       conversion_address(&n->result, host[0] != '\0' ? host : n->host, port));
}

/* The settings come from a file of another machine. */
static void move_addresses(struct planned_node *n, enum origin o)
{
    struct conversion *c = &n->result;
    const char *own = conversion_printf(c, o == ORIGIN_RABBITMQ ? "%s.* http.*" : "%s.*", protocols[o]),
               *option;
    json_t *value;
    void *next;

    json_object_foreach_safe(c->options, next, option, value)
    {
        if (!text_matches(option, own))
            continue;
        if (text_matches(option, "*listen"))
            conversion_move_listeners(c, value, n->host);
        else if (text_matches(option, "*advertise"))
            json_object_del(c->options, option);
        else if (text_matches(option, "kafka.listeners"))
            conversion_report_at(
                c, SEVERITY_UNSUPPORTED, n->host, option,
                "these advertised addresses are another broker's; correct them for this node");
    }
}

static void adapt_addresses(struct cluster_plan *p, struct planned_node *n)
{
    struct conversion *c = &n->result;

    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        const struct former_node *own = n->from[o];

        if (c->uses[o] && (own == NULL || (own->host != NULL && !hosts_are_one_machine(own->host, n->host))))
            move_addresses(n, o);
        else if (c->uses[o] && o == ORIGIN_REDIS)
            advertise_redis(n);
        else if (!c->uses[o] && n->shares_machine)
            conversion_append(c, conversion_printf(c, "%s.listen", protocols[o]), NULL);
    }
    if (!n->shares_machine)
        return;
    conversion_put(c, "node.name", conversion_printf(c, "node-%td", n - p->nodes + 1));
    conversion_put(c, "node.data_dir", conversion_printf(c, "./data-%td", n - p->nodes + 1));
    if (json_object_get(c->options, "http.listen") == NULL)
        conversion_append(c, "http.listen", conversion_printf(c, "127.0.0.1:%u", HTTP_PORT + n->place));
}

/* ---- the cluster options ---- */

static const char *bus_address(struct conversion *c, const char *host, const struct planned_node *n)
{
    return conversion_address(c, host, conversion_printf(c, "%u", BUS_PORT + n->place));
}

static void add_membership(const struct cluster_plan *p, struct planned_node *n, const char *secret)
{
    struct conversion *c = &n->result;

    for (unsigned i = 0; i < p->count; i++)
        conversion_append(c, "cluster.seeds", bus_address(c, p->nodes[i].host, &p->nodes[i]));
    conversion_put(c, "cluster.secret", secret);
    conversion_put(c, "cluster.advertise", bus_address(c, n->host, n));
    /* Otherwise the node listens on the address with which it reaches the seeds. */
    if (host_is_loopback(n->host) || n->shares_machine)
        conversion_append(c, "cluster.listen", bus_address(c, host_is_loopback(n->host) ? n->host : "", n));
}

static long highest_value(const struct former_nodes *f, const char *patterns)
{
    long highest = 0;

    FORMER_EACH (n, f, ORIGIN_KAFKA, FORMER_MEMBER)
        for (const struct setting *s = n->own.settings[ORIGIN_KAFKA]; s != NULL; s = s->next)
            if (text_matches(s->name, patterns) && !setting_is_overridden(s))
                highest = MAX_OF(highest, strtol(s->value, NULL, 10));
    return highest;
}

/* One factor applies to keys, topics and queues, so a server's lower one does not lower it. */
static void add_replication(const struct cluster_plan *p, struct conversion *c)
{
    const struct former_node *redis = p->formers->first[ORIGIN_REDIS];
    long most = MIN_OF((long)p->count, (long)REPLICAS_MAX);
    long insync = highest_value(p->formers, "min.insync.replicas *.min.isr");
    long wanted = MAX_OF(highest_value(p->formers, "*.replication.factor"), insync);
    long factor = MIN_OF(MAX_OF(wanted, (long)USUAL_REPLICAS), most);

    if (redis != NULL && !former_redis_is_sharded(redis)) /* only a replica of the keys can serve reads */
        factor = most;
    if (wanted > most)
        conversion_report_at(
            c, SEVERITY_UNSUPPORTED, "cluster", "replication-factor",
            conversion_printf(c, "Kafka asks for %ld replicas, but this cluster can keep %ld", wanted, most));
    conversion_put(c, "cluster.replication_factor", conversion_printf(c, "%ld", factor));
    if (insync > 1)
        conversion_put(c, "cluster.min_insync", conversion_printf(c, "%ld", MIN_OF(insync, factor)));
    if (p->count == 2)
        conversion_report_at(c, SEVERITY_NOTICE, "cluster", "hosts",
                             "a cluster of two nodes stops when either is down; add a third with --hosts");
}

static const char *new_secret(struct conversion *c)
{
    uint8_t bytes[SECRET_BYTES];
    const char *text = "";

    rand_secure(bytes, sizeof(bytes));
    for (size_t i = 0; i < sizeof(bytes); i++)
        text = conversion_printf(c, "%s%02x", text, bytes[i]);
    return text;
}

json_t *cluster_plan_convert(struct cluster_plan *p, const char *dir)
{
    struct conversion *report = p->formers->report;
    const char *secret = new_secret(report);
    json_t *files = json_object();

    redis_databases_prepare(p->formers);
    for (struct planned_node *n = p->nodes; n < p->nodes + p->count; n++) {
        for (enum origin o = 0; o < ORIGIN_COUNT; o++)
            if (p->formers->first[o] != NULL)
                copy_settings(p, n, o);
        convert_servers(&n->result);
        redis_sentinel_convert(p, n);
        if (p->count > 1) {
            adapt_addresses(p, n);
            add_membership(p, n, secret);
            add_replication(p, &n->result);
        }
        redis_databases_add(p, n);
        json_object_update_missing_new(files, convert_finish(&n->result, dir));
        conversion_take_findings(report, &n->result);
    }
    node_conflicts_check_results(p);
    return files;
}
