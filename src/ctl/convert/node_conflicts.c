/* Compares the nodes of one former cluster. A GoMsg cluster has one value for most of their settings. */
#include <strings.h>

#include "base/address.h"
#include "base/check.h"
#include "ctl/convert/cluster_plan.h"
#include "ctl/convert/kafka.h"
#include "ctl/convert/rabbitmq.h"
#include "ctl/convert/redis.h"
#include "ctl/convert/redis_databases.h"

#define PERSISTENCE "appendfsync appendonly save"
#define REWRITTEN "latency-tracking-info-percentiles" /* CONFIG REWRITE adds it to some files */
#define ATTACHED "file.sasl.jaas.config rabbitmq_*"
#define KAFKA_CLUSTER "controller.quorum.voters zookeeper.connect cluster.id"

bool setting_is_per_node(enum origin o, const char *name)
{
    static const char *const patterns[ORIGIN_COUNT] = {
        "port tls-port bind unixsocket dir *-announce-* tls-cert-file tls-key-file " REPLICAOF,
        "listeners advertised.listeners node.id broker.id broker.rack log.dir log.dirs process.roles "
        "*ssl.keystore.location",
        "listeners.* management.*.port management.*.ip nodename mnesia_base mnesia_dir *.certfile *.keyfile"};

    return text_matches(name, patterns[o]);
}

static bool matters(enum origin o, const struct setting *s)
{
    static bool (*const ignores[ORIGIN_COUNT])(const char *) = {redis_conf_ignores, kafka_properties_ignores,
                                                                rabbitmq_conf_ignores};

    return !setting_is_overridden(s) && !setting_is_per_node(o, s->name) &&
           !text_matches(s->name, PERSISTENCE " " REWRITTEN) &&
           (!ignores[o](s->name) || text_matches(s->name, KAFKA_CLUSTER));
}

static const struct setting *find_same(const struct former_node *n, const struct setting *like)
{
    const struct setting *found = NULL;

    for (const struct setting *s = n->own.settings[n->origin]; s != NULL; s = s->next)
        if (strcasecmp(s->name, like->name) == 0)
            found = s;
    return found;
}

/* A file of users or plugins is often given once for all nodes. */
static void share_attachments(struct former_node *first, const struct former_node *n)
{
    for (const struct setting *s = n->own.settings[n->origin]; s != NULL; s = s->next)
        if (text_matches(s->name, ATTACHED) && find_same(first, s) == NULL)
            setting_copy(&first->own, first->origin, s);
    if (n->has_attachment && !first->has_attachment)
        json_object_update_missing(first->own.redis_users, n->own.redis_users);
}

/* The findings go to the first member, so that a conflict about access closes the protocol. */
static void compare_settings(struct former_node *first, const struct former_node *n)
{
    struct conversion *c = &first->own;

    for (const struct setting *s = n->own.settings[n->origin]; s != NULL; s = s->next) {
        const struct setting *other = matters(n->origin, s) ? find_same(first, s) : s;

        if (other == NULL)
            conversion_report(
                c, SEVERITY_UNSUPPORTED, s,
                conversion_printf(c, "it conflicts with %s, which lacks it and applies to all nodes",
                                  first->path));
        else if (strcmp(other->value, s->value) != 0)
            conversion_report(
                c, SEVERITY_UNSUPPORTED, s,
                conversion_printf(c, "it conflicts with %s, which applies to all nodes", other->where));
    }
    for (const struct setting *s = c->settings[n->origin]; s != NULL; s = s->next)
        if (matters(n->origin, s) && !text_matches(s->name, ATTACHED) && find_same(n, s) == NULL)
            conversion_report(
                c, SEVERITY_NOTICE, s,
                conversion_printf(c, "%s lacks this setting, but it applies to all nodes", n->path));
}

/* CONFIG REWRITE repeats requirepass as the user default. */
static bool repeats_password(const struct former_node *first, const struct former_node *n, const char *name)
{
    const char *password = former_value(first, "requirepass", "");

    return strcmp(name, "default") == 0 && json_object_get(first->own.redis_users, name) == NULL &&
           password[0] != '\0' && strcmp(former_value(n, "requirepass", ""), password) == 0;
}

static void compare_users(struct former_node *first, const struct former_node *n)
{
    struct conversion *c = &first->own;
    const char *name;
    json_t *unused;

    json_object_foreach (n->own.redis_users, name, unused)
        if (!redis_user_is_shared(c, &n->own, name) && !repeats_password(first, n, name))
            conversion_report_at(
                c, SEVERITY_UNSUPPORTED, n->path, conversion_printf(c, "user-%s", name),
                conversion_printf(c, "it conflicts with the users of %s, which apply to all nodes",
                                  first->path));
}

static void override(struct former_node *first, const struct former_node *cause, const char *name,
                     const char *value, const char *reason)
{
    setting_copy(&first->own, ORIGIN_REDIS,
                 &(struct setting){.name = name, .value = value, .where = cause->path});
    conversion_report_at(&first->own, SEVERITY_NOTICE, cause->path, name, reason);
}

/* The result must not lose or evict what one of the former nodes kept. A replica evicts nothing itself. */
static void keep_strictest(struct former_node *first, const struct former_node *n)
{
    if (redis_conf_accepts_loss(&first->own) && !redis_conf_accepts_loss(&n->own))
        override(first, n, "appendfsync", "always",
                 "the nodes' persistence settings conflict, so all writes use ack level synced");
    if (!former_redis_is_replica(n) && former_redis_evicts(first) && !former_redis_evicts(n))
        override(first, n, "maxmemory-policy", "noeviction", "this node does not evict, so no node does");
}

void node_conflicts_resolve(struct former_nodes *f, enum origin o)
{
    struct former_node *first = f->first[o];

    FORMER_EACH (n, f, o, FORMER_MEMBER) {
        if (n == first)
            continue;
        share_attachments(first, n);
        compare_settings(first, n);
        compare_users(first, n);
    }
    FORMER_EACH (n, f, o, FORMER_MEMBER)
        if (o == ORIGIN_REDIS && n != first)
            keep_strictest(first, n);
}

/* ---- the results ---- */

static bool overlap(const json_t *one, const json_t *other)
{
    struct address a, b;

    return address_parse(json_string_value(one), &a) == 0 &&
           address_parse(json_string_value(other), &b) == 0 && a.is_unix == b.is_unix &&
           (a.is_unix || a.port == b.port) &&
           (strcmp(a.host, b.host) == 0 || host_is_wildcard(a.host) || host_is_wildcard(b.host));
}

static void check_addresses(struct conversion *c, const struct planned_node *a, const struct planned_node *b)
{
    const char *option;
    json_t *list;

    json_object_foreach (a->result.options, option, list) {
        const json_t *others = json_object_get(b->result.options, option);

        for (size_t i = 0; text_matches(option, "*listen") && i < json_array_size(list); i++)
            for (size_t k = 0; k < json_array_size(others); k++)
                if (overlap(json_array_get(list, i), json_array_get(others, k)))
                    conversion_report_at(
                        c, SEVERITY_UNSUPPORTED, "cluster", option,
                        conversion_printf(c, "two nodes on %s use %s; list their hosts with --hosts", a->host,
                                          json_string_value(json_array_get(list, i))));
    }
}

static bool has_open_listener(const struct planned_node *n)
{
    const json_t *items = json_object_get(n->result.options, "security.listeners");

    for (size_t i = 0; i < json_array_size(items); i++)
        if (strstr(json_string_value(json_array_get(items, i)), " anonymous=all") != NULL)
            return true;
    return false;
}

static bool are_equally_open(const struct planned_node *a, const struct planned_node *b)
{
    const json_t *x = json_object_get(a->result.options, "security.open_protocols");
    const json_t *y = json_object_get(b->result.options, "security.open_protocols");

    return (x == y || json_equal(x, y)) && has_open_listener(a) == has_open_listener(b);
}

void node_conflicts_check_results(struct cluster_plan *p)
{
    struct conversion *c = p->formers->report;

    for (const struct planned_node *n = p->nodes + 1; n < p->nodes + p->count; n++) {
        for (const struct planned_node *earlier = p->nodes; earlier < n; earlier++)
            if (hosts_are_one_machine(earlier->host, n->host))
                check_addresses(c, earlier, n);
        /* Any node leads to all data, so the most open one would decide. */
        if (!are_equally_open(p->nodes, n))
            conversion_report_at(
                c, SEVERITY_INVALID, "cluster", "listeners",
                "only some nodes admit remote clients without a login; make their listeners equal");
    }
}
