/* GOMSG groups: lists Kafka groups with their members and lag, resets their offsets and deletes them. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "partition/standby.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "server/admin/admin.h"
#include "server/common/time_argument.h"
#include "server/status/status.h"
#include "server/status/kafka_groups.h"

enum { RESET_PARTITIONS_MAX = 20000, GROUP_ID_MAX = 1024 };

static json_t *refuse(struct buf *why, const char *before, struct slice name, const char *after)
{
    buf_printf(why, "%s \"%.*s\"%s", before, (int)MIN_OF(name.len, (size_t)200), (const char *)name.data,
               after);
    return NULL;
}

static void refuse_missing(struct buf *why, struct slice name, bool silent)
{
    (void)(silent ? refuse(why, "no coordinator answers for group", name, "; see gomsgctl why")
                  : refuse(why, "there is no group", name, ""));
}

struct found_group {
    json_t *summary;    /* owned; NULL: there is none */
    struct buf offsets; /* for each partition: lslice topic, uvarint index, varint committed offset */
};

static void keep_group(const struct group_status *g, void *arg)
{
    struct found_group *found = arg;

    found->summary = json_incref(g->summary);
    for (size_t i = 0; i < g->count; i++) {
        buf_put_lslice(&found->offsets, g->parts[i].topic);
        buf_put_uvarint(&found->offsets, g->parts[i].index);
        buf_put_varint(&found->offsets, g->parts[i].committed);
    }
}

/* On false, the reason is in `why`. */
static bool find_group(struct server *s, struct slice name, bool must_exist, struct found_group *found,
                       struct buf *why)
{
    bool silent = server_groups_each(s, name, keep_group, found).missing != 0;

    if (found->summary != NULL || (!silent && !must_exist))
        return true;
    refuse_missing(why, name, silent);
    return false;
}

static void found_group_fini(struct found_group *found)
{
    json_decref(found->summary);
    buf_fini(&found->offsets);
}

/* ---- tables ----
 *
 * Groups arrive unsorted. Their rows go to a spool, and are copied from there in the order of the names. */

typedef void rows_fn(const struct group_status *group, struct row_stream *rows);

struct section {
    json_t *name; /* counted */
    uint64_t pos, len;
};

struct group_table {
    rows_fn *add;
    struct spool unsorted;
    struct buf sections; /* struct section */
};

static void add_section(const struct group_status *g, void *arg)
{
    struct group_table *t = arg;
    struct section section = {json_incref(json_object_get(g->summary, "name")), spool_size(&t->unsorted), 0};

    t->add(g, &(struct row_stream){.out = &t->unsorted});
    section.len = spool_size(&t->unsorted) - section.pos;
    buf_put(&t->sections, &section, sizeof(section));
}

static int by_name(const void *a, const void *b)
{
    const struct section *x = a, *y = b;

    return slice_cmp(api_slice(x->name), api_slice(y->name));
}

static bool table(struct server *s, struct slice name, rows_fn *add, struct row_stream *rows, struct buf *why)
{
    struct group_table t = {.add = add, .unsorted.server = s};
    unsigned missing = server_groups_each(s, name, add_section, &t).missing;
    struct section *sections = (void *)t.sections.data;
    size_t count = t.sections.len / sizeof(*sections);

    if (count == 0 && name.data != NULL) {
        refuse_missing(why, name, missing != 0);
        return false;
    }
    if (count != 0)
        qsort(sections, count, sizeof(*sections), by_name);
    for (size_t i = 0; i < count; i++) {
        row_stream_copy(rows, &t.unsorted, sections[i].pos, sections[i].len);
        json_decref(sections[i].name);
    }
    if (missing != 0)
        row_stream_add(
            rows,
            json_pack("{s:o}", "error",
                      json_sprintf("the groups of %u partitions are missing: no leader answers", missing)));
    spool_fini(&t.unsorted);
    buf_fini(&t.sections);
    return true;
}

static void add_summary(const struct group_status *g, struct row_stream *rows)
{
    json_t *topics = json_array();

    for (size_t i = 0; i < g->count; i++) {
        if (i == 0 || !slice_eq(g->parts[i].topic, g->parts[i - 1].topic))
            json_array_append_new(topics, admin_json_slice(g->parts[i].topic));
        if (g->parts[i].end < 0)
            json_object_set_new(g->summary, "error", json_string("some lag is not known: no leader answers"));
    }
    if (node_stats_number(g->summary, "uncommitted") != 0)
        json_object_set_new(g->summary, "error",
                            json_sprintf("the lag is %lld, and up to %lld more where nothing is committed",
                                         node_stats_number(g->summary, "known_lag"),
                                         node_stats_number(g->summary, "uncommitted")));
    json_object_set_new(g->summary, "topics", topics);
    row_stream_add(rows, json_incref(g->summary));
}

static void add_members(const struct group_status *g, struct row_stream *rows)
{
    json_t *member;
    size_t i;

    json_array_foreach (g->members, i, member) {
        json_t *row = json_pack("{s:O}", "group", json_object_get(g->summary, "name"));

        json_object_update(row, member);
        row_stream_add(rows, row);
    }
}

static json_t *offset_json(int64_t offset)
{
    return offset < 0 ? json_null() : json_integer(offset);
}

static void add_lags(const struct group_status *g, struct row_stream *rows)
{
    for (size_t i = 0; i < g->count; i++) {
        const struct groups_partition *p = &g->parts[i];
        const json_t *member = json_array_get(g->members, (size_t)p->member - 1);

        row_stream_add(rows,
                       json_pack("{s:O, s:o, s:I, s:o, s:o, s:o, s:o, s:O?}", "group",
                                 json_object_get(g->summary, "name"), "topic", admin_json_slice(p->topic),
                                 "partition", (json_int_t)p->index, "committed", offset_json(p->committed),
                                 "start", offset_json(p->start), "end", offset_json(p->end), "lag",
                                 offset_json(p->lag), "member", json_object_get(member, "id")));
    }
}

bool admin_groups(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    return table(s, only, add_summary, rows, why);
}

bool admin_groups_members(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    return table(s, only, add_members, rows, why);
}

bool admin_groups_lag(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    return table(s, only, add_lags, rows, why);
}

/* ---- reset targets ---- */

struct goal {
    enum { TO_OFFSET, TO_SHIFT, TO_TIME } kind;
    int64_t value; /* an offset, a distance or milliseconds since 1970 */
};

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
    return time_argument_parse(word, &ret->value);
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
    struct found_group group;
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
    struct groups_partition p = {topic_id, topic, is_share(x->group.summary) ? x->id : SLICE_NONE, index,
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
    for (struct reader r = reader_of(buf_slice(&x->group.offsets)); reader_left(&r) != 0;) {
        struct slice topic = reader_lslice(&r);
        json_int_t index = (json_int_t)reader_uvarint(&r), committed = reader_varint(&r);
        char key[PARTITION_KEY_MAX];
        uint64_t id;

        if (committed >= 0)
            json_object_set_new(x->committed, partition_key(topic, index, key), json_integer(committed));
        if (count == 0 && index < find_topic(x->server, topic, &id))
            add_partition(x, topic, id, (uint32_t)index);
    }
    for (unsigned i = 0; i < count; i++)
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
    return node_stats_number(group, "members") != 0;
}

static json_t *reset_partitions(struct reset *x)
{
    struct groups_partition *parts = (void *)x->parts.data;
    size_t count = x->parts.len / sizeof(*parts);
    bool share = is_share(x->group.summary);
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
    err = x->dry ? 0 : kafka_group_reset(x->server->kafka, x->id, share, buf_slice(&offsets));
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
    json_t *rows = NULL;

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
    if (!find_group(s, x.id, argc == 2, &x.group, why))
        return NULL;
    x.committed = json_object();
    if (x.dry && has_members(x.group.summary)) /* the coordinator would reject a real reset */
        (void)refuse_change(why, x.id, ERR_BUSY);
    else if (select_partitions(&x, argc - 2, argv + 2))
        rows = reset_partitions(&x);
    buf_fini(&x.parts);
    json_decref(x.committed);
    found_group_fini(&x.group);
    return rows;
}

json_t *admin_groups_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct found_group group = {0};
    int err;

    (void)argc;
    if (partitions_are_standby(s->partitions))
        return refuse_change(why, argv[0], ERR_STANDBY);
    if (!find_group(s, argv[0], true, &group, why))
        return NULL;
    err = kafka_group_delete(s->kafka, argv[0], is_share(group.summary));
    found_group_fini(&group);
    return err == 0 ? json_object() : refuse_change(why, argv[0], err);
}
