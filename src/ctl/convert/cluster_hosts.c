/* Finds out how many nodes the cluster has, and on which hosts. */
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "ctl/convert/cluster_plan.h"

#define RABBITMQ_NODES "cluster_formation.classic_config.nodes.*"

bool hosts_are_one_machine(const char *a, const char *b)
{
    return strcasecmp(a, b) == 0 || (host_is_loopback(a) && host_is_loopback(b));
}

static bool is_member_host(const struct former_nodes *f, enum origin o, const char *host)
{
    FORMER_EACH (n, f, o, FORMER_MEMBER)
        if (n->host != NULL && hosts_are_one_machine(n->host, host))
            return true;
    return false;
}

/* The host of [ID@][NAME://]HOST[:PORT], or NULL for all interfaces. */
static const char *host_of(struct conversion *c, const char *address)
{
    const char *at = strchr(address, '@'), *scheme = strstr(address, "://");
    char *host = conversion_printf(c, "%s", at != NULL ? at + 1 : scheme != NULL ? scheme + 3 : address);
    char *end = host[0] == '[' ? strchr(host++, ']') : strrchr(host, ':');

    if (end != NULL)
        *end = '\0';
    return host_is_wildcard(host) ? NULL : host;
}

/* ---- the hosts that the files name; `named` gets those that may have no file ---- */

static const char *find_named_address(struct former_nodes *f, const struct former_node *n)
{
    const char *directive = n == f->first[ORIGIN_REDIS] ? "monitor" : "known-replica known-slave";

    FORMER_EACH (replica, f, ORIGIN_REDIS, FORMER_MEMBER)
        if (replica->master == n && !former_redis_is_replica(n))
            return former_redis_master_address(f->report, replica)[0];
    if (n == f->first[ORIGIN_REDIS] && former_redis_is_replica(n))
        directive = "known-replica known-slave";
    for (char ***words = redis_sentinel_directives(f, directive); *words != NULL; words++)
        if (former_redis_has_port(n, (*words)[2]) &&
            (host_is_loopback((*words)[1]) || !is_member_host(f, ORIGIN_REDIS, (*words)[1])))
            return (*words)[1];
    return NULL;
}

static void find_redis_hosts(struct former_nodes *f, json_t *named)
{
    struct conversion *c = f->report;
    char ***monitors = redis_sentinel_directives(f, "monitor");

    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER)
        n->host = former_redis_own_host(c, n);
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        char **master = former_redis_master_address(c, n);

        if (n->host == NULL)
            n->host = find_named_address(f, n);
        if (n->host == NULL && master != NULL && host_is_loopback(master[0]))
            n->host = master[0];
        if (master != NULL && n->master == NULL && n->claim.kind != CLAIM_NODE)
            json_array_append_new(named, json_string_nocheck(master[0]));
    }
    for (char ***words = redis_sentinel_directives(f, "known-replica known-slave"); *words != NULL; words++)
        if (*monitors != NULL && strcmp((*words)[0], (*monitors)[0]) == 0)
            json_array_append_new(named, json_string_nocheck((*words)[1]));
}

static const char *find_listener_host(struct conversion *c, const struct former_node *n, const char *property)
{
    const char *internal = former_value(n, "inter.broker.listener.name", ""), *found = NULL;

    for (char **item = conversion_split(c, former_value(n, property, ""), ","); *item != NULL; item++)
        if (found == NULL || text_matches(*item, conversion_printf(c, "%s://*", internal)))
            found = host_of(c, *item);
    return found;
}

static void find_kafka_hosts(struct former_nodes *f, json_t *named)
{
    struct conversion *c = f->report;
    const struct former_node *first = f->first[ORIGIN_KAFKA];
    char **voters = conversion_split(c, former_value(first, "controller.quorum.voters", ""), ",");

    FORMER_EACH (n, f, ORIGIN_KAFKA, FORMER_MEMBER) {
        const char *own = conversion_printf(c, "%s@*", former_value(n, "node.id broker.id", ""));

        for (char **voter = voters; *voter != NULL; voter++)
            if (text_matches(*voter, own))
                n->host = host_of(c, *voter);
        if (n->host == NULL)
            n->host = find_listener_host(c, n, "advertised.listeners");
        if (n->host == NULL)
            n->host = find_listener_host(c, n, "listeners");
    }
    if (text_matches(former_value(first, "process.roles", ""), "*controller*"))
        for (char **voter = voters; *voter != NULL; voter++)
            json_array_append_new(named, json_string_nocheck(host_of(c, *voter)));
}

/* The files of a RabbitMQ cluster rarely name their own node, so they get the listed nodes in order. */
static void find_rabbitmq_hosts(struct former_nodes *f, json_t *named)
{
    struct conversion *c = f->report;

    for (const struct setting *s = f->first[ORIGIN_RABBITMQ]->own.settings[ORIGIN_RABBITMQ]; s != NULL;
         s = s->next)
        if (text_matches(s->name, RABBITMQ_NODES) && !setting_is_overridden(s))
            json_array_append_new(named, json_string_nocheck(host_of(c, s->value)));
    FORMER_EACH (n, f, ORIGIN_RABBITMQ, FORMER_MEMBER) {
        const char *name = former_value(n, "nodename", "");

        if (strchr(name, '@') != NULL)
            n->host = host_of(c, name);
    }
    FORMER_EACH (n, f, ORIGIN_RABBITMQ, FORMER_MEMBER) {
        for (size_t i = 0; n->host == NULL && i < json_array_size(named); i++) {
            const char *host = json_string_value(json_array_get(named, i));

            if (host_is_loopback(host) || !is_member_host(f, ORIGIN_RABBITMQ, host))
                n->host = conversion_printf(c, "%s", host);
        }
    }
}

/* ---- the nodes ---- */

static void add_node(struct cluster_plan *p, const char *host)
{
    if (p->count < PLANNED_NODES_MAX)
        p->nodes[p->count++].host = host;
    else
        conversion_report_at(p->formers->report, SEVERITY_INVALID, "cluster", "hosts",
                             "there are more than 64 nodes");
}

static unsigned count_members(const struct former_nodes *f, enum origin o)
{
    unsigned count = 0;

    FORMER_EACH (n, f, o, FORMER_MEMBER)
        count++;
    return count;
}

static void add_named_hosts(struct cluster_plan *p, const json_t *named)
{
    struct conversion *c = p->formers->report;

    for (size_t i = 0; i < json_array_size(named); i++) {
        const char *host = conversion_printf(c, "%s", json_string_value(json_array_get(named, i)));
        bool may_be_present = false;

        for (unsigned k = 0; k < p->count; k++)
            may_be_present |= p->nodes[k].host == NULL || hosts_are_one_machine(p->nodes[k].host, host);
        if (may_be_present)
            continue;
        add_node(p, host);
        conversion_report_at(
            c, SEVERITY_NOTICE, "cluster", "hosts",
            conversion_printf(c, "%s has no file, so its node is configured like the first", host));
    }
}

static void use_given_hosts(struct cluster_plan *p, const char *hosts)
{
    struct conversion *c = p->formers->report;
    unsigned count = 0;

    for (char **host = conversion_split(c, hosts, ","); *host != NULL; host++, count++) {
        if (count < p->count)
            p->nodes[count].host = *host;
        else
            add_node(p, *host);
    }
    if (count < MAX_OF(p->count, 2u))
        conversion_report_at(c, SEVERITY_INVALID, "cluster", "hosts",
                             conversion_printf(c, "--hosts needs at least %u hosts", MAX_OF(p->count, 2u)));
}

/* Redis servers with different ports and no known host usually share a machine. */
static bool redis_is_on_one_machine(const struct former_nodes *f)
{
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        if (n->host != NULL && !host_is_loopback(n->host))
            return false;
        for (const struct former_node *later = n;
             (later = former_next(f, later, ORIGIN_REDIS, FORMER_MEMBER)) != NULL;)
            if (former_redis_has_port(later, former_redis_port(n)))
                return false;
    }
    return true;
}

static void complete_hosts(struct cluster_plan *p, bool is_local)
{
    struct conversion *c = p->formers->report;

    for (unsigned i = 0; i < p->count; i++) {
        struct planned_node *n = &p->nodes[i];

        if (n->host == NULL && is_local) {
            n->host = "127.0.0.1";
            conversion_report_at(
                c, SEVERITY_NOTICE, "cluster", "hosts",
                "the files name no hosts, so all nodes are on 127.0.0.1; --hosts names others");
        } else if (n->host == NULL) {
            n->host = conversion_printf(c, "node-%u.invalid", i + 1);
            conversion_report_at(
                c, SEVERITY_UNSUPPORTED, "cluster", "hosts",
                conversion_printf(
                    c, "the files do not name the host of node %u, so it is %s; list all hosts with --hosts",
                    i + 1, n->host));
        } else if (text_matches(n->host, "*[!a-z0-9._:-]*") ||
                   (strchr(n->host, ':') != NULL && !text_matches(n->host, "*:*:*"))) {
            conversion_report_at(c, SEVERITY_INVALID, "cluster", "hosts",
                                 conversion_printf(c, "expected a host without a port, not %s", n->host));
        }
        for (struct planned_node *earlier = p->nodes; earlier < n; earlier++) {
            if (hosts_are_one_machine(earlier->host, n->host)) {
                earlier->shares_machine = n->shares_machine = true;
                n->place++;
            }
        }
    }
}

/* The first pass finds the nodes on the members' own hosts. */
static void assign_members(struct cluster_plan *p, enum origin o)
{
    for (int pass = 0; pass < 2; pass++) {
        FORMER_EACH (member, p->formers, o, FORMER_MEMBER) {
            struct planned_node *free_node = NULL;
            bool is_assigned = false;

            for (struct planned_node *n = p->nodes; n < p->nodes + p->count; n++) {
                is_assigned |= n->from[o] == member;
                if (free_node == NULL && n->from[o] == NULL &&
                    (pass == 1 ||
                     (member->host != NULL && n->host != NULL && strcasecmp(member->host, n->host) == 0)))
                    free_node = n;
            }
            if (!is_assigned && free_node != NULL)
                free_node->from[o] = member;
        }
    }
}

void cluster_plan_place_nodes(struct cluster_plan *p, const char *hosts)
{
    static void (*const finders[ORIGIN_COUNT])(struct former_nodes *, json_t *) = {
        find_redis_hosts, find_kafka_hosts, find_rabbitmq_hosts};
    struct former_nodes *f = p->formers;
    enum origin largest = ORIGIN_REDIS;
    json_t *named[ORIGIN_COUNT];

    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        named[o] = json_array();
        if (f->first[o] != NULL)
            finders[o](f, named[o]);
        if (count_members(f, o) > count_members(f, largest))
            largest = o;
    }
    FORMER_EACH (member, f, largest, FORMER_MEMBER) {
        add_node(p, member->host);
        p->nodes[p->count - 1].from[largest] = member;
    }
    if (p->count == 0)
        add_node(p, NULL);
    if (hosts != NULL)
        use_given_hosts(p, hosts);
    else if (p->count > 1 || former_next(f, NULL, ORIGIN_REDIS, FORMER_SENTINEL) != NULL)
        add_named_hosts(p, named[largest]);
    if (p->count > 1)
        complete_hosts(p, largest == ORIGIN_REDIS && redis_is_on_one_machine(f));
    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        assign_members(p, o);
        json_decref(named[o]);
    }
}
