/* `gomsgctl topic restore`: a Kafka import with preserved offsets, whose source is a backup.
 *
 * The import's journal identifies the source by the backup's cluster id and time. A rerun with the same backup
 * therefore continues, and any other record at the target stops the restore. */
#include "ctl/selective_restore/topic_restore.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/tiered_topics.h"
#include "ctl/client/admin_client.h"
#include "ctl/migrate/kafka/kafka_migrate.h"
#include "ctl/progress.h"
#include "ctl/selective_restore/selective_restore.h"

#define NO_LIMIT "9223372036854775807"

/* The topic has these configs until its last record is written. They let it accept and keep every record, also
 * one from before its own configs changed. */
static const struct link_setting copy_settings[] = {
    {"cleanup.policy", "delete"},
    {"retention.ms", "-1"},
    {"retention.bytes", "-1"},
    {"max.message.bytes", "2147483647"},
    {"message.timestamp.type", "CreateTime"},
    {"message.timestamp.before.max.ms", NO_LIMIT},
    {"message.timestamp.after.max.ms", NO_LIMIT},
};

static const struct link_setting no_retention[] = {{"retention.ms", "-1"}, {"retention.bytes", "-1"}};

struct topic_restore {
    struct topic_source *source;       /* borrowed */
    const struct topic_target *target; /* borrowed */
    struct move move;
    struct move_topic *topic; /* borrowed from `move` */
    struct progress progress;
};

/* ---- the source of the import ---- */

static json_t *configs_of(const struct topo_topic *t)
{
    json_t *configs = json_object();

    for (struct reader r = reader_of(t->configs); reader_left(&r) != 0 && !r.bad;) {
        struct slice name = reader_lslice(&r), value = reader_lslice(&r);

        json_object_setn_new_nocheck(configs, (const char *)name.data, name.len,
                                     json_stringn_nocheck((const char *)value.data, value.len));
    }
    return configs;
}

/* The source lists one topic, which already has the name of the target. */
static void describe_source(struct topic_restore *r)
{
    const struct topo_topic *t = r->source->topic;
    const struct manifest *manifest = &r->source->backup->manifest;
    struct side *s = &r->move.source;
    struct side_topic *from = mem_zalloc(sizeof(*from));
    char cluster[33];

    from->name = mem_strdup(r->target->name);
    memcpy(from->id, t->uuid, sizeof(from->id));
    from->count = (int32_t)t->partitions;
    from->parts = mem_calloc(t->partitions, sizeof(struct side_part *));
    for (int32_t i = 0; i < from->count; i++) {
        from->parts[i] = mem_alloc(sizeof(struct side_part));
        *from->parts[i] =
            (struct side_part){.topic = from, .index = i, .offset = r->source->partitions[i].start};
    }
    identity_hex(manifest->cluster_id, cluster);
    s->options.server = "this backup";
    s->cluster_id = mem_printf("backup %s %lld", cluster, (long long)manifest->time_ms);
    s->topic_index = json_object();
    json_object_set_new_nocheck(s->topic_index, from->name, json_integer(0));
    s->topics = mem_alloc(sizeof(struct side_topic *));
    s->topics[s->topic_count++] = from;

    r->topic = mem_zalloc(sizeof(*r->topic));
    r->topic->from = from;
    r->topic->settings = configs_of(t);
    if (r->target->no_redis_stream)
        json_object_del(r->topic->settings, TOPO_REDIS_STREAM);
    /* Without uploads, the local retention must equal the total, which the restore changes. The default does. */
    if (topo_topic_is_tiered(t) && !topo_topic_uploads(t)) {
        json_object_del(r->topic->settings, "local.retention.ms");
        json_object_del(r->topic->settings, "local.retention.bytes");
    }
    for (size_t i = 0; r->target->no_retention && i < ARRAY_LEN(no_retention); i++)
        json_object_set_new(r->topic->settings, no_retention[i].name, json_string(no_retention[i].value));
    r->move.topics = mem_alloc(sizeof(struct move_topic *));
    r->move.topics[r->move.topic_count++] = r->topic;
}

/* ---- configs ---- */

static bool is_copy_setting(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(copy_settings); i++)
        if (strcmp(name, copy_settings[i].name) == 0)
            return true;
    return false;
}

/* Returns the configs (owned) during or after the copy. Their strings are borrowed. */
static struct link_setting *list_settings(const struct topic_restore *r, bool copying, size_t *ret_count)
{
    json_t *configs = r->topic->settings, *value;
    struct link_setting *all = mem_calloc(json_object_size(configs) + ARRAY_LEN(copy_settings), sizeof(*all));
    const char *name;
    size_t n = 0;

    for (; n < ARRAY_LEN(copy_settings); n++) {
        all[n] = copy_settings[n];
        if (!copying)
            all[n].value = json_string_value(json_object_get(configs, all[n].name));
    }
    json_object_foreach (configs, name, value) {
        if (!is_copy_setting(name))
            all[n++] = (struct link_setting){name, json_string_value(value)};
    }
    *ret_count = n;
    return all;
}

static bool create_topic(struct topic_restore *r)
{
    struct side *s = &r->move.target;
    const struct side_topic *existing = side_topic(s, slice_str(r->target->name));
    int16_t replicas = r->source->topic->replication_factor;
    struct link_setting *settings;
    size_t count;
    bool ok;

    if ((existing != NULL && existing->internal) || strcmp(r->target->name, MOVE_JOURNAL) == 0)
        return side_fail(s, "topic %s is internal; %s", r->target->name, move_alternative(&r->move));
    if (replicas < 1 || (size_t)replicas > s->broker_count)
        replicas = -1;
    settings = list_settings(r, true, &count);
    ok = move_create_topic(s, r->target->name, r->topic->from->count, replicas, settings, count);
    mem_free(settings);
    return ok;
}

static bool change_settings(struct topic_restore *r, bool copying)
{
    size_t count;
    struct link_setting *settings = list_settings(r, copying, &count);
    bool ok = move_change_settings(&r->move.target, r->target->name, settings, count);

    mem_free(settings);
    return ok;
}

static bool read_copy_settings(struct topic_restore *r, bool *ret_has_all)
{
    json_t *has = move_settings(&r->move.target, r->target->name, MOVE_ALL);

    *ret_has_all = true;
    for (size_t i = 0; i < ARRAY_LEN(copy_settings); i++) {
        const char *value = json_string_value(json_object_get(has, copy_settings[i].name));

        *ret_has_all &= value != NULL && strcmp(value, copy_settings[i].value) == 0;
    }
    json_decref(has);
    return r->move.target.code == EXIT_DONE;
}

/* An empty topic that already existed must not lose a config that was set on it. */
static bool check_own_settings(struct topic_restore *r)
{
    json_t *own = move_settings(&r->move.target, r->target->name, MOVE_OWN), *value;
    const char *name;
    bool ok = own != NULL;

    json_object_foreach (own, name, value) {
        const json_t *restored = json_object_get(r->topic->settings, name);

        if (ok && (restored != NULL || is_copy_setting(name)) && !json_equal(value, restored))
            ok = side_fail(&r->move.target,
                           "topic %s has %s=%s, which the restore would replace; delete the topic, or use "
                           "--as. To keep records of any age, add --no-retention",
                           r->target->name, name, json_string_value(value));
    }
    json_decref(own);
    return ok;
}

static bool exceeds_limit(const json_t *settings, const char *name, int64_t amount)
{
    const char *text = json_string_value(json_object_get(settings, name));
    int64_t limit;

    return text != NULL && slice_to_i64(slice_str(text), &limit) && limit >= 0 && amount > limit;
}

/* The default retention counts from the append, so only an explicit one deletes restored records at once. */
static void warn_about_retention(struct topic_restore *r)
{
    json_t *has = move_settings(&r->move.target, r->target->name, MOVE_EXPLICIT);
    const char *policy = json_string_value(json_object_get(has, "cleanup.policy"));
    const char *name =
        exceeds_limit(has, "retention.ms", clock_wall_ms() - r->source->oldest_ms) ? "retention.ms"
        : exceeds_limit(has, "retention.bytes", (int64_t)r->source->largest_bytes) ? "retention.bytes"
                                                                                   : NULL;

    if (name != NULL && (policy == NULL || strstr(policy, "delete") != NULL))
        side_warn(&r->move.target,
                  "topic %s has %s=%s, so the cluster may delete restored records; to keep them, use "
                  "topic restore with --no-retention",
                  r->target->name, name, json_string_value(json_object_get(has, name)));
    json_decref(has);
}

/* ---- records ---- */

/* Writes a chunk to the only lane of r->move. After a failed request, the lane resumes where the target ends. */
static bool write_chunk(void *arg, const struct topic_chunk *chunk)
{
    struct topic_restore *r = arg;
    struct cursor *c = r->move.cursors[0];

    while (c->next < MIN_OF(chunk->end, c->end)) {
        cursor_seek(c, c->next);
        for (size_t i = 0; i < chunk->aborted_count; i++)
            cursor_add_aborted(c, chunk->aborted[i].producer_id, chunk->aborted[i].first);
        cursor_set_batches(c, chunk->batches);
        if (!move_reconcile(&r->move) || !move_flush(&r->move))
            return false;
    }
    progress_update(&r->progress, r->move.advanced, 0);
    return true;
}

/* Narrows the import to one lane, so that the cost of a batch does not depend on the number of partitions. */
static bool write_partition(struct topic_restore *r, size_t index)
{
    struct move *m = &r->move;
    struct lane **lanes = m->lanes, *lane = lanes[index];
    struct cursor **cursors = m->cursors;
    struct side_part **parts = m->target_parts;
    size_t count = m->count;
    bool ok;

    m->lanes += index;
    m->cursors += index;
    m->target_parts += index;
    m->count = 1;
    ok = topic_source_read(r->source, (uint32_t)index, lane->from.next, write_chunk, r) &&
         (lane->from.next == lane->from.end ||
          side_fail(&m->source, "partition %zu lacks the offsets from %lld to %lld", index,
                    (long long)lane->from.next, (long long)lane->from.end - 1));
    cursor_seek(&lane->from, lane->from.next);
    m->lanes = lanes;
    m->cursors = cursors;
    m->target_parts = parts;
    m->count = count;
    return ok;
}

static bool write_records(struct topic_restore *r, uint64_t offsets)
{
    struct move *m = &r->move;
    bool ok;

    progress_begin(&r->progress, "restore", offsets);
    ok = move_flush(m) && move_set_start_offsets(m);
    for (size_t i = 0; ok && i < m->count; i++)
        ok = write_partition(r, i);
    progress_end(&r->progress);
    return ok;
}

/* After a complete restore, the configs may have been changed on purpose, and records may have been deleted. */
static bool confirm_restored(struct topic_restore *r)
{
    struct move *m = &r->move;

    if (!side_offsets(&m->target, m->target_parts, m->count, SIDE_START))
        return false;
    for (size_t i = 0; i < m->count; i++)
        if (m->target_parts[i]->offset > r->source->partitions[i].start)
            return side_fail(&m->target,
                             "topic %s was restored from this backup, but records of partition %zu were "
                             "deleted since; use --as, or delete the topic",
                             r->target->name, i);
    side_warn(&m->target, "topic %s was already restored from this backup", r->target->name);
    return !r->target->no_retention ||
           move_change_settings(&m->target, r->target->name, no_retention, ARRAY_LEN(no_retention));
}

static bool run(struct topic_restore *r)
{
    struct move *m = &r->move;
    uint64_t left = 0;
    bool has_records = false, has_begun = false, is_copying;

    if (!side_open(&m->target, NULL, NULL) || !create_topic(r) || !move_add_lanes(m) ||
        !read_copy_settings(r, &is_copying))
        return false;
    for (size_t i = 0; i < m->count; i++) {
        int64_t end = m->cursors[i]->end = r->source->partitions[i].end;

        left += (uint64_t)(end - m->lanes[i]->offset_map.target);
        has_records |= end != 0;
        has_begun |= m->lanes[i]->offset_map.target != 0;
    }
    if (left == 0 && has_records && !is_copying)
        return confirm_restored(r);
    if (!is_copying && !has_begun && !r->target->is_stream_queue && !check_own_settings(r))
        return false;
    if ((is_copying || change_settings(r, true)) && write_records(r, left) && change_settings(r, false)) {
        warn_about_retention(r);
        return true;
    }
    return restore_fail("topic %s is incomplete and has temporary configs; run the same command again to "
                        "continue, or delete the topic",
                        r->target->name);
}

static bool report_offline(const struct topic_source *s)
{
    bool complete = true;

    for (uint32_t i = 0; i < s->topic->partitions; i++)
        if (s->partitions[i].offline)
            complete =
                restore_fail("partition %u was offline during the backup, which lacks its records from "
                             "offset %lld on",
                             i, (long long)s->partitions[i].end);
    return complete;
}

int topic_restore(struct topic_source *source, const struct topic_target *target, uint64_t *ret_records)
{
    bool is_stream = topo_is_redis_stream(source->topic) && !target->no_redis_stream;
    /* A Redis stream accepts no imported batches. Without gaps, ordinary batches get the same offsets. */
    struct topic_restore r = {
        source, target,
        .move = {.from_backup = true, .preserve_offsets = !is_stream, .keeps_stream_ids = is_stream}};
    struct ctl_options o = *target->options;
    char *reported = NULL;
    int code = EXIT_DONE;

    *ret_records = 0;
    if (is_stream && source->partitions[0].has_gaps) {
        (void)restore_fail(
            "the topic is a Redis stream whose offsets have gaps or do not start at 0, so a new "
            "stream would have other ids; restore it as a Kafka topic with --no-redis-stream");
        return EXIT_REFUSED;
    }
    o.server = target->address;
    if (o.server == NULL &&
        (o.server = reported = transfer_own_address(target->options, "kafka", &code)) == NULL)
        return code;
    move_prepare_side(&r.move.target, &o,
                      (struct link_login){SASL_PLAIN, o.user, o.user == NULL ? NULL : client_password(&o)});
    describe_source(&r);
    if (!run(&r) || !report_offline(source))
        code = MAX_OF(r.move.target.code, (int)EXIT_REFUSED);
    *ret_records = r.move.copied;
    move_free_topics(&r.move);
    batch_builder_fini(&r.move.builder);
    batch_builder_fini(&r.move.entries);
    side_close(&r.move.source);
    side_close(&r.move.target);
    mem_free(reported);
    return code;
}

/* ---- the command ---- */

static int restore_named(struct backup_reader *b, const struct topic_target *target)
{
    const struct topo_topic *t = topo_topic_find(&b->topology.v, slice_str(b->arguments[1]));
    struct topic_source source;
    uint64_t records = 0;
    int code;

    if (t == NULL) {
        (void)restore_fail("the backup has no topic %s", b->arguments[1]);
        return EXIT_REFUSED;
    }
    code = topic_source_open(&source, b, t) ? topic_restore(&source, target, &records) : EXIT_REFUSED;
    if (code == EXIT_DONE)
        restore_report(target->options, json_pack("{s:s, s:I, s:I}", "topic", target->name, "partitions",
                                                  (json_int_t)t->partitions, "records", (json_int_t)records));
    topic_source_close(&source);
    return code;
}

int topic_restore_main(const struct ctl_line *l, const struct verb *v)
{
    struct backup_reader b = {0};
    struct topic_target target = {.options = &l->options};
    const struct flag flags[] = {{"--name", FLAG_TEXT, 0, 0, &b.name},
                                 {"--as", FLAG_TEXT, 0, 0, &target.name},
                                 {"--address", FLAG_TEXT, 0, 0, &target.address},
                                 {"--no-redis-stream", FLAG_SWITCH, 0, 0, &target.no_redis_stream},
                                 {"--no-retention", FLAG_SWITCH, 0, 0, &target.no_retention},
                                 {0}};
    int code;

    if (!backup_reader_parse(&b, l, v, flags))
        return EXIT_USAGE;
    if (target.name == NULL)
        target.name = b.arguments[1];
    if (target.name[0] == '\0' || strlen(target.name) > UINT8_MAX) {
        (void)restore_fail("the name of the topic is empty or too long");
        return EXIT_USAGE;
    }
    code = backup_reader_open(&b) ? restore_named(&b, &target) : EXIT_REFUSED;
    backup_reader_close(&b);
    return code;
}
