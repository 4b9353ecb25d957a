#include "ctl/convert/redis_databases.h"

#include <stdlib.h>

#include "base/address.h"
#include "base/check.h"
#include "ctl/convert/listener_access.h"
#include "ctl/convert/redis.h"

#define OWN_SETTINGS "maxmemory maxmemory-policy databases"

static const char *const listen_options[] = {"resp.listen", "resp.tls_listen"};
enum { PLAIN, TLS };

static const char *option_of(const struct conversion *c, const char *option, const char *fallback)
{
    const char *value = json_string_value(json_object_get(c->options, option));

    return value == NULL ? fallback : value;
}

/* False for a Unix socket, and after the last item. */
static bool address_at(const json_t *list, size_t i, struct address *ret)
{
    return address_parse(json_string_value(json_array_get(list, i)), ret) == 0 && !ret->is_unix;
}

static void report_node_settings(struct former_node *server, const struct former_node *base)
{
    struct conversion *c = &server->own;

    for (const struct setting *s = c->settings[ORIGIN_REDIS]; s != NULL; s = s->next) {
        if (!redis_conf_maps(s->name) || text_matches(s->name, OWN_SETTINGS " tls-*") ||
            setting_is_overridden(s) || strcmp(former_value(base, s->name, ""), s->value) == 0)
            continue;
        conversion_report(
            c,
            text_matches(s->name, "notify-keyspace-events min-*-to-write") ? SEVERITY_UNSUPPORTED
                                                                           : SEVERITY_NOTICE,
            s, conversion_printf(c, "this applies to all databases, so %s decides", base->path));
    }
}

void redis_databases_prepare(struct former_nodes *f)
{
    FORMER_EACH (server, f, ORIGIN_REDIS, FORMER_DATABASE) {
        const struct setting *socket = former_setting(server, "unixsocket");
        bool has_plain = strcmp(former_value(server, "port", "6379"), "0") != 0;

        if (server->claim.port != NULL)
            setting_add(&server->own, ORIGIN_REDIS, "--as-database", has_plain ? "port" : "tls-port",
                        server->claim.port);
        if (socket != NULL && socket->value[0] != '\0')
            conversion_report(&server->own, SEVERITY_UNSUPPORTED, socket,
                              "only a port can be bound to a database, so the socket is omitted");
        report_node_settings(server, f->first[ORIGIN_REDIS]);
        redis_conf_convert(&server->own);
        conversion_report_at(
            &server->own, SEVERITY_NOTICE, server->path, "database",
            conversion_printf(
                &server->own,
                "this server becomes database %d, which the clients of its port see as their only "
                "database; copy its keys with gomsgctl import redis --database %d",
                server->database, server->database));
    }
}

/* ---- who reaches a server ---- */

/* Which clients need no login: "all", "local" or NULL. */
static const char *anonymous_clients(const struct conversion *c)
{
    const json_t *open = json_object_get(c->options, "security.open_protocols");

    for (size_t i = 0; i < json_array_size(open); i++)
        if (strcmp(json_string_value(json_array_get(open, i)), "redis") == 0)
            return "all";
    return json_object_get(json_object_get(c->listeners, "resp"), "anonymous") != NULL ? "local" : NULL;
}

static bool is_local_only(const struct conversion *c)
{
    return anonymous_clients(c) != NULL && strcmp(anonymous_clients(c), "local") == 0;
}

static bool requires_certificate(const struct conversion *c)
{
    const char *mode =
        json_string_value(json_object_get(json_object_get(c->listeners, "resp_tls"), "certificate"));

    return mode != NULL && strcmp(mode, "required") == 0;
}

static bool listens_on(const struct conversion *c, size_t kind, const char *host)
{
    const json_t *list = json_object_get(c->options, listen_options[kind]);
    struct address a;

    for (size_t i = 0; i < json_array_size(list); i++)
        if (address_at(list, i, &a) && (host_is_wildcard(a.host) || hosts_are_one_machine(a.host, host)))
            return true;
    return false;
}

/* Whether some client can connect to `c`, but could not connect to `other`. */
static bool reaches_further(const struct conversion *c, const struct conversion *other)
{
    for (size_t kind = PLAIN; kind <= TLS; kind++) {
        const json_t *list = json_object_get(c->options, listen_options[kind]);
        struct address a;

        for (size_t i = 0; i < json_array_size(list); i++) {
            bool is_local = !address_at(list, i, &a) || is_local_only(c) || host_is_loopback(a.host);
            const char *host = is_local ? "localhost" : a.host;
            bool has_tls = listens_on(other, TLS, host) &&
                           (!requires_certificate(other) || (kind == TLS && requires_certificate(c)));

            if ((!listens_on(other, PLAIN, host) && !has_tls) || (!is_local && is_local_only(other)))
                return true;
        }
    }
    return false;
}

/* ---- listeners ---- */

static const char *selector_of(struct conversion *c, unsigned port)
{
    return conversion_printf(c, LISTENER_REDIS_PORT "%u", port);
}

static void admit_anonymous(struct conversion *c, const char *selector, const char *clients)
{
    if (clients == NULL)
        return;
    listener_access_set(c, selector, "anonymous", clients);
    if (strcmp(clients, "local") == 0)
        listener_access_set(c, selector, "protected_mode", "true");
}

/* The other servers' ports must not inherit the main server's open access. */
static void limit_open_access_to_own_ports(struct conversion *c)
{
    const char *clients = anonymous_clients(c);
    struct address a;

    listener_access_remove_open_protocol(c, "redis");
    json_object_del(json_object_get(c->listeners, "resp"), "anonymous");
    json_object_del(json_object_get(c->listeners, "resp"), "protected_mode");
    for (size_t kind = PLAIN; kind <= TLS; kind++) {
        const json_t *list = json_object_get(c->options, listen_options[kind]);

        for (size_t i = 0; i < json_array_size(list); i++)
            if (address_at(list, i, &a))
                admit_anonymous(c, selector_of(c, a.port), clients);
    }
}

static bool is_former_port(const struct former_nodes *f, unsigned port)
{
    for (unsigned i = 0; i < f->count; i++)
        if (f->all[i]->origin == ORIGIN_REDIS &&
            former_redis_has_port(f->all[i], conversion_printf(f->report, "%u", port)))
            return true;
    return false;
}

static bool has_port(const struct conversion *c, unsigned port)
{
    struct address a;

    for (size_t kind = PLAIN; kind <= TLS; kind++) {
        const json_t *list = json_object_get(c->options, listen_options[kind]);

        for (size_t i = 0; i < json_array_size(list); i++)
            if (address_at(list, i, &a) && a.port == port)
                return true;
    }
    return false;
}

/* The further nodes of a machine take the next free ports. */
static unsigned choose_port(const struct cluster_plan *p, const struct planned_node *n, unsigned port)
{
    for (bool is_used = n->place > 0; is_used;) {
        is_used = is_former_port(p->formers, ++port);
        for (const struct planned_node *other = p->nodes; other <= n; other++)
            is_used |= has_port(&other->result, port);
    }
    return port;
}

static void add_tls(struct conversion *c, const struct former_node *server, const char *selector)
{
    const char *name;
    json_t *value;

    json_object_foreach (server->own.options, name, value)
        if (text_matches(name, "tls.*"))
            conversion_set(c, &(struct setting){.name = "tls-port", .where = server->path}, name,
                           json_string_value(value));
    json_object_foreach (json_object_get(server->own.listeners, "resp_tls"), name, value)
        listener_access_set(c, selector, name, json_string_value(value));
}

/* `anonymous` are the clients that need no login, as anonymous_clients returns them. */
static void add_listener(const struct cluster_plan *p, struct planned_node *n,
                         const struct former_node *server, size_t kind, const char *anonymous)
{
    struct conversion *c = &n->result;
    json_t *list = json_deep_copy(json_object_get(server->own.options, listen_options[kind]));
    const char *selector = NULL;
    unsigned port = 0;
    struct address a;

    if (p->count > 1)
        conversion_move_listeners(c, list, n->host);
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (!address_at(list, i, &a))
            continue;
        if (selector == NULL && has_port(c, port = choose_port(p, n, a.port)))
            conversion_report_at(c, SEVERITY_INVALID, server->path, "port",
                                 "another server has this port; choose one with --as-database INDEX:PORT");
        selector = selector_of(c, port);
        conversion_append(c, listen_options[kind],
                          strcmp(a.host, "::") == 0
                              ? conversion_printf(c, "[::]:%u", port)
                              : conversion_address(c, a.host, conversion_printf(c, "%u", port)));
    }
    json_decref(list);
    if (selector == NULL)
        return;
    listener_access_set(c, selector, "database", conversion_printf(c, "%d", server->database));
    if (redis_user_is_shared(c, &server->own, "default"))
        admit_anonymous(c, selector, anonymous);
    else
        listener_access_set(c, selector, "trust_loopback", "false");
    if (kind == TLS)
        add_tls(c, server, selector);
}

/* ---- databases ---- */

/* The policy is always set, which exempts the database from the main server's limit and eviction. */
static const char *describe_database(struct conversion *c, const struct former_node *server)
{
    const char *limit = option_of(&server->own, "kv.maxmemory", "0");
    bool has_limit = strcmp(limit, "0") != 0;

    return conversion_printf(c, "%d%s%s maxmemory_policy=%s ack=%s", server->database,
                             has_limit ? " maxmemory=" : "", has_limit ? limit : "",
                             has_limit ? option_of(&server->own, "kv.maxmemory_policy", "noeviction")
                                       : "noeviction",
                             option_of(&server->own, "kv.ack", "synced"));
}

/* A user of both servers can select the other's database on the main port, and flush it with FLUSHALL. That
 * is acceptable only for a cache that the same clients could reach. Returns whether they could. */
static bool separate(struct conversion *c, const struct former_node *base, const struct former_node *server,
                     const char *users)
{
    bool is_further = reaches_further(c, &server->own), is_open = anonymous_clients(&server->own) != NULL;
    bool has_shared = redis_users_overlap(c, &server->own);

    if (has_shared && (is_further || !former_redis_evicts(server))) {
        listener_access_set(c, "resp", "database", "0");
        conversion_report_at(
            c, SEVERITY_NOTICE, base->path, "databases",
            conversion_printf(
                c, "this server's clients see only database 0, which keeps them from the keys of %s",
                server->path));
    } else if (has_shared || (is_open && !is_further)) {
        conversion_report_at(
            c, SEVERITY_NOTICE, base->path, "databases",
            conversion_printf(c,
                              "SELECT and FLUSHALL on this server's port also reach database %d, "
                              "and the databases share channels and functions",
                              server->database));
    }
    if (is_open && !redis_user_is_shared(c, &server->own, "default"))
        conversion_report_at(
            c, SEVERITY_UNSUPPORTED, server->path, "user-default",
            conversion_printf(c,
                              "this server needs no password, but the user default has the password "
                              "(requirepass) and rules of %s; create a user for this server's clients, and "
                              "add user=NAME to database %d in kv.databases",
                              base->path, server->database));
    if (is_further && users[0] != '\0')
        conversion_report_at(
            c, SEVERITY_UNSUPPORTED, server->path, "bind",
            conversion_printf(c, "this server's users can also log in at the addresses of %s", base->path));
    return !is_further;
}

/* A user of both servers also has the main server's channels, functions and administration. Returns the
 * clients that may use this server's ports without a login. */
static const char *limit_exposure(struct conversion *c, const struct former_node *base,
                                  const struct former_node *server)
{
    const char *anonymous = anonymous_clients(&server->own);

    if (!redis_users_overlap(c, &server->own) || !reaches_further(&server->own, c))
        return anonymous;
    conversion_report_at(
        c, SEVERITY_UNSUPPORTED, server->path, "bind",
        conversion_printf(c,
                          "this server admits clients that %s does not, and they would share its channels, "
                          "functions and administration%s; give this server users of its own",
                          base->path, anonymous == NULL ? "" : ", so its port admits only local clients"));
    return anonymous == NULL ? NULL : "local";
}

void redis_databases_add(const struct cluster_plan *p, struct planned_node *n)
{
    const struct former_nodes *f = p->formers;
    struct conversion *c = &n->result;
    int main_count = (int)strtol(option_of(c, "resp.databases", "16"), NULL, 10), count = main_count;
    bool is_public[UINT8_MAX + 1] = {0};
    const char *databases = NULL, *anonymous[UINT8_MAX + 1] = {0};
    json_t *added;

    if (former_next(f, NULL, ORIGIN_REDIS, FORMER_DATABASE) == NULL)
        return;
    added = json_object();
    FORMER_EACH (server, f, ORIGIN_REDIS, FORMER_DATABASE) {
        const char *users = redis_users_bind(c, server, added);
        bool has_same_clients = separate(c, f->first[ORIGIN_REDIS], server, users);

        json_array_extend(c->findings, server->own.findings);
        anonymous[server->database] = limit_exposure(c, f->first[ORIGIN_REDIS], server);
        is_public[server->database] = has_same_clients && anonymous_clients(&server->own) != NULL &&
                                      former_redis_evicts(server) &&
                                      json_object_get(server->own.redis_users, "default") == NULL;
        databases = conversion_printf(c, "%s%s%s%s", databases == NULL ? "" : databases,
                                      databases == NULL ? "" : "; ", describe_database(c, server), users);
        count = MAX_OF(count, server->database + 1);
    }
    limit_open_access_to_own_ports(c);
    FORMER_EACH (server, f, ORIGIN_REDIS, FORMER_DATABASE) {
        add_listener(p, n, server, PLAIN, anonymous[server->database]);
        add_listener(p, n, server, TLS, anonymous[server->database]);
    }
    redis_users_confine(c, f, main_count, is_public);
    json_object_update_new(c->redis_users, added);
    conversion_put(c, "kv.databases", databases);
    if (count > main_count)
        conversion_put(c, "resp.databases", conversion_printf(c, "%d", count));
}
