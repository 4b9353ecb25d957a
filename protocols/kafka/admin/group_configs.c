/* Reads, describes and alters per-group configs; see group_configs.h. */
#include "protocols/kafka/admin/group_configs.h"

#include <ctype.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "protocols/kafka/config_table.h"
#include "stream/group_streams.h"
#include "stream/share_state.h"

enum { SOURCE_GROUP = 8 };
enum { VALUE_MAX = 100 };
enum {
    HEARTBEAT,
    SESSION,
    SHARE_HEARTBEAT,
    SHARE_SESSION,
    RESET,
    ISOLATION,
    LOCK,
    DELIVERIES,
    LOCKS,
    STREAMS_HEARTBEAT,
    STREAMS_SESSION,
    STANDBYS,
    INITIAL_DELAY
};

/* Parses the fixed-length subset of ISO 8601 durations: PnDTnHnMn.nS. */
static bool parse_duration(struct slice text, int64_t *ret_ms)
{
    static const struct {
        char letter;
        int64_t ms; /* 0: not preceded by a number */
    } units[] = {{'P', 0}, {'D', 86400000}, {'T', 0}, {'H', 3600000}, {'M', 60000}, {'S', 1000}};
    unsigned next = 0;

    *ret_ms = 0;
    for (size_t at = 0; at < text.len; next++) {
        size_t from = at;
        double n = 0;

        while (at < text.len && (isdigit(text.data[at]) || text.data[at] == '.'))
            at++;
        if (at == text.len ||
            (at > from && (!slice_to_double(slice_of(text.data + from, at - from), &n) || n > 1e9)))
            return false;
        while (next < ARRAY_LEN(units) && units[next].ms != 0 && units[next].letter != toupper(text.data[at]))
            next++;
        if (next == ARRAY_LEN(units) || units[next].letter != toupper(text.data[at]) ||
            (units[next].ms != 0) != (at > from))
            return false;
        *ret_ms += (int64_t)(n * (double)units[next].ms);
        at++;
    }
    return next != 0 && units[next - 1].ms != 0;
}

static bool parse_reset(struct slice text, int64_t *ret)
{
    struct slice by = SLICE_LIT("by_duration:");

    if (text.len > by.len && memcmp(text.data, by.data, by.len) == 0)
        return parse_duration(slice_of(text.data + by.len, text.len - by.len), ret);
    *ret = slice_eq(text, SLICE_LIT("earliest")) ? KAFKA_SHARE_EARLIEST : KAFKA_SHARE_LATEST;
    return *ret == KAFKA_SHARE_EARLIEST || slice_eq(text, SLICE_LIT("latest"));
}

static bool parse_isolation(struct slice text, int64_t *ret)
{
    *ret = slice_eq(text, SLICE_LIT("read_committed"));
    return *ret != 0 || slice_eq(text, SLICE_LIT("read_uncommitted"));
}

static const struct {
    const char *name;
    int32_t least, most;                            /* of a number */
    const char *otherwise;                          /* default; NULL: the node's option */
    bool (*parse)(struct slice text, int64_t *ret); /* NULL: a number */
    const char *words;
} rows[] = {
    [HEARTBEAT] = {"consumer.heartbeat.interval.ms", 10, 600000, NULL, NULL, NULL},
    [SESSION] = {"consumer.session.timeout.ms", 300, 1800000, NULL, NULL, NULL},
    [SHARE_HEARTBEAT] = {"share.heartbeat.interval.ms", 10, 600000, NULL, NULL, NULL},
    [SHARE_SESSION] = {"share.session.timeout.ms", 300, 1800000, NULL, NULL, NULL},
    [RESET] = {"share.auto.offset.reset", 0, 0, "latest", parse_reset,
               "earliest, latest or by_duration:PnDTnHnMn.nS"},
    [ISOLATION] = {"share.isolation.level", 0, 0, "read_uncommitted", parse_isolation,
                   "read_committed or read_uncommitted"},
    [LOCK] = {"share.record.lock.duration.ms", 1000, 3600000, "30000", NULL, NULL},
    [DELIVERIES] = {"share.delivery.count.limit", 2, 100, NULL, NULL, NULL},
    [LOCKS] = {"share.partition.max.record.locks", 100, 4000, "2000", NULL, NULL},
    [STREAMS_HEARTBEAT] = {"streams.heartbeat.interval.ms", 10, 600000, NULL, NULL, NULL},
    [STREAMS_SESSION] = {"streams.session.timeout.ms", 300, 1800000, NULL, NULL, NULL},
    [STANDBYS] = {"streams.num.standby.replicas", 0, STREAMS_STANDBY_MAX, "0", NULL, NULL},
    [INITIAL_DELAY] = {"streams.initial.rebalance.delay.ms", 0, 1800000, NULL, NULL, NULL},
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

/* Data NULL: it is not set. */
static struct slice text_of(struct slice pairs, unsigned row)
{
    return pairs.len == 0 ? SLICE_NONE : topo_pairs_get(pairs, slice_str(rows[row].name));
}

static bool parse(unsigned row, struct slice text, int64_t *ret)
{
    if (text.data == NULL)
        return false;
    if (rows[row].parse != NULL)
        return rows[row].parse(text, ret);
    return kafka_config_number(text, ret) && *ret >= rows[row].least && *ret <= rows[row].most;
}

static int64_t value_of(const struct kafka_session *s, struct slice pairs, unsigned row)
{
    int64_t value;

    if (parse(row, text_of(pairs, row), &value) ||
        (rows[row].otherwise != NULL && parse(row, slice_str(rows[row].otherwise), &value)))
        return value;
    if (row == DELIVERIES)
        return SHARE_NO_DELIVERY_LIMIT;
    if (row == INITIAL_DELAY)
        return s->front->options.group_initial_rebalance_delay_ms;
    if (row == SESSION || row == SHARE_SESSION || row == STREAMS_SESSION)
        return KAFKA_CONFIG(s, kafka_group_session_timeout_ms);
    return KAFKA_CONFIG(s, kafka_group_heartbeat_interval_ms);
}

/* The row of a session timeout follows that of its heartbeat interval. */
static struct kafka_group_times times_of(const struct kafka_session *s, struct slice pairs,
                                         unsigned heartbeat_row)
{
    int64_t heartbeat_ms = value_of(s, pairs, heartbeat_row),
            session_ms = value_of(s, pairs, heartbeat_row + 1);

    return (struct kafka_group_times){(int32_t)MIN_OF(heartbeat_ms, session_ms / 3), (int32_t)session_ms};
}

struct kafka_group_times kafka_group_times(const struct kafka_session *s, struct slice group, bool sharing)
{
    return times_of(s, pairs_of(s, group), sharing ? SHARE_HEARTBEAT : HEARTBEAT);
}

struct kafka_streams_settings kafka_streams_settings(const struct kafka_session *s, struct slice group)
{
    struct slice pairs = pairs_of(s, group);

    return (struct kafka_streams_settings){times_of(s, pairs, STREAMS_HEARTBEAT),
                                           (uint32_t)value_of(s, pairs, STANDBYS),
                                           (uint32_t)value_of(s, pairs, INITIAL_DELAY)};
}

struct kafka_share_settings kafka_share_settings(const struct kafka_session *s, struct slice group)
{
    struct slice pairs = pairs_of(s, group);

    return (struct kafka_share_settings){
        .lock_ms = (int32_t)value_of(s, pairs, LOCK),
        .delivery_limit = (int32_t)value_of(s, pairs, DELIVERIES),
        .max_locks = (int32_t)value_of(s, pairs, LOCKS),
        .reset_ago_ms = value_of(s, pairs, RESET),
        .read_committed = value_of(s, pairs, ISOLATION) != 0,
    };
}

void kafka_each_group_config(const struct kafka_session *s, struct slice group,
                             void (*fn)(const struct kafka_node_config *c, void *arg), void *arg)
{
    for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
        bool is_heartbeat = i == HEARTBEAT || i == SHARE_HEARTBEAT || i == STREAMS_HEARTBEAT;
        struct slice pairs = pairs_of(s, group), value = text_of(pairs, i);
        bool set = value.data != NULL;
        char text[24];

        snprintf(text, sizeof(text), "%d",
                 is_heartbeat ? times_of(s, pairs, i).heartbeat_ms : (int32_t)value_of(s, pairs, i));
        if (!set)
            value = slice_str(rows[i].otherwise != NULL ? rows[i].otherwise : text);
        fn(&(struct kafka_node_config){rows[i].name,
                                       rows[i].parse != NULL ? KAFKA_TYPE_STRING : KAFKA_TYPE_INT,
                                       set ? SOURCE_GROUP : KAFKA_SOURCE_DEFAULT, value, true, NULL},
           arg);
    }
}

static struct slice number_text(int64_t n, char text[KAFKA_CONFIG_TEXT])
{
    snprintf(text, KAFKA_CONFIG_TEXT, "%lld", (long long)n);
    return slice_str(text);
}

static void apply(struct kafka_admin_item *item, struct buf *pairs, struct slice name, int8_t op,
                  struct slice value)
{
    char text[KAFKA_CONFIG_TEXT];
    unsigned i = 0;
    int64_t n;

    while (i < ARRAY_LEN(rows) && !slice_eq(name, slice_str(rows[i].name)))
        i++;
    if (i == ARRAY_LEN(rows))
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "Unknown group config name: %.*s",
                         (int)MIN_OF(name.len, (size_t)100), (const char *)name.data);
    else if (op == KAFKA_OP_DELETE)
        kafka_config_pairs_put(pairs, name, SLICE_NONE);
    else if (op == KAFKA_OP_SET && value.len <= VALUE_MAX && parse(i, value, &n))
        kafka_config_pairs_put(pairs, name, rows[i].parse != NULL ? value : number_text(n, text));
    else if (rows[i].parse != NULL)
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s must be %s", rows[i].name, rows[i].words);
    else
        kafka_admin_fail(item, KAFKA_ERR_INVALID_CONFIG, "%s must be a number from %d to %d", rows[i].name,
                         rows[i].least, rows[i].most);
}

void kafka_put_edit(kafka_edit_fn *encode, struct buf *out, struct slice name, struct kin named,
                    struct slice pairs)
{
    struct buf set = {0}, unset = {0};

    (void)kin_array(&named, "Configs");
    while (kin_item(&named)) {
        struct slice key = kin_string(&named, "Name"), value = topo_pairs_get(pairs, key);

        if (value.data != NULL)
            kafka_config_pairs_put(&set, key, value);
        else
            kafka_config_pairs_put(&unset, key, SLICE_LIT(""));
    }
    encode(out, name, buf_slice(&set), buf_slice(&unset));
    buf_fini(&set);
    buf_fini(&unset);
}

void kafka_group_configs_alter(const struct kafka_session *s, struct slice group, struct kin *in,
                               bool incremental, struct kafka_admin_item *item)
{
    struct slice was = pairs_of(s, group);
    const struct kin named = *in;
    char *name = setting_of(group);
    struct buf pairs = {0};

    if (incremental)
        buf_put_slice(&pairs, was);
    (void)kin_array(in, "Configs");
    while (kin_item(in)) {
        struct slice key = kin_string(in, "Name");
        int8_t op = incremental ? kin_i8(in, "ConfigOperation", KAFKA_OP_SET) : (int8_t)KAFKA_OP_SET;

        if (item->code == 0)
            apply(item, &pairs, key, op, kafka_admin_read_value(in));
    }
    if (item->code == 0 && incremental)
        kafka_put_edit(topo_cmd_config_edit, &item->proposal.command, slice_str(name), named,
                       buf_slice(&pairs));
    else if (item->code == 0 && pairs.len != 0)
        topo_cmd_config_put(&item->proposal.command, slice_str(name), buf_slice(&pairs));
    else if (item->code == 0 && was.len != 0)
        topo_cmd_config_delete(&item->proposal.command, slice_str(name));
    buf_fini(&pairs);
    mem_free(name);
}
