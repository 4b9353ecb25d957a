/* See group_configs.h. */
#include "protocols/kafka/group_configs.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "protocols/kafka/config_table.h"

enum { GROUP_CONFIGS_LEVEL = 3, TYPE_INT = 3, SOURCE_GROUP = 8, OP_SET = 0, OP_DELETE = 1 };
enum { HEARTBEAT, SESSION };

static const struct {
    const char *name;
    int32_t least, most; /* as of the node's options */
} rows[] = {
    [HEARTBEAT] = {"consumer.heartbeat.interval.ms", 10, 600000},
    [SESSION] = {"consumer.session.timeout.ms", 300, 1800000},
};

static char *setting_of(struct slice group)
{
    return mem_printf(KAFKA_GROUP_SETTING "%.*s", (int)group.len, (const char *)group.data);
}

static struct slice pairs_of(const struct kafka_session *s, struct slice group)
{
    struct slice pairs;
    char *name;

    if (group.len == 0 || kafka_view(s)->configs.count == 0)
        return SLICE_NONE;
    name = setting_of(group);
    pairs = topo_config(kafka_view(s), name);
    mem_free(name);
    return pairs;
}

/* False: it is not set, and *value stays. */
static bool read_setting(struct slice pairs, unsigned row, int64_t *value)
{
    struct slice text =
        pairs.len == 0 ? SLICE_NONE : kafka_config_pairs_get(pairs, slice_str(rows[row].name));

    return text.data != NULL && slice_to_i64(text, value);
}

struct kafka_group_times kafka_group_times(const struct kafka_session *s, struct slice group)
{
    struct slice pairs = pairs_of(s, group);
    int64_t heartbeat_ms = KAFKA_CONFIG(s, kafka_group_heartbeat_interval_ms);
    int64_t session_ms = KAFKA_CONFIG(s, kafka_group_session_timeout_ms);

    (void)read_setting(pairs, HEARTBEAT, &heartbeat_ms);
    (void)read_setting(pairs, SESSION, &session_ms);
    return (struct kafka_group_times){(int32_t)MIN_OF(heartbeat_ms, session_ms / 3), (int32_t)session_ms};
}

void kafka_each_group_config(const struct kafka_session *s, struct slice group,
                             void (*fn)(const struct kafka_node_config *c, void *arg), void *arg)
{
    struct kafka_group_times times = kafka_group_times(s, group);

    for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
        int64_t value = i == SESSION ? times.session_ms : times.heartbeat_ms;
        bool set = read_setting(pairs_of(s, group), i, &value);
        char text[24];

        snprintf(text, sizeof(text), "%lld", (long long)value);
        fn(&(struct kafka_node_config){rows[i].name, TYPE_INT, set ? SOURCE_GROUP : KAFKA_SOURCE_DEFAULT,
                                       slice_str(text), true},
           arg);
    }
}

static void apply(struct kafka_admin_item *item, struct buf *pairs, struct slice name, int8_t op,
                  struct slice value)
{
    unsigned i = 0;
    int64_t n;

    while (i < ARRAY_LEN(rows) && !slice_eq(name, slice_str(rows[i].name)))
        i++;
    if (i == ARRAY_LEN(rows))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "Unknown group config name: %.*s",
                         (int)MIN_OF(name.len, (size_t)100), (const char *)name.data);
    else if (op == OP_DELETE)
        kafka_config_pairs_put(pairs, name, SLICE_NONE);
    else if (op != OP_SET || value.data == NULL || !slice_to_i64(value, &n) || n < rows[i].least ||
             n > rows[i].most)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s is set to a number from %d to %d", rows[i].name,
                         rows[i].least, rows[i].most);
    else
        kafka_config_pairs_put(pairs, name, value);
}

void kafka_group_configs_alter(const struct kafka_session *s, struct slice group, struct kin *in,
                               bool incremental, struct kafka_admin_item *item)
{
    struct slice was = pairs_of(s, group);
    char *name = setting_of(group);
    struct buf pairs = {0};

    if (kafka_view(s)->level < GROUP_CONFIGS_LEVEL)
        kafka_admin_fail(item, KAFKA_ERR_UNSUPPORTED_VERSION,
                         "this needs a newer version on all nodes of the cluster");
    if (incremental)
        buf_put_slice(&pairs, was);
    (void)kin_array(in, "Configs");
    while (kin_item(in)) {
        struct slice key = kin_string(in, "Name");
        int8_t op = incremental ? kin_i8(in, "ConfigOperation", OP_SET) : (int8_t)OP_SET;

        if (item->code == 0)
            apply(item, &pairs, key, op, kin_string(in, "Value"));
    }
    if (item->code == 0 && pairs.len != 0)
        topo_cmd_config_put(&item->proposal.command, slice_str(name), buf_slice(&pairs));
    else if (item->code == 0 && was.len != 0)
        topo_cmd_config_delete(&item->proposal.command, slice_str(name));
    buf_fini(&pairs);
    mem_free(name);
}
