/* A node has one set of users, so whoever manages the users of one former server can reach the data of the
 * others. The conversion reports that, and withholds user management from clients without a secret. */
#include "ctl/convert/administrators.h"

#include "ctl/convert/listener_access.h"
#include "ctl/convert/rabbitmq.h"
#include "ctl/convert/text_file.h"

#define ALL_ADDRESSES ":* 0.0.0.0:* ?::]:*"

static bool has_item(const struct conversion *c, const char *option, const char *patterns)
{
    const json_t *items = json_object_get(c->options, option);

    for (size_t i = 0; i < json_array_size(items); i++)
        if (text_matches(json_string_value(json_array_get(items, i)), patterns))
            return true;
    return false;
}

static bool is_open_protocol(const struct conversion *c, const char *protocol)
{
    return has_item(c, "security.open_protocols", protocol);
}

/* Without a plain port on all addresses, Redis may rely on bind or on client certificates. */
static bool redis_is_protected(const struct conversion *c)
{
    return c->uses[ORIGIN_REDIS] &&
           (!is_open_protocol(c, "redis") || json_object_get(c->redis_users, "default") != NULL ||
            !has_item(c, "resp.listen", ALL_ADDRESSES));
}

static bool kafka_is_protected(const struct conversion *c)
{
    return c->uses[ORIGIN_KAFKA] && (!is_open_protocol(c, "kafka") ||
                                     *setting_peek(c, ORIGIN_KAFKA, "authorizer.class.name", "") != '\0');
}

static bool guest_is_open(const struct conversion *c)
{
    return json_object_get(c->options, "security.guest") != NULL && !rabbitmq_guest_has_own_password(c);
}

static bool rabbitmq_is_protected(const struct conversion *c)
{
    return c->uses[ORIGIN_RABBITMQ] && (!guest_is_open(c) || !has_item(c, "amqp.listen", ALL_ADDRESSES));
}

static void close_http(struct conversion *c, const char *setting, const char *advice)
{
    listener_access_set(c, "http", "users", "shared");
    conversion_report_at(
        c, SEVERITY_NOTICE, "users", setting,
        conversion_printf(c,
                          "the password guest could reach the other servers' data through the HTTP "
                          "port, so that port admits no RabbitMQ user; %s (%s)",
                          advice,
                          c->in_container ? "existing data also needs RABBITMQ_UPDATE_PASSWORD=yes"
                                          : "existing data also needs gomsgctl user password"));
}

static void close_amqp(struct conversion *c)
{
    listener_access_set(c, "amqp", "users", "shared");
    conversion_report_at(
        c, SEVERITY_UNSUPPORTED, "users", "default_user",
        "an administrator with the password guest could use Kafka's topics as stream queues, "
        "so AMQP admits no RabbitMQ user; give the administrator another password");
}

static void limit_rabbitmq(struct conversion *c)
{
    if (guest_is_open(c)) {
        close_http(c, "loopback_users.guest", "limit guest to loopback, or set default_pass");
    } else if (rabbitmq_named_administrator_has_guest_password(c)) {
        close_http(c, "default_pass", "give the administrator another password");
        if (kafka_is_protected(c))
            close_amqp(c);
    } else if (rabbitmq_has_administrator(c)) {
        conversion_report_at(c, SEVERITY_NOTICE, "users", "administrators",
                             "RabbitMQ's administrators also administer the other servers' data and users");
    }
}

static bool kafka_admits_anonymous(const struct conversion *c)
{
    const char *listeners;
    json_t *settings;

    json_object_foreach (c->listeners, listeners, settings) {
        if (!text_matches(listeners, "resp*") && json_object_get(settings, "anonymous") != NULL)
            return true;
    }
    return is_open_protocol(c, "kafka");
}

static void omit_anonymous_super_user(struct conversion *c)
{
    const char *all = json_string_value(json_object_get(c->options, "kafka.super_users")), *kept = NULL;

    if (all == NULL)
        return;
    for (char **user = conversion_split(c, all, ";"); *user != NULL; user++) {
        char **words = conversion_split(c, *user, " ");

        if (words[0] != NULL && words[1] == NULL && strcmp(words[0], "User:ANONYMOUS") == 0)
            conversion_report_at(c, SEVERITY_UNSUPPORTED, "users", "super.users",
                                 "User:ANONYMOUS could reach the other servers' data, so it is omitted; "
                                 "give it ACLs, or convert Kafka on its own");
        else
            kept = kept == NULL ? *user : conversion_printf(c, "%s;%s", kept, *user);
    }
    if (kept == NULL)
        json_object_del(c->options, "kafka.super_users");
    else
        json_object_set_new(c->options, "kafka.super_users", json_string_nocheck(kept));
}

/* Kafka's own listeners need no login, but the other servers' clients must not get around their addresses. */
static void protect_bound_kafka(struct conversion *c)
{
    if (!c->uses[ORIGIN_KAFKA] || !is_open_protocol(c, "kafka") ||
        has_item(c, "kafka.listen", ALL_ADDRESSES) || has_item(c, "kafka.tls_listen", ALL_ADDRESSES))
        return;
    if (c->in_container) { /* a container names its own host without meaning a restriction */
        conversion_report_at(c, SEVERITY_NOTICE, "users", "listeners",
                             "Kafka needs no login, so the other servers' clients can reach its topics");
        return;
    }
    listener_access_remove_open_protocol(c, "kafka");
    listener_access_set(c, "kafka", "anonymous", "all");
}

void administrators_limit(struct conversion *c)
{
    if (conversion_has_several_servers(c))
        protect_bound_kafka(c);
    if (kafka_admits_anonymous(c) && (redis_is_protected(c) || rabbitmq_is_protected(c)))
        omit_anonymous_super_user(c);
    if (c->uses[ORIGIN_RABBITMQ] && (redis_is_protected(c) || kafka_is_protected(c)))
        limit_rabbitmq(c);
    if (conversion_has_several_servers(c) && json_object_get(c->options, "kafka.super_users") != NULL)
        conversion_report_at(
            c, SEVERITY_NOTICE, "users", "super-users",
            "Kafka's super users can create ACLs and credentials that reach the other servers' data");
}
