#include "ctl/backup_report.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cluster/backup/offline_topics.h"
#include "ctl/client/admin_client.h"

int backup_refuse(struct buf *why)
{
    fprintf(stderr, "gomsgctl: %.*s\n", (int)why->len, (const char *)why->data);
    buf_fini(why);
    return EXIT_REFUSED;
}

void backup_meter_add(void *arg, size_t bytes)
{
    struct backup_meter *m = arg;

    m->done += bytes;
    progress_update(&m->progress, m->done, 0);
}

void backup_report_number(json_t *report, const char *name, uint64_t n)
{
    json_object_set_new(report, name, json_integer((json_int_t)n));
}

void backup_report_id(json_t *report, const char *name, const uint8_t id[16])
{
    char text[33];

    identity_hex(id, text);
    json_object_set_new(report, name, json_string(text));
}

struct offline_report {
    const struct manifest *manifest;
    json_t *topics;
};

static void report_offline_log(const struct offline_log *l, void *arg)
{
    const struct offline_report *r = arg;
    const struct backup_log *kept = manifest_find(r->manifest, LOG_TOPIC, l->id);
    json_t *name = json_stringn((const char *)l->topic.data, l->topic.len);

    fprintf(stderr, "gomsgctl: partition %u of topic %.*s was offline; the backup has ", l->index,
            (int)l->topic.len, (const char *)l->topic.data);
    if (kept != NULL)
        fprintf(stderr, "only its records before offset %lld, from an earlier backup\n",
                (long long)kept->end);
    else
        fprintf(stderr, "none of its records\n");
    if (!json_equal(name, json_array_get(r->topics, json_array_size(r->topics) - 1)))
        json_array_append(r->topics, name);
    json_decref(name);
}

static void report_offline_topics(const struct manifest *m, json_t *report)
{
    struct offline_report r = {m, json_array()};

    manifest_each_offline_log(m, report_offline_log, &r);
    if (json_array_size(r.topics) != 0)
        json_object_set(report, "offline_topics", r.topics);
    json_decref(r.topics);
}

json_t *backup_report_of(const struct manifest *m, const struct backup_contents *contents)
{
    json_t *report = json_object();
    char time[CLOCK_TEXT];

    backup_report_id(report, "cluster_id", m->cluster_id);
    json_object_set_new(report, "time", json_string(clock_text(m->time_ms, time)));
    backup_report_number(report, "level", m->level);
    backup_report_number(report, "partitions", m->partitions);
    if (contents != NULL) {
        backup_report_number(report, "topics", contents->topics);
        backup_report_number(report, "queues", contents->queues);
        backup_report_number(report, "users", contents->users);
    }
    backup_report_number(report, "pieces", manifest_piece_count(m));
    backup_report_number(report, "total_bytes", manifest_bytes(m));
    report_offline_topics(m, report);
    return report;
}

int backup_report_show(const struct ctl_options *o, json_t *report)
{
    char *text = json_dumps(report, JSON_COMPACT);

    if (o->json)
        render_json(text);
    else
        render_object(report);
    free(text);
    json_decref(report);
    return EXIT_DONE;
}
