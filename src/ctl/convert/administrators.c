/* A node has one set of users, so whoever manages the users of one former server can reach the data of the
 * others. The conversion reports that. It never gives this right to guest's well-known password. */
#include "ctl/convert/administrators.h"

#include "ctl/convert/listener_access.h"
#include "ctl/convert/rabbitmq.h"

static bool is_open_protocol(const struct conversion *c, const char *protocol)
{
    const json_t *open = json_object_get(c->options, "security.open_protocols");

    for (size_t i = 0; i < json_array_size(open); i++)
        if (strcmp(json_string_value(json_array_get(open, i)), protocol) == 0)
            return true;
    return false;
}

static bool redis_is_protected(const struct conversion *c)
{
    return c->uses[ORIGIN_REDIS] &&
           (!is_open_protocol(c, "redis") || json_object_get(c->redis_users, "default") != NULL);
}

static bool kafka_is_protected(const struct conversion *c)
{
    return c->uses[ORIGIN_KAFKA] && (!is_open_protocol(c, "kafka") ||
                                     *setting_peek(c, ORIGIN_KAFKA, "authorizer.class.name", "") != '\0');
}

static void limit_rabbitmq(struct conversion *c)
{
    if (json_object_get(c->options, "security.guest") != NULL && !rabbitmq_guest_has_own_password(c)) {
        listener_access_set(c, "http", "users", "shared");
        conversion_report_at(
            c, SEVERITY_NOTICE, "users", "loopback_users.guest",
            "a remote guest could read the other servers' data through the HTTP port, so that "
            "port admits no RabbitMQ user; limit guest to loopback, or set default_pass");
    } else if (rabbitmq_has_administrator(c)) {
        conversion_report_at(c, SEVERITY_NOTICE, "users", "administrators",
                             "RabbitMQ's administrators also administer the other servers' data and users");
    }
}

void administrators_limit(struct conversion *c)
{
    if (c->uses[ORIGIN_RABBITMQ] && (redis_is_protected(c) || kafka_is_protected(c)))
        limit_rabbitmq(c);
    if (conversion_has_several_servers(c) && json_object_get(c->options, "kafka.super_users") != NULL)
        conversion_report_at(
            c, SEVERITY_NOTICE, "users", "super-users",
            "Kafka's super users can create ACLs and credentials that reach the other servers' data");
}
