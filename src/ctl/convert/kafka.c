/* Converts Kafka broker settings. */
#include "ctl/convert/kafka.h"

#include <stdlib.h>

#include "base/check.h"
#include "ctl/convert/identity.h"
#include "ctl/convert/mapping.h"

#define NO_LIMIT "9223372036854775807"
#define SEVERAL_BROKERS "the brokers would become independent servers; form a cluster with cluster.seeds"

static const struct mapping table[] = {
#include "ctl/convert/kafka_settings.def"
    {0}};

bool kafka_properties_knows(const char *name)
{
    return text_matches(name, "listeners advertised.* listener.* log.dirs log.flush.* sasl.*") ||
           mapping_find(table, name) != NULL;
}

static void convert_users(struct conversion *c, const struct setting *s)
{
    json_t *options = kafka_jaas_options(c, s), *password;
    const char *name;

    json_object_foreach (options, name, password) {
        const json_t *former;

        if (strncmp(name, "user_", 5) != 0)
            continue;
        former = json_object_get(c->kafka_users, name + 5);
        if (strstr(json_string_value(password), "${") != NULL)
            conversion_report(c, SEVERITY_UNSUPPORTED, s, "references such as ${file:...} are not expanded");
        else if (former != NULL && !json_equal(former, password))
            conversion_report(c, SEVERITY_UNSUPPORTED, s,
                              conversion_printf(c, "%s has another password on another listener", name));
        else
            json_object_set_nocheck(c->kafka_users, name + 5, password);
    }
    if (strstr(s->value, "ScramLoginModule") != NULL)
        conversion_report(c, SEVERITY_IGNORED, s,
                          "SCRAM users are stored in Kafka's metadata; create them again");
    json_decref(options);
}

static void convert_access(struct conversion *c)
{
    const struct setting *authorizer = setting_take(c, ORIGIN_KAFKA, "authorizer.class.name");
    bool anonymous = kafka_listeners_convert(c);

    if (authorizer != NULL && authorizer->value[0] != '\0') {
        if (text_matches(authorizer->value, "kafka.security.* org.apache.kafka.*") &&
            text_matches(setting_value(c, ORIGIN_KAFKA, "allow.everyone.if.no.acl.found", ""), "true")) {
            conversion_report(c, SEVERITY_IGNORED, authorizer,
                              "ACLs are always enforced, but existing ones must be created again");
        } else {
            conversion_report(c, SEVERITY_UNSUPPORTED, authorizer,
                              "users could access resources that no ACL names; declare ACLs for topic:*, "
                              "group:*, transactional-id:* and cluster");
            anonymous = false;
        }
    }
    if (anonymous)
        conversion_append(c, "security.open_protocols", "kafka");
    for (struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next) {
        if (!text_matches(s->name, "*sasl.jaas.config"))
            continue;
        s->taken = true;
        if (!setting_is_overridden(s))
            convert_users(c, s);
    }
}

static void report_other_brokers(struct conversion *c)
{
    bool zookeeper = false;

    for (struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next)
        zookeeper |= text_matches(s->name, "zookeeper.connect");
    for (struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next) {
        bool quorum = text_matches(s->name, "controller.quorum.voters controller.quorum.bootstrap.servers") &&
                      strchr(s->value, ',') != NULL;
        /* With ZooKeeper, only the id suggests that there are other brokers. */
        bool further =
            zookeeper && text_matches(s->name, "broker.id") && !text_matches(s->value, "-1 0 1 1001");

        if ((quorum || further) && !setting_is_overridden(s)) {
            s->taken = true;
            conversion_report(c, SEVERITY_UNSUPPORTED, s, SEVERAL_BROKERS);
        }
    }
}

static void convert_fsync(struct conversion *c)
{
    const struct setting *count = setting_take(c, ORIGIN_KAFKA, "log.flush.interval.messages");
    const struct setting *time = setting_take(c, ORIGIN_KAFKA, "log.flush.interval.ms");
    long long ms = time == NULL ? 1000 : strtoll(time->value, NULL, 10);

    if (count != NULL && strtoll(count->value, NULL, 10) < 1000)
        conversion_set(c, count, "log.fsync", "always");
    else if (count != NULL)
        conversion_report(c, SEVERITY_IGNORED, count,
                          "GoMsg syncs by time (log.fsync_interval), not by record count");
    if (ms < 10)
        conversion_set(c, time, "log.fsync", "always");
    else if (ms < 1000)
        conversion_set(c, time, "log.fsync_interval", conversion_printf(c, "%lldms", ms));
    else if (ms > 1000)
        conversion_report(c, SEVERITY_IGNORED, time,
                          "log.fsync_interval also applies to keys and queues, so it stays at 1s");
}

/* The retention property with the smallest unit takes precedence. */
static void drop_overridden_retention(struct conversion *c)
{
    for (const struct setting *s = c->settings[ORIGIN_KAFKA]; s != NULL; s = s->next) {
        if (text_matches(s->name, "log.retention.ms"))
            setting_take(c, ORIGIN_KAFKA, "log.retention.minutes log.retention.hours");
        else if (text_matches(s->name, "log.retention.minutes"))
            setting_take(c, ORIGIN_KAFKA, "log.retention.hours");
    }
}

/* KIP-937: the older property stands in for each newer one that is unset or has its Kafka 3 default. */
static void expand_timestamp_difference(struct conversion *c)
{
    static const char *const names[] = {"log.message.timestamp.before.max.ms",
                                        "log.message.timestamp.after.max.ms"};
    const struct setting *s = setting_take(c, ORIGIN_KAFKA, "log.message.timestamp.difference.max.ms");
    /* Only Kafka 4, which has no ZooKeeper mode, limits timestamps by default. */
    bool old = setting_peek(c, ORIGIN_KAFKA, "zookeeper.connect", NULL) != NULL;

    for (size_t i = 0; i < ARRAY_LEN(names) && (s != NULL || old); i++)
        if (strcmp(setting_peek(c, ORIGIN_KAFKA, names[i], NO_LIMIT), NO_LIMIT) == 0)
            setting_add(c, ORIGIN_KAFKA, s == NULL ? "default" : s->where, names[i],
                        s == NULL ? NO_LIMIT : s->value);
}

void kafka_properties_convert(struct conversion *c)
{
    convert_access(c);
    kafka_identity_convert(c);
    report_other_brokers(c);
    convert_fsync(c);
    expand_timestamp_difference(c);
    drop_overridden_retention(c);
    conversion_note_data_dir(c, ORIGIN_KAFKA);
    mapping_apply(c, ORIGIN_KAFKA, table);
    /* Applications may rely on the record order that Kafka's default of one partition gives. */
    if (json_object_get(c->options, "kafka.num_partitions") == NULL)
        json_object_set_new(c->options, "kafka.num_partitions", json_string("1"));
}
