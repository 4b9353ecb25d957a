/* Selects the topics to copy and creates their partitions and configs at the target. An existing topic is
 * changed only once it is known to hold no foreign records. */
#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { RESOURCE_TOPIC = 2, SOURCE_TOPIC = 1, SOURCE_DEFAULT = 5, SETTINGS_MAX = 256 };
enum { OPERATION_SET, OPERATION_DELETE };

static const struct link_api describe = LINK_API(DESCRIBE_CONFIGS, describe_configs, 2, "Results", NULL);
static const struct link_api alter =
    LINK_API(INCREMENTAL_ALTER_CONFIGS, incremental_alter_configs, 0, "Responses", NULL);
static const struct link_api grow = LINK_API(CREATE_PARTITIONS, create_partitions, 1, "Results", NULL);

/* These determine which records are kept, so they are copied even when they are broker defaults. */
static const char *const vital[] = {"cleanup.policy",    "retention.ms",        "retention.bytes",
                                    "max.message.bytes", "delete.retention.ms", "min.compaction.lag.ms"};
/* These are specific to the source's brokers and are not copied. */
static const char *const local[] = {"min.insync.replicas", "leader.replication.throttled.replicas",
                                    "follower.replication.throttled.replicas"};
/* During the copy, the target must accept the records' original timestamps. */
static const struct link_setting lenient[] = {{"message.timestamp.type", "CreateTime"},
                                              {"message.timestamp.before.max.ms", "9223372036854775807"},
                                              {"message.timestamp.after.max.ms", "9223372036854775807"},
                                              {"message.timestamp.difference.max.ms", "9223372036854775807"}};

/* ---- looking up ---- */

/* Matches `name` against the first of the `patterns`. */
static bool first_matches(const char *patterns, struct slice name)
{
    bool hidden = name.len >= 2 && memcmp(name.data, "__", 2) == 0 && strncmp(patterns, "__", 2) != 0;

    return !hidden && slice_glob(slice_of(patterns, strcspn(patterns, ",")), name, false);
}

static const char *rest_of(const char *patterns)
{
    const char *comma = strchr(patterns, ',');

    return comma == NULL ? NULL : comma + 1;
}

bool move_matches(const char *patterns, struct slice name)
{
    for (const char *p = patterns; p != NULL; p = rest_of(p))
        if (first_matches(p, name))
            return true;
    return false;
}

void move_warn_unmatched(const struct move *m)
{
    for (const char *p = m->topic_patterns; p != NULL; p = rest_of(p)) {
        bool used = false;

        for (size_t i = 0; !used && i < m->topic_count; i++)
            used = m->topics[i] != NULL && first_matches(p, slice_str(m->topics[i]->from->name));
        if (!used)
            side_warn(&m->source, "no topic matches '%.*s'", (int)strcspn(p, ","), p);
    }
}

struct move_topic *move_topic_named(const struct move *m, struct slice name)
{
    const struct side_topic *t = side_topic(&m->source, name);

    return t != NULL && t->index < m->topic_count ? m->topics[t->index] : NULL;
}

struct lane *move_lane(const struct move_topic *t, int64_t index)
{
    return t != NULL && index >= 0 && index < t->count ? t->lanes[index] : NULL;
}

int64_t move_setting(const struct move_topic *t, const char *name, int64_t otherwise)
{
    const char *text = json_string_value(json_object_get(t->settings, name));
    int64_t n;

    return text != NULL && slice_to_i64(slice_str(text), &n) ? n : otherwise;
}

/* ---- settings ---- */

static bool is_among(struct slice name, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (slice_eq(name, slice_str(names[i])))
            return true;
    return false;
}

static const char *lenient_value(struct slice name)
{
    for (size_t i = 0; i < ARRAY_LEN(lenient); i++)
        if (slice_eq(name, slice_str(lenient[i].name)))
            return lenient[i].value;
    return NULL;
}

void move_describe_configs(struct side *s, struct link_request *r, int8_t type, const char *name)
{
    struct kout *o = side_begin(s, r, &describe);

    kout_array(o, "Resources");
    kout_item(o);
    kout_i8(o, "ResourceType", type);
    kout_str(o, "ResourceName", name);
    kout_array_null(o, "ConfigurationKeys");
    kout_array_end(o);
    kout_bool(o, "IncludeSynonyms", false);
    kout_bool(o, "IncludeDocumentation", false);
}

/* Returns the selected configs of the topic (owned), or NULL after a fatal error. */
static json_t *settings_of(struct side *s, const char *topic, enum move_selection which,
                           bool *ret_default_retention)
{
    struct link_request r;
    json_t *settings;
    struct kin in;

    move_describe_configs(s, &r, RESOURCE_TOPIC, topic);
    if (!side_check(s, side_call(s, SIDE_CONTROLLER, &r, &in), "cannot read the settings of topic ", topic))
        return NULL;
    settings = json_object();
    (void)kin_array(&in, "Results");
    (void)kin_item(&in);
    (void)kin_array(&in, "Configs");
    while (kin_item(&in) && json_object_size(settings) < SETTINGS_MAX) {
        struct slice name = kin_string(&in, "Name"), value = kin_string(&in, "Value");
        int8_t source = kin_i8(&in, "ConfigSource", 0);
        const bool selected[] = {[MOVE_ALL] = true,
                                 [MOVE_OWN] = source == SOURCE_TOPIC,
                                 [MOVE_EXPLICIT] = source != SOURCE_DEFAULT,
                                 [MOVE_COPIED] =
                                     (source == SOURCE_TOPIC && !is_among(name, local, ARRAY_LEN(local))) ||
                                     is_among(name, vital, ARRAY_LEN(vital)) || lenient_value(name) != NULL};

        if (slice_eq(name, SLICE_LIT("retention.ms")))
            *ret_default_retention = source == SOURCE_DEFAULT && slice_eq(value, SLICE_LIT("604800000"));
        if (value.data != NULL && selected[which])
            json_object_setn_new(settings, (const char *)name.data, name.len,
                                 json_stringn((const char *)value.data, value.len));
    }
    return settings;
}

/* Like side_check, but prints the broker's error message, which names what it rejected. */
static bool check_result(struct side *s, int16_t code, const struct link_api *api, struct kin *in,
                         const char *what, const char *topic)
{
    struct slice why;

    if (code == 0 || code == SIDE_FAILED)
        return code == 0;
    (void)kin_array(in, api->path[0]);
    why = kin_item(in) ? kin_string(in, "ErrorMessage") : (struct slice){0};
    if (why.len == 0)
        why = slice_str(kafka_error_text(code));
    return side_fail(s, "topic %s: %s (%s): %.*s", topic, what, kafka_error_name(code), (int)why.len,
                     (const char *)why.data);
}

json_t *move_settings(struct side *s, const char *topic, enum move_selection which)
{
    return settings_of(s, topic, which, &(bool){false});
}

static int16_t alter_settings(struct side *s, const char *topic, const struct link_setting *settings,
                              size_t count, struct kin *ret)
{
    struct link_request r;
    struct kout *o = side_begin(s, &r, &alter);

    kout_array(o, "Resources");
    kout_item(o);
    kout_i8(o, "ResourceType", RESOURCE_TOPIC);
    kout_str(o, "ResourceName", topic);
    kout_array(o, "Configs");
    for (size_t i = 0; i < count; i++) {
        kout_item(o);
        kout_str(o, "Name", settings[i].name);
        kout_i8(o, "ConfigOperation", settings[i].value != NULL ? OPERATION_SET : OPERATION_DELETE);
        kout_str(o, "Value", settings[i].value != NULL ? settings[i].value : "");
    }
    kout_array_end(o);
    kout_array_end(o);
    kout_bool(o, "ValidateOnly", false);
    return side_call(s, SIDE_CONTROLLER, &r, ret);
}

bool move_change_settings(struct side *s, const char *topic, const struct link_setting *settings,
                          size_t count)
{
    struct kin in;

    return check_result(s, alter_settings(s, topic, settings, count, &in), &alter, &in,
                        "cannot change its settings", topic);
}

static bool set(struct side *s, const char *topic, const char *name, const char *value, bool quiet)
{
    struct kin in;
    int16_t code = alter_settings(s, topic, &(struct link_setting){name, value}, 1, &in);

    if ((code != KAFKA_ERR_INVALID_CONFIG && code != KAFKA_ERR_POLICY_VIOLATION) ||
        is_among(slice_str(name), vital, ARRAY_LEN(vital))) {
        char what[200];

        snprintf(what, sizeof(what), "the setting %s=%s was rejected", name, value);
        return check_result(s, code, &alter, &in, what, topic);
    }
    if (!quiet)
        side_warn(s, "topic %s: the setting %s=%s was rejected and is skipped", topic, name, value);
    return true;
}

/* Kafka releases differ in which timestamp configs they have. GoMsg lists the oldest one only where it is
 * set, so a limit in it is always tried. */
static bool may_accept(const json_t *listed, const char *name, const char *value)
{
    return json_object_get(listed, name) != NULL ||
           (strcmp(name, "message.timestamp.difference.max.ms") == 0 &&
            strcmp(value, "9223372036854775807") != 0);
}

static bool apply_settings(struct move *m, const struct move_topic *t, bool copying)
{
    json_t *has = move_settings(&m->target, t->from->name, MOVE_ALL), *value;
    const char *name;
    bool ok = has != NULL;

    json_object_foreach (has, name, value) {
        const char *wanted = lenient_value(slice_str(name));

        if (ok && copying && wanted != NULL && strcmp(wanted, json_string_value(value)) != 0)
            ok = set(&m->target, t->from->name, name, wanted, false);
    }
    json_object_foreach (t->settings, name, value) {
        bool is_timestamp = lenient_value(slice_str(name)) != NULL;

        if (ok && !json_equal(value, json_object_get(has, name)) &&
            !(is_timestamp && (copying || !may_accept(has, name, json_string_value(value)))))
            ok = set(&m->target, t->from->name, name, json_string_value(value), copying);
    }
    json_decref(has);
    return ok;
}

static bool read_settings(struct move *m, struct move_topic *t)
{
    const char *policy;

    json_decref(t->settings);
    t->settings = settings_of(&m->source, t->from->name, MOVE_COPIED, &t->default_retention);
    policy = json_string_value(json_object_get(t->settings, "cleanup.policy"));
    t->compacted = policy != NULL && strstr(policy, "compact") != NULL;
    return t->settings != NULL;
}

bool move_finish_topics(struct move *m)
{
    for (size_t i = 0; i < m->topic_count; i++)
        if (m->topics[i] != NULL &&
            !(read_settings(m, m->topics[i]) && apply_settings(m, m->topics[i], false)))
            return false;
    return true;
}

/* ---- topics at the target ---- */

static int32_t partitions_at(const struct side *s, const char *topic)
{
    const struct side_topic *t = side_topic(s, slice_str(topic));

    return t != NULL && t->listed ? t->count : 0;
}

static bool await_partitions(struct side *s, const char *topic, int32_t count)
{
    if (partitions_at(s, topic) < count)
        (void)side_refresh(s);
    while (partitions_at(s, topic) < count) {
        (void)side_transient(s, "topic %s still does not have %d partitions", topic, count);
        if (!side_retry(s))
            return false;
    }
    side_recovered(s);
    side_topic(s, slice_str(topic))->used = true;
    return s->code == EXIT_DONE;
}

static bool create(struct side *s, const char *topic, int32_t partitions, int16_t replicas,
                   const struct link_setting *settings, size_t count)
{
    struct link_request r;
    struct kin in;
    int16_t code;

    if (partitions_at(s, topic) != 0)
        return true;
    link_put_create(side_begin(s, &r, &link_create_topics), topic, partitions, replicas, settings, count,
                    s->options.timeout_ms / 2);
    code = side_call(s, SIDE_CONTROLLER, &r, &in);
    return code == KAFKA_ERR_TOPIC_ALREADY_EXISTS ||
           check_result(s, code, &link_create_topics, &in, "cannot create it", topic);
}

bool move_create_topic(struct side *s, const char *topic, int32_t partitions, int16_t replicas,
                       const struct link_setting *settings, size_t count)
{
    return create(s, topic, partitions, replicas, settings, count) && await_partitions(s, topic, 1);
}

/* Creates the topic with the configs that must apply before the first record. */
static bool create_topic(struct move *m, const struct move_topic *t)
{
    struct link_setting settings[ARRAY_LEN(vital) + 1] = {lenient[0]};
    size_t n = 1;

    for (size_t i = 0; i < ARRAY_LEN(vital); i++) {
        settings[n] =
            (struct link_setting){vital[i], json_string_value(json_object_get(t->settings, vital[i]))};
        /* apply_settings sets a default retention only if the target has a different one. */
        n += settings[n].value != NULL && !(t->default_retention && strcmp(vital[i], "retention.ms") == 0);
    }
    return create(&m->target, t->from->name, t->from->count, -1, settings, n);
}

static bool create_journal(struct side *s)
{
    static const struct link_setting settings[] = {{"cleanup.policy", "delete"},
                                                   {"retention.ms", "-1"},
                                                   {"retention.bytes", "-1"},
                                                   {"max.message.bytes", "1048588"}};

    return move_create_topic(s, MOVE_JOURNAL, 1, -1, settings, ARRAY_LEN(settings));
}

static bool add_partitions(struct side *s, const char *topic, int32_t count)
{
    struct link_request r;
    struct kout *o = side_begin(s, &r, &grow);
    struct kin in;
    int16_t code;

    kout_array(o, "Topics");
    kout_item(o);
    kout_str(o, "Name", topic);
    kout_i32(o, "Count", count);
    kout_array_null(o, "Assignments");
    kout_array_end(o);
    kout_i32(o, "TimeoutMs", s->options.timeout_ms / 2);
    kout_bool(o, "ValidateOnly", false);
    code = side_call(s, SIDE_CONTROLLER, &r, &in);
    /* The partitions already exist if the request was sent twice. */
    return (code == KAFKA_ERR_INVALID_PARTITIONS ||
            check_result(s, code, &grow, &in, "cannot add partitions", topic)) &&
           await_partitions(s, topic, count);
}

/* ---- lanes ---- */

static void add_lanes(struct move *m, struct move_topic *t)
{
    int32_t count = MIN_OF(t->from->count, t->to->count);

    t->lanes = mem_realloc(t->lanes, (size_t)count * sizeof(struct lane *));
    for (; t->count < count; t->count++, m->count++) {
        struct lane *lane = t->lanes[t->count] = mem_alloc(sizeof(*lane));

        *lane = (struct lane){.topic = t,
                              .from = {.part = t->from->parts[t->count], .end = SIDE_OFFSET_MAX},
                              .to = t->to->parts[t->count],
                              .fresh = true,
                              .unsure = true};
    }
}

static void list_lanes(struct move *m)
{
    size_t n = 0, bytes = (m->count + 1) * sizeof(void *);

    m->lanes = mem_realloc(m->lanes, bytes);
    m->cursors = mem_realloc(m->cursors, bytes);
    m->source_parts = mem_realloc(m->source_parts, bytes);
    m->target_parts = mem_realloc(m->target_parts, bytes);
    for (size_t i = 0; i < m->topic_count; i++) {
        for (int32_t k = 0; m->topics[i] != NULL && k < m->topics[i]->count; k++, n++) {
            struct lane *lane = m->lanes[n] = m->topics[i]->lanes[k];

            m->cursors[n] = &lane->from;
            m->source_parts[n] = lane->from.part;
            m->target_parts[n] = lane->to;
        }
    }
}

/* Finds the starting positions of the fresh lanes. */
static bool start_lanes(struct move *m)
{
    list_lanes(m);
    if (!move_read_journals(m) || !move_reconcile(m) ||
        !(m->from_backup || side_offsets(&m->source, m->source_parts, m->count, SIDE_START)))
        return false;
    for (size_t i = 0; i < m->count; i++)
        if (m->lanes[i]->fresh && !m->lanes[i]->offset_map.begun)
            cursor_seek(m->cursors[i], m->source_parts[i]->offset);
    for (size_t i = 0; i < m->count; i++)
        if (m->lanes[i]->fresh && !move_check_offset_mode(m, m->lanes[i]))
            return false;
    if (!create_journal(&m->target) || !move_write_positions(m, true))
        return false;
    for (size_t i = 0; i < m->count; i++)
        m->lanes[i]->fresh = false;
    return true;
}

/* ---- adding topics ---- */

static bool choose_topics(struct move *m)
{
    size_t count = m->source.topic_count;

    m->topics = mem_realloc(m->topics, (count + 1) * sizeof(struct move_topic *));
    for (; m->topic_count < count; m->topic_count++)
        m->topics[m->topic_count] = NULL;
    for (size_t i = 0; i < count; i++) {
        struct side_topic *from = m->source.topics[i];

        if (m->topics[i] != NULL || !from->listed || from->internal ||
            strcmp(from->name, MOVE_JOURNAL) == 0 || !move_matches(m->topic_patterns, slice_str(from->name)))
            continue;
        m->topics[i] = mem_zalloc(sizeof(struct move_topic));
        m->topics[i]->from = from;
        from->used = true;
        if (!read_settings(m, m->topics[i]))
            return false;
    }
    return true;
}

static bool lacks_lanes(const struct move_topic *t)
{
    return t != NULL && t->count < t->from->count;
}

/* Creates lanes for the partitions that exist on both sides. */
static bool join_topics(struct move *m)
{
    size_t before = m->count;

    for (size_t i = 0; i < m->topic_count; i++) {
        struct move_topic *t = m->topics[i];
        int32_t there = lacks_lanes(t) ? partitions_at(&m->target, t->from->name) : 0;

        if (there == 0)
            continue;
        if (there > t->from->count)
            return side_fail(
                &m->target, "topic %s has %d partitions, not %d as in %s; delete the target topic, or %s",
                t->from->name, there, t->from->count, m->source.options.server, move_alternative(m));
        t->to = side_topic(&m->target, slice_str(t->from->name));
        t->to->used = true;
        add_lanes(m, t);
    }
    return m->count == before || start_lanes(m);
}

/* Creates the topics and partitions that the target lacks. */
static bool create_missing(struct move *m)
{
    bool ok = true;

    for (size_t i = 0; ok && i < m->topic_count; i++) {
        const struct move_topic *t = m->topics[i];

        if (lacks_lanes(t))
            ok = t->to == NULL ? create_topic(m, t)
                               : add_partitions(&m->target, t->from->name, t->from->count);
    }
    for (size_t i = 0; ok && i < m->topic_count; i++)
        ok = !lacks_lanes(m->topics[i]) || await_partitions(&m->target, m->topics[i]->from->name, 1);
    return ok;
}

static bool any_lacks_lanes(const struct move *m)
{
    for (size_t i = 0; i < m->topic_count; i++)
        if (lacks_lanes(m->topics[i]))
            return true;
    return false;
}

bool move_add_lanes(struct move *m)
{
    if (!join_topics(m))
        return false;
    while (any_lacks_lanes(m))
        if (!create_missing(m) || !join_topics(m))
            return false;
    return true;
}

bool move_add_topics(struct move *m)
{
    if (!choose_topics(m) || !move_add_lanes(m))
        return false;
    for (size_t i = 0; i < m->topic_count; i++) {
        struct move_topic *t = m->topics[i];

        if (t != NULL && !t->lenient && !(t->lenient = apply_settings(m, t, true)))
            return false;
    }
    return true;
}

void move_free_topics(struct move *m)
{
    for (size_t i = 0; i < m->topic_count; i++) {
        struct move_topic *t = m->topics[i];

        if (t == NULL)
            continue;
        for (int32_t k = 0; k < t->count; k++) {
            cursor_seek(&t->lanes[k]->from, 0);
            offset_map_fini(&t->lanes[k]->offset_map);
            offset_map_fini(&t->lanes[k]->reverse);
            buf_fini(&t->lanes[k]->batch);
            mem_free(t->lanes[k]);
        }
        json_decref(t->settings);
        mem_free(t->lanes);
        mem_free(t);
    }
    mem_free(m->topics);
    mem_free(m->lanes);
    mem_free(m->cursors);
    mem_free(m->source_parts);
    mem_free(m->target_parts);
}
