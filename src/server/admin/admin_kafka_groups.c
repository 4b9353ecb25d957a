/* GOMSG groups: lists Kafka groups with their members and lag, resets their offsets and deletes them. */
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/err.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "server/admin/admin.h"
#include "server/status/status.h"
#include "server/status/kafka_groups.h"

enum { RESET_PARTITIONS_MAX = 20000, GROUP_ID_MAX = 1024 };

static json_t *refuse(struct buf *why, const char *before, struct slice name, const char *after)
{
    buf_printf(why, "%s \"%.*s\"%s", before, (int)MIN_OF(name.len, (size_t)200), (const char *)name.data,
               after);
    return NULL;
}

static json_int_t unanswered(const json_t *report)
{
    return json_integer_value(json_object_get(report, "unasked"));
}

/* On failure, returns NULL with the reason in `why`. */
static json_t *query_groups(struct server *s, struct slice name, bool must_exist, struct buf *why)
{
    json_t *report = server_groups(s, name);
    bool silent = unanswered(report) != 0;

    if (name.data == NULL || json_array_size(json_object_get(report, "groups")) != 0 ||
        (!silent && !must_exist))
        return report;
    json_decref(report);
    return silent ? refuse(why, "no coordinator answers for group", name, "; see gomsgctl why")
                  : refuse(why, "there is no group", name, "");
}

/* ---- tables ---- */

typedef void rows_fn(json_t *group, json_t *rows);

static json_t *table(struct server *s, struct slice name, rows_fn *add, struct buf *why)
{
    json_t *report = query_groups(s, name, true, why), *rows, *group;
    size_t i;

    if (report == NULL)
        return NULL;
    rows = json_array();
    json_array_foreach (json_object_get(report, "groups"), i, group)
        add(group, rows);
    if (unanswered(report) != 0)
        json_array_append_new(
            rows, json_pack("{s:o}", "error",
                            json_sprintf("the groups of %d partitions are missing: no leader answers",
                                         (int)unanswered(report))));
    json_decref(report);
    return rows;
}

static void add_summary(json_t *group, json_t *rows)
{
    json_t *row = json_copy(group), *topics = json_array(), *part, *last = NULL;
    size_t i;

    json_array_foreach (json_object_get(group, "partitions"), i, part) {
        json_t *topic = json_object_get(part, "topic");

        if (!json_equal(topic, last))
            json_array_append(topics, topic);
        last = topic;
        if (json_is_null(json_object_get(part, "end")))
            json_object_set_new(row, "error", json_string("some lag is not known: no leader answers"));
    }
    json_object_set_new(row, "members",
                        json_integer((json_int_t)json_array_size(json_object_get(group, "members"))));
    json_object_set_new(row, "partitions", json_integer((json_int_t)i));
    json_object_set_new(row, "topics", topics);
    json_array_append_new(rows, row);
}

static void add_each(json_t *group, const char *key, json_t *rows)
{
    json_t *item;
    size_t i;

    json_array_foreach (json_object_get(group, key), i, item) {
        json_t *row = json_pack("{s:O}", "group", json_object_get(group, "name"));

        json_object_update(row, item);
        json_array_append_new(rows, row);
    }
}

static void add_members(json_t *group, json_t *rows)
{
    add_each(group, "members", rows);
}

static void add_lags(json_t *group, json_t *rows)
{
    add_each(group, "partitions", rows);
}

json_t *admin_groups(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return table(s, argc > 0 ? argv[0] : SLICE_NONE, add_summary, why);
}

json_t *admin_groups_members(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return table(s, argc > 0 ? argv[0] : SLICE_NONE, add_members, why);
}

json_t *admin_groups_lag(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return table(s, argc > 0 ? argv[0] : SLICE_NONE, add_lags, why);
}

/* ---- reset targets ---- */

struct goal {
    enum { TO_OFFSET, TO_SHIFT, TO_TIME } kind;
    int64_t value; /* an offset, a distance or milliseconds since 1970 */
};

/* Parses an RFC 3339 timestamp, or a bare date in UTC. */
static bool parse_timestamp(const char *text, int64_t *ret_ms)
{
    struct tm tm = {0};
    const char *rest = strptime(text, "%Y-%m-%d", &tm);
    int64_t ms = 0, zone_s;
    int day = tm.tm_mday;

    if (rest != NULL && *rest != '\0') {
        rest = strptime(rest, "T%H:%M:%S", &tm);
        if (rest != NULL && *rest == '.')
            for (int scale = 100; *++rest >= '0' && *rest <= '9'; scale /= 10)
                ms += (int64_t)scale * (*rest - '0');
        rest = rest == NULL ? NULL : strptime(rest, "%z", &tm);
    }
    if (rest == NULL || *rest != '\0')
        return false;
    zone_s = tm.tm_gmtoff;
    *ret_ms = MAX_OF(((int64_t)timegm(&tm) - zone_s) * 1000 + ms, (int64_t)0);
    return tm.tm_mday == day; /* timegm normalizes February 30 into March */
}

static bool parse_age(int64_t count, const char *unit, int64_t *ret_ms)
{
    static const char units[] = "smhd";
    static const int64_t unit_ms[] = {1000, 60000, 3600000, 86400000};
    const char *at = strchr(units, unit[0]);
    int64_t now_ms = clock_wall_ms();

    if (at == NULL || unit[1] != '\0')
        return false;
    *ret_ms = count > now_ms / unit_ms[at - units] ? 0 : now_ms - count * unit_ms[at - units];
    return true;
}

static bool parse_goal(struct slice word, struct goal *ret)
{
    char text[48] = "", *end;
    bool shift;

    if (word.len >= sizeof(text) || word.len == 0 || memchr(word.data, 0, word.len) != NULL)
        return false;
    memcpy(text, word.data, word.len);
    *ret = (struct goal){TO_OFFSET, slice_ieq(word, "latest") ? INT64_MAX : 0};
    if (slice_ieq(word, "earliest") || slice_ieq(word, "latest"))
        return true;
    shift = text[0] == '+' || text[0] == '-';
    if (text[shift] < '0' || text[shift] > '9')
        return false;
    ret->value = strtoll(text, &end, 10);
    ret->kind = shift ? TO_SHIFT : *end == '\0' ? TO_OFFSET : TO_TIME;
    if (ret->kind != TO_TIME)
        return *end == '\0';
    return *end == '-' ? parse_timestamp(text, &ret->value) : parse_age(ret->value, end, &ret->value);
}

/* Clamps to the log's range, as Kafka's tool does. */
static int64_t offset_for(const struct goal *goal, const struct groups_partition *p)
{
    int64_t offset = goal->kind == TO_TIME ? p->at_time : goal->value;

    if (goal->kind == TO_SHIFT && __builtin_add_overflow(p->committed, goal->value, &offset))
        offset = INT64_MAX;
    return MAX_OF(p->start, MIN_OF(offset, p->end));
}

/* ---- selecting topic partitions ---- */

struct reset {
    struct server *server;
    struct slice id;
    json_t *group; /* borrowed; NULL: there is none yet */
    struct goal goal;
    bool dry;
    struct buf parts;  /* struct groups_partition */
    json_t *committed; /* by partition_key; null once selected */
    struct buf *why;
};

static bool is_share(const json_t *group)
{
    return slice_eq(api_slice(json_object_get(group, "type")), SLICE_LIT("share"));
}

enum { PARTITION_KEY_MAX = 300 };
static const char *partition_key(struct slice topic, json_int_t index, char key[PARTITION_KEY_MAX])
{
    snprintf(key, PARTITION_KEY_MAX, "%lld:%.*s", index, (int)topic.len, (const char *)topic.data);
    return key;
}

static void add_partition(struct reset *x, struct slice topic, uint64_t topic_id, uint32_t index)
{
    struct groups_partition p = {topic_id, topic, is_share(x->group) ? x->id : SLICE_NONE, index,
                                 .committed = -1};
    char key[PARTITION_KEY_MAX];
    const json_t *committed = json_object_get(x->committed, partition_key(topic, index, key));

    if (json_is_null(committed) || x->parts.len / sizeof(p) > RESET_PARTITIONS_MAX)
        return;
    if (committed != NULL)
        p.committed = json_integer_value(committed);
    json_object_set_new(x->committed, key, json_null());
    buf_put(&x->parts, &p, sizeof(p));
}

/* Returns the topic's partition count, or 0 if it does not exist. */
static uint32_t find_topic(struct server *s, struct slice name, uint64_t *ret_id)
{
    const struct topo_topic *t = topo_topic_find(topology_pin(s->topology), name);
    uint32_t partitions = t == NULL ? 0 : t->partitions;

    *ret_id = t == NULL ? 0 : t->id;
    topology_unpin(s->topology);
    return partitions;
}

/* TOPIC or TOPIC:0,2. */
static bool add_named(struct reset *x, struct slice word)
{
    const uint8_t *colon = word.len == 0 ? NULL : memchr(word.data, ':', word.len),
                  *end = word.data + word.len;
    struct slice topic = colon == NULL ? word : slice_of(word.data, (size_t)(colon - word.data));
    uint64_t id;
    uint32_t partitions = find_topic(x->server, topic, &id);

    if (partitions == 0)
        return refuse(x->why, "there is no topic", topic, "") != NULL;
    for (uint32_t i = 0; colon == NULL && i < partitions; i++)
        add_partition(x, topic, id, i);
    for (const uint8_t *at = colon; at != NULL && at < end;) {
        const uint8_t *first = ++at;
        uint64_t index = 0;

        while (at < end && *at >= '0' && *at <= '9' && index < partitions)
            index = index * 10 + (uint64_t)(*at++ - '0');
        if (at == first || index >= partitions || (at < end && *at != ',')) {
            (void)refuse(x->why, "the partitions in", word, "");
            buf_printf(x->why, " are not comma-separated numbers from 0 to %u", partitions - 1);
            return false;
        }
        add_partition(x, topic, id, (uint32_t)index);
    }
    return true;
}

/* Without names, selects every partition in which the group has an offset. */
static bool select_partitions(struct reset *x, unsigned count, const struct slice *names)
{
    json_t *part;
    size_t i;

    json_array_foreach (json_object_get(x->group, "partitions"), i, part) {
        struct slice topic = api_slice(json_object_get(part, "topic"));
        json_int_t index = json_integer_value(json_object_get(part, "partition"));
        json_t *committed = json_object_get(part, "committed");
        char key[PARTITION_KEY_MAX];
        uint64_t id;

        if (json_is_integer(committed))
            json_object_set(x->committed, partition_key(topic, index, key), committed);
        if (count == 0 && index < find_topic(x->server, topic, &id))
            add_partition(x, topic, id, (uint32_t)index);
    }
    for (i = 0; i < count; i++)
        if (!add_named(x, names[i]))
            return false;
    if (x->parts.len == 0)
        (void)refuse(x->why, "group", x->id, " has no offsets yet: name a topic");
    else if (x->parts.len / sizeof(struct groups_partition) > RESET_PARTITIONS_MAX)
        buf_printf(x->why, "these are more than %d topic partitions: name fewer", RESET_PARTITIONS_MAX);
    return x->why->len == 0;
}

/* ---- changes ---- */

static json_t *refuse_change(struct buf *why, struct slice id, int err)
{
    if (err == ERR_STANDBY)
        return refuse(why, "this cluster is a read-only standby; change group", id, " on the source");
    if (err == ERR_BUSY)
        return refuse(why, "group", id,
                      " is active: stop its consumers first (gomsgctl group members shows them)");
    if (err == ERR_NOT_FOUND)
        return refuse(why, "there is no group", id, "");
    return refuse(why, "a leader did not answer in time, and group", id,
                  " may or may not have changed; see gomsgctl why");
}

static bool has_members(const json_t *group)
{
    return json_array_size(json_object_get(group, "members")) != 0;
}

static json_t *reset_partitions(struct reset *x)
{
    struct groups_partition *parts = (void *)x->parts.data;
    size_t count = x->parts.len / sizeof(*parts);
    struct buf offsets = {0};
    json_t *rows;
    int err;

    if (!server_groups_offsets(x->server, parts, count, x->goal.kind == TO_TIME ? x->goal.value : -1))
        return refuse(x->why, "a topic partition has no leader that answers; group", x->id, " is unchanged");
    for (size_t i = 0; i < count; i++)
        if (x->goal.kind == TO_SHIFT && parts[i].committed < 0)
            return refuse(x->why, "the group has no offset to shift in a partition of", parts[i].topic, "");
    rows = json_array();
    for (const struct groups_partition *p = parts; p < parts + count; p++) {
        int64_t offset = offset_for(&x->goal, p);

        buf_put_uvarint(&offsets, p->topic_id);
        buf_put_lslice(&offsets, p->topic);
        buf_put_uvarint(&offsets, p->index);
        buf_put_uvarint(&offsets, (uint64_t)offset);
        json_array_append_new(
            rows, json_pack("{s:o, s:I, s:o, s:I, s:I, s:b}", "topic", admin_json_slice(p->topic),
                            "partition", (json_int_t)p->index, "before",
                            p->committed < 0 ? json_null() : json_integer(p->committed), "after",
                            (json_int_t)offset, "lag", (json_int_t)(p->end - offset), "applied", !x->dry));
    }
    err = x->dry ? 0 : kafka_group_reset(x->server->kafka, x->id, is_share(x->group), buf_slice(&offsets));
    buf_fini(&offsets);
    if (err == 0)
        return rows;
    json_decref(rows);
    return refuse_change(x->why, x->id, err);
}

/* groups reset GROUP TO [TOPIC[:PARTITIONS] ...] [--dry-run] */
json_t *admin_groups_reset(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct reset x = {.server = s, .id = argv[0], .why = why};
    json_t *report, *rows = NULL;

    x.dry = argc > 2 && slice_eq(argv[argc - 1], SLICE_LIT("--dry-run"));
    argc -= x.dry;
    if (x.id.len == 0 || x.id.len > GROUP_ID_MAX || memchr(x.id.data, 0, x.id.len) != NULL)
        return refuse(why, "no group can be reset under the name", x.id, "");
    if (!parse_goal(argv[1], &x.goal))
        return refuse(why, "cannot reset to", argv[1],
                      ": specify earliest, latest, an offset, +N, -N, an age such as 90m, or a time such as "
                      "2030-01-31T12:00:00Z");
    if (!x.dry && partitions_are_standby(s->partitions))
        return refuse_change(why, x.id, ERR_STANDBY);
    report = query_groups(s, x.id, argc == 2, why);
    if (report == NULL)
        return NULL;
    x.group = json_array_get(json_object_get(report, "groups"), 0);
    x.committed = json_object();
    if (x.dry && has_members(x.group)) /* the coordinator would reject a real reset */
        (void)refuse_change(why, x.id, ERR_BUSY);
    else if (select_partitions(&x, argc - 2, argv + 2))
        rows = reset_partitions(&x);
    buf_fini(&x.parts);
    json_decref(x.committed);
    json_decref(report);
    return rows;
}

json_t *admin_groups_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *report;
    int err;

    (void)argc;
    if (partitions_are_standby(s->partitions))
        return refuse_change(why, argv[0], ERR_STANDBY);
    report = query_groups(s, argv[0], true, why);
    if (report == NULL)
        return NULL;
    err =
        kafka_group_delete(s->kafka, argv[0], is_share(json_array_get(json_object_get(report, "groups"), 0)));
    json_decref(report);
    return err == 0 ? json_object() : refuse_change(why, argv[0], err);
}
