/* Describes and alters dynamic broker configs. Errors that Kafka also has use the codes and texts of Kafka
 * 3.9. */
#include "protocols/kafka/admin/dynamic_broker_configs.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/topic_segment_size.h"
#include "protocols/kafka/retention_policy.h"

#define NOT_DYNAMIC "Cannot update these configs dynamically: [%.*s]: "

enum { KERBEROS_VALUE_MAX = 16384, NAME_SHOWN_MAX = 60 };

/* Configs that are not topic defaults. They are described only where they are set. */
static const struct kafka_config_row broker_only[] = {
    {TOPO_FOLLOWER_RATE, KAFKA_TYPE_LONG, KAFKA_SHOWN, "9223372036854775807", 1, INT64_MAX, "",
     TOPO_FOLLOWER_RATE, NULL},
    {TOPO_LEADER_RATE, KAFKA_TYPE_LONG, KAFKA_LIVE, "9223372036854775807", 1, INT64_MAX, "", TOPO_LEADER_RATE,
     NULL},
/* These tune GSSAPI, which is not enabled. Kafka accepts them without it too. */
#define ROW(name, type, def)                                                                                 \
    {                                                                                                        \
        name, KAFKA_TYPE_##type, KAFKA_SHOWN, def, INT64_MIN, INT64_MAX, "", name, NULL                      \
    }
    ROW("sasl.kerberos.kinit.cmd", STRING, "/usr/bin/kinit"),
    ROW("sasl.kerberos.min.time.before.relogin", LONG, "60000"),
    ROW("sasl.kerberos.principal.to.local.rules", LIST, "DEFAULT"),
    ROW("sasl.kerberos.service.name", STRING, ""),
    ROW("sasl.kerberos.ticket.renew.jitter", DOUBLE, "0.05"),
    ROW("sasl.kerberos.ticket.renew.window.factor", DOUBLE, "0.8"),
#undef ROW
};

/* Rejected settings and their replacements. */
static const char *const replacements[][2] = {
    {"auto.create.topics.enable", "gomsgctl config set kafka.auto_create_topics"},
    {"log.cleaner.backoff.ms", "gomsgctl config set log.cleaner_interval"},
    {"log.cleaner.dedupe.buffer.size", "gomsgctl config set log.cleaner_memory"},
    {"log.cleaner.io.max.bytes.per.second", "gomsgctl config set log.cleaner_rate"},
    {"log.retention.hours", "log.retention.ms"},
    {"log.retention.minutes", "log.retention.ms"},
    {"log.roll.hours", "log.roll.ms"},
    {"num.partitions", "gomsgctl config set kafka.num_partitions"},
    {"unclean.leader.election.enable", "kafka-leader-election --election-type unclean"},
};

static bool is_throttle(const struct kafka_config_row *row)
{
    return strcmp(row->name, TOPO_LEADER_RATE) == 0 || strcmp(row->name, TOPO_FOLLOWER_RATE) == 0;
}

static bool is_live_default(const struct kafka_config_row *row)
{
    return row->effect != KAFKA_SHOWN && row->synonym[0] != '\0' && !is_throttle(row);
}

/* Walks the settings that can be changed, from *at = 0 on. NULL: there are no more. */
static const struct kafka_config_row *next_row(unsigned *at)
{
    unsigned of_topics = kafka_topic_config_count();

    while (*at < of_topics) {
        const struct kafka_config_row *row = kafka_topic_config_row((*at)++);

        if (is_live_default(row))
            return row;
    }
    return *at - of_topics < ARRAY_LEN(broker_only) ? &broker_only[(*at)++ - of_topics] : NULL;
}

static const struct kafka_config_row *find_row(struct slice name)
{
    const struct kafka_config_row *row;

    for (unsigned at = 0; (row = next_row(&at)) != NULL;)
        if (slice_eq(name, slice_str(row->synonym)))
            return row;
    return NULL;
}

static int64_t min_insync(const struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);
    const struct topo_partition *p = topo_partition_at(v, 0);

    return p == NULL ? 1 : topo_partition_min_insync(v, p);
}

/* ---- describing ---- */

static void add(struct kafka_config_values *all, const char *name, struct slice value,
                enum kafka_config_source source)
{
    if (value.data == NULL)
        return;
    all->at[all->count].name = name;
    all->at[all->count].value = value;
    all->at[all->count++].source = (int8_t)source;
}

static void add_dynamic(struct kafka_config_values *all, const struct topology *v, uint32_t node,
                        const struct kafka_config_row *row)
{
    struct slice key = slice_str(row->name);

    if (node != TOPO_ALL_NODES)
        add(all, row->synonym, topo_pairs_get(topo_defaults(v, node), key), KAFKA_SOURCE_BROKER);
    add(all, row->synonym, topo_pairs_get(topo_defaults(v, TOPO_ALL_NODES), key), KAFKA_SOURCE_CLUSTER);
}

/* The value in effect without any dynamic config. */
static enum kafka_config_source static_value(const struct kafka_session *s,
                                             const struct kafka_config_row *row, char ret[KAFKA_CONFIG_TEXT])
{
    if (strcmp(row->name, "min.insync.replicas") != 0 || min_insync(s) == 1)
        return kafka_topic_config_default(s->front->options.config, row, ret);
    snprintf(ret, KAFKA_CONFIG_TEXT, "%" PRId64, min_insync(s));
    return KAFKA_SOURCE_STATIC;
}

void kafka_topic_values(const struct kafka_session *s, const struct topo_topic *t,
                        const struct kafka_config_row *row, struct kafka_config_values *ret)
{
    const struct config *cfg = s->front->options.config;
    enum kafka_config_source source = static_value(s, row, ret->text);
    struct slice inherited = kafka_topic_inherited(cfg, t, row);

    if (strcmp(row->name, "retention.ms") == 0 &&
        kafka_topic_skips_default_retention(cfg, kafka_view(s), t)) {
        snprintf(ret->text, sizeof(ret->text), "-1");
        inherited = SLICE_NONE;
    }
    ret->count = 0;
    add(ret, row->name, topo_pairs_get(t->configs, slice_str(row->name)), KAFKA_SOURCE_TOPIC);
    if (inherited.data != NULL) {
        unsigned first = ret->count;

        add_dynamic(ret, kafka_view(s), (uint32_t)kafka_node_id(s), row);
        ret->at[first].value = inherited; /* a `spared` topic inherits only part of the policy */
    }
    add(ret, row->synonym, slice_str(ret->text), source);
}

void kafka_broker_values(const struct kafka_session *s, uint32_t node, const struct kafka_config_row *row,
                         struct kafka_config_values *ret)
{
    enum kafka_config_source source = static_value(s, row, ret->text);

    ret->count = 0;
    add_dynamic(ret, kafka_view(s), node, row);
    add(ret, row->synonym, slice_str(ret->text), source);
}

void kafka_each_broker_config(const struct kafka_session *s, uint32_t node,
                              void (*fn)(const struct kafka_node_config *c, void *arg), void *arg)
{
    const struct kafka_config_row *row;

    for (unsigned at = 0; (row = next_row(&at)) != NULL;) {
        struct kafka_config_values all;

        kafka_broker_values(s, node, row, &all);
        if (all.count == 1 && !is_live_default(row))
            continue;
        fn(&(struct kafka_node_config){row->synonym, row->type, all.at[0].source, all.at[0].value, true,
                                       &all},
           arg);
    }
}

/* ---- changing ---- */

struct edit {
    const struct kafka_session *session; /* borrowed, as the next two */
    const struct topology *view;         /* for the guard: no newer than what is read */
    struct kafka_admin_item *item;
    uint32_t node;
    struct buf set, unset; /* owned: pairs */
    bool has_read;         /* a new value was derived from the current one */
};

static void refuse_name(struct kafka_admin_item *item, struct slice name)
{
    const struct kafka_config_row *of_topic = kafka_topic_config_find(name);
    const char *other = of_topic != NULL && is_live_default(of_topic) ? of_topic->synonym : NULL;
    int shown = (int)MIN_OF(name.len, (size_t)NAME_SHOWN_MAX);

    for (size_t i = 0; i < ARRAY_LEN(replacements); i++)
        if (slice_eq(name, slice_str(replacements[i][0])))
            other = replacements[i][1];
    if (other != NULL)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST, NOT_DYNAMIC "use %s", shown, name.data, other);
    else
        kafka_admin_fail(item, KAFKA_ERR_INVALID_REQUEST,
                         NOT_DYNAMIC
                         "it would have no effect; a node's options are in its configuration file",
                         shown, name.data);
}

/* Returns why a well-formed value cannot be set, or NULL. */
static const char *check_value(const struct edit *e, const struct kafka_config_row *row, struct slice value)
{
    int64_t n;

    if (value.len > (is_live_default(row) ? KAFKA_CONFIG_TEXT : KERBEROS_VALUE_MAX))
        return "has a value that is too long";
    if (e->node != TOPO_ALL_NODES && e->view->nodes.count > 1 && topo_default_is_common(slice_str(row->name)))
        return "is the same on all nodes: set the cluster's default (--entity-default)";
    if (!kafka_config_number(value, &n))
        return NULL;
    if (strcmp(row->name, "segment.bytes") == 0 && n < TOPO_SEGMENT_BYTES_MIN)
        return "must be at least 1048576";
    if (strcmp(row->name, "retention.ms") == 0 && n == 0)
        return "must be unlimited (-1) or, greater than or equal to 1";
    if (strcmp(row->name, "min.insync.replicas") == 0 && n < min_insync(e->session))
        return "cannot be below the option cluster.min_insync";
    if (strcmp(row->name, "min.insync.replicas") == 0 && topo_factor_is_below(e->view, n))
        return TOPO_FACTOR_TOO_LOW;
    return NULL;
}

/* Stores a valid number without a plus sign or leading zeros. */
static void put_number(struct buf *pairs, const char *name, struct slice value)
{
    char text[KAFKA_CONFIG_TEXT];
    int64_t n;

    CHECK(kafka_config_number(value, &n));
    snprintf(text, sizeof(text), "%" PRId64, n);
    kafka_config_pairs_put(pairs, slice_str(name), slice_str(text));
}

static void set(struct edit *e, const struct kafka_config_row *row, struct slice value)
{
    const char *problem = check_value(e, row, value);
    char why[KAFKA_ADMIN_WHY];

    if (kafka_config_check(row, row->synonym, value, why, sizeof(why)) != 0)
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_REQUEST, "%s", why);
    else if (e->node == TOPO_ALL_NODES && !is_live_default(row) && !is_throttle(row))
        kafka_admin_fail(
            e->item, KAFKA_ERR_INVALID_REQUEST,
            "Cannot update these configs at default cluster level, broker id must be specified: [%s]",
            row->synonym);
    else if (problem != NULL)
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_REQUEST, "%s %s", row->synonym, problem);
    else if (is_throttle(row))
        put_number(&e->set, row->name, value);
    else
        kafka_config_pairs_put(&e->set, slice_str(row->name), value);
}

static void change_list(struct edit *e, const struct kafka_config_row *row, struct slice words, bool append)
{
    struct kafka_config_values now;
    struct buf list = {0};

    if (!kafka_config_is_list(row)) {
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_CONFIG,
                         "Config value %s is not allowed for config key: %s", append ? "append" : "subtract",
                         row->synonym);
        return;
    }
    kafka_broker_values(e->session, e->node, row, &now);
    kafka_config_change_list(&list, now.at[0].value, words, append);
    set(e, row, list.len == 0 ? SLICE_LIT("") : buf_slice(&list));
    e->has_read = true;
    buf_fini(&list);
}

static bool is_named(const struct edit *e, struct slice key)
{
    return topo_pairs_get(buf_slice(&e->set), key).data != NULL ||
           topo_pairs_get(buf_slice(&e->unset), key).data != NULL;
}

static void apply(struct edit *e, struct slice name, int8_t op, struct slice value)
{
    const struct kafka_config_row *row = find_row(name);

    if (op == KAFKA_OP_DELETE && row == NULL)
        return; /* not set; tools delete throttles this way */
    if (row == NULL)
        refuse_name(e->item, name);
    else if (is_named(e, slice_str(row->name)))
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_REQUEST, "Error due to duplicate config keys");
    else if (op == KAFKA_OP_DELETE)
        kafka_config_pairs_put(&e->unset, slice_str(row->name), SLICE_LIT(""));
    else if (value.data == NULL)
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_REQUEST, "Null value not supported for : %s",
                         row->synonym);
    else if (op == KAFKA_OP_SET || value.len > KERBEROS_VALUE_MAX) /* refused before words are compared */
        set(e, row, value);
    else if (op == KAFKA_OP_APPEND || op == KAFKA_OP_SUBTRACT)
        change_list(e, row, value, op == KAFKA_OP_APPEND);
    else
        kafka_admin_fail(e->item, KAFKA_ERR_INVALID_REQUEST, "Unknown operations type %d", op);
}

/* AlterConfigs replaces all settings, including those that a concurrent request sets. */
static void unset_the_rest(struct edit *e)
{
    const struct kafka_config_row *row;

    for (unsigned at = 0; (row = next_row(&at)) != NULL;)
        if (!is_named(e, slice_str(row->name)))
            kafka_config_pairs_put(&e->unset, slice_str(row->name), SLICE_LIT(""));
}

static void put_command(const struct edit *e)
{
    char text[TOPO_DEFAULTS_NAME];
    struct slice name = topo_defaults_name(e->node, text);

    if (e->has_read)
        topo_cmd_guard(&e->item->proposal.command, e->view, TOPO_OF_SETTING, name);
    topo_cmd_config_edit(&e->item->proposal.command, name, buf_slice(&e->set), buf_slice(&e->unset));
}

void kafka_broker_configs_alter(const struct kafka_session *s, uint32_t node, struct kin *in,
                                bool incremental, struct kafka_admin_item *item)
{
    struct edit e = {.session = s, .view = kafka_view(s), .item = item, .node = node};

    (void)kin_array(in, "Configs");
    while (item->code == 0 && kin_item(in)) {
        struct slice name = kin_string(in, "Name");
        int8_t op = incremental ? kin_i8(in, "ConfigOperation", KAFKA_OP_SET) : (int8_t)KAFKA_OP_SET;

        apply(&e, name, op, kafka_admin_read_value(in));
    }
    if (!incremental)
        unset_the_rest(&e);
    if (item->code == 0 && e.set.len + e.unset.len != 0)
        put_command(&e);
    buf_fini(&e.set);
    buf_fini(&e.unset);
}
