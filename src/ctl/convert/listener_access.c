/* The former servers had separate users and did not trust local clients, so by default:
 *
 * - a listener admits only the users of its own protocol, and those that an administrator creates for all;
 * - a protocol that no file describes admits nobody else, even from loopback;
 * - the same holds for a protocol with an unsupported setting that concerns access. */
#include "ctl/convert/listener_access.h"

#include "ctl/convert/administrators.h"
#include "ctl/convert/text_file.h"

static const struct server {
    const char *protocols; /* the first items of security.listeners */
    const char *listeners; /* patterns of all its items */
    const char *access_settings;
} servers[ORIGIN_COUNT] = {
    {"resp", "resp*", "tls-* requirepass rename-command disable-commands unixsocketperm"},
    {"kafka", "kafka* [0-9]*",
     "listeners *.class *.class.name ssl.* listener.name.*.ssl.* *sasl.* super.users delete.topic.enable"},
    {"amqp http", "amqp* http*",
     "auth_* anonymous_login_* ssl_* management.ssl.* management.disable_basic_auth loopback_users.* "
     "proxy_protocol erlang-config user-tags trust_store.* rabbitmq_trust_store"},
};

void listener_access_set(struct conversion *c, const char *listeners, const char *name, const char *value)
{
    if (json_object_get(c->listeners, listeners) == NULL)
        json_object_set_new_nocheck(c->listeners, listeners, json_object());
    json_object_set_new(json_object_get(c->listeners, listeners), name, json_string_nocheck(value));
}

static void set_default(struct conversion *c, const char *listeners, const char *name, const char *value)
{
    if (json_object_get(json_object_get(c->listeners, listeners), name) == NULL)
        listener_access_set(c, listeners, name, value);
}

bool conversion_has_several_servers(const struct conversion *c)
{
    return c->uses[ORIGIN_REDIS] + c->uses[ORIGIN_KAFKA] + c->uses[ORIGIN_RABBITMQ] > 1;
}

/* Kafka's converter may need tls.principal and tls.principal_rules for itself. */
void listener_access_set_principal(struct conversion *c, const struct setting *s, const char *listeners,
                                   const char *principal)
{
    if (conversion_has_several_servers(c))
        listener_access_set(c, listeners, "principal", principal);
    else
        conversion_set(c, s, "tls.principal", principal);
}

bool listener_access_check_name(struct conversion *c, enum origin o, const char *where, const char *name)
{
    if (strcmp(name, "guest") != 0 && strcmp(name, "ANONYMOUS") != 0 &&
        (o == ORIGIN_REDIS || strcmp(name, "default") != 0))
        return true;
    conversion_report_at(c, SEVERITY_UNSUPPORTED, where, conversion_printf(c, "user-%s", name),
                         "GoMsg reserves this name, so the user is omitted; rename it");
    return false;
}

static const json_t *find_unsupported(const struct conversion *c, const char *patterns)
{
    for (size_t i = 0; i < json_array_size(c->findings); i++) {
        const json_t *f = json_array_get(c->findings, i);

        if (finding_is(f, SEVERITY_UNSUPPORTED) && text_matches(finding_field(f, "setting"), patterns))
            return f;
    }
    return NULL;
}

void listener_access_remove_open_protocol(struct conversion *c, const char *protocol)
{
    json_t *open = json_object_get(c->options, "security.open_protocols");

    for (size_t i = json_array_size(open); i-- > 0;)
        if (strcmp(json_string_value(json_array_get(open, i)), protocol) == 0)
            json_array_remove(open, i);
    if (json_array_size(open) == 0)
        json_object_del(c->options, "security.open_protocols");
}

static void close_listeners(struct conversion *c, enum origin o, const json_t *cause)
{
    const char *listeners;
    json_t *settings;

    json_object_foreach (c->listeners, listeners, settings) {
        if (!text_matches(listeners, servers[o].listeners))
            continue;
        json_object_del(settings, "anonymous");
        json_object_del(settings, "tokens");
        if (json_object_get(settings, "certificate_users") != NULL)
            listener_access_set(c, listeners, "certificate_users", "account");
    }
    for (char **protocol = conversion_split(c, servers[o].protocols, " "); *protocol != NULL; protocol++) {
        listener_access_set(c, *protocol, "users", "shared");
        listener_access_set(c, *protocol, "trust_loopback", "false");
    }
    if (o == ORIGIN_RABBITMQ)
        json_object_del(c->options, "security.guest");
    else
        listener_access_remove_open_protocol(c, o == ORIGIN_REDIS ? "redis" : "kafka");
    conversion_report_at(c, SEVERITY_NOTICE, finding_field(cause, "where"), "access",
                         conversion_printf(c,
                                           "because of %s, security.listeners admits none of this server's "
                                           "clients; convert again without the setting",
                                           finding_field(cause, "setting")));
}

static bool declares_users(const struct conversion *c)
{
    return json_object_size(c->redis_users) + json_object_size(c->kafka_users) +
               json_array_size(c->rabbitmq_users) >
           0;
}

static void separate(struct conversion *c, enum origin o)
{
    for (char **protocol = conversion_split(c, servers[o].protocols, " "); *protocol != NULL; protocol++) {
        set_default(c, *protocol, "users", "own");
        /* A trusted local client can manage users and topics. On AMQP it only gets to log in as guest. */
        if (!c->uses[o] || (conversion_has_several_servers(c) && strcmp(*protocol, "amqp") != 0))
            listener_access_set(c, *protocol, "trust_loopback", "false");
        else if (declares_users(c)) /* their passwords closed nothing else on the former server */
            set_default(c, *protocol, "trust_loopback", "true");
        if (json_object_get(c->options, "security.token_audience") != NULL)
            set_default(c, *protocol, "tokens", "false");
    }
}

static void append_item(struct conversion *c, const char *listeners, json_t *settings)
{
    bool is_redis_port = text_matches(listeners, LISTENER_REDIS_PORT "*");
    const char *item = listeners + (is_redis_port ? strlen(LISTENER_REDIS_PORT) : 0), *name;
    json_t *value;

    json_object_foreach (settings, name, value) {
        item = conversion_printf(c, "%s %s=%s", item, name, json_string_value(value));
    }
    if (json_object_size(settings) > 0)
        conversion_append(c, "security.listeners", item);
}

void listener_access_finish(struct conversion *c)
{
    const char *listeners;
    json_t *settings;

    if (!c->uses[ORIGIN_REDIS] && !c->uses[ORIGIN_KAFKA] && !c->uses[ORIGIN_RABBITMQ])
        return;
    for (enum origin o = 0; o < ORIGIN_COUNT; o++) {
        const json_t *cause = find_unsupported(c, servers[o].access_settings);

        /* A container does not start until its operator has accepted the setting. */
        if (cause != NULL && c->uses[o] && !c->in_container)
            close_listeners(c, o, cause);
        separate(c, o);
    }
    administrators_limit(c);
    json_object_foreach (c->listeners, listeners, settings) {
        append_item(c, listeners, settings);
    }
}
