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

/* The table ignores some access settings only if no converter has taken them. */
bool kafka_properties_ignores(const char *name)
{
    return mapping_ignores(table, name) &&
           !text_matches(name, "*ssl.client.auth *sasl.enabled.mechanisms super.users allow.everyone.*");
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

        if ((quorum || further) && !s->taken && !setting_is_overridden(s)) {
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
    kafka_jaas_parse(c);
    kafka_listeners_convert(c);
    kafka_authorizer_convert(c);
    kafka_identity_convert(c);
    report_other_brokers(c);
    convert_fsync(c);
    expand_timestamp_difference(c);
    drop_overridden_retention(c);
    conversion_note_data_dir(c, ORIGIN_KAFKA);
    if (setting_peek(c, ORIGIN_KAFKA, "rsm.config.storage.s3.bucket.name", NULL) != NULL)
        (void)setting_take(c, ORIGIN_KAFKA, "remote.log.storage.system.enable");
    mapping_apply(c, ORIGIN_KAFKA, table);
    /* Applications may rely on the record order that Kafka's default of one partition gives. */
    if (json_object_get(c->options, "kafka.num_partitions") == NULL)
        json_object_set_new(c->options, "kafka.num_partitions", json_string("1"));
}
