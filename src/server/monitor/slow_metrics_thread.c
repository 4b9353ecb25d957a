/* The thread that collects slow metrics. A scrape requests a collection and waits briefly for it. Collection
 * can take arbitrarily long, because it waits for partitions, the disk and other nodes; scrapes then show the
 * previous result and its age. The first scrape starts the thread. */
#include "base/clock.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/backup/protocol.h"
#include "metrics/prometheus_format.h"
#include "server/findings/findings.h"
#include "server/monitor/monitor.h"
#include "server/tiering/tiering.h"

enum { WAIT_US = 700000, MAX_AGE_US = 300000000, RETRY_US = 100000 };

struct monitor {
    struct server *server;
    struct service_thread thread;
    struct mutex lock;
    struct buf text GUARDED_BY(lock);   /* the last result */
    uint64_t begun_us GUARDED_BY(lock); /* its start; initially the first request's time */
};

static void put_omitted(struct monitor_result *f)
{
    static const char name[] = "gomsg_metrics_objects_omitted";
    static const char *const kinds[] = {
        [MONITOR_QUEUES] = "kind=\"queue\"",
        [MONITOR_TOPICS] = "kind=\"topic\"",
        [MONITOR_PARTITIONS] = "kind=\"topic_partition\"",
        [MONITOR_GROUPS] = "kind=\"group\"",
        [MONITOR_OFFSETS] = "kind=\"group_offset\"",
    };

    metrics_put_head(&f->text, name, "Objects without series of their own, beyond http.metrics_objects");
    for (size_t i = 0; i < MONITOR_KINDS; i++)
        metrics_put_series(&f->text, name, slice_str(kinds[i]), (double)f->omitted[i]);
}

static void put_backup_time(struct server *s, struct buf *out)
{
    struct reader r = reader_of(topo_config(topology_pin(s->topology), BACKUP_TIME_SETTING));
    struct metrics_scalar time = {"gomsg_last_backup_timestamp_seconds",
                                  "When the last backup completed; 0: never", (double)reader_be64(&r) / 1000};

    topology_unpin(s->topology);
    metrics_put_scalars(out, &time, 1);
}

static void take_survey(struct server *s, struct monitor_result *ret)
{
    *ret = (struct monitor_result){.objects_max = (uint64_t)CONFIG_GET(s->config, http_metrics_objects)};
    monitor_collect_redis(s, ret);
    monitor_collect_rabbitmq(s, ret);
    monitor_collect_kafka(s, ret);
    monitor_collect_groups(s, ret);
    tiering_put_metrics(s, ret->objects_max, &ret->text);
    put_backup_time(s, &ret->text);
    if (ret->objects_max != 0)
        put_omitted(ret);
}

static uint64_t collect(void *arg)
{
    struct monitor *v = arg;
    struct monitor_result found;
    uint64_t begun_us = clock_mono_us();

    take_survey(v->server, &found);
    mutex_lock(&v->lock);
    buf_fini(&v->text);
    v->text = found.text;
    v->begun_us = begun_us;
    mutex_unlock(&v->lock);
    return found.unfinished ? clock_mono_us() + RETRY_US : SERVICE_IDLE;
}

static struct monitor *collector_new(struct server *s)
{
    struct monitor *v = mem_alloc(sizeof(*v));

    *v = (struct monitor){.server = s, .begun_us = clock_mono_us()};
    mutex_init(&v->lock);
    service_thread_init(&v->thread, "survey", collect, v);
    return v;
}

void monitor_put_collected(struct server *s, struct buf *out)
{
    struct metrics_scalar age = {"gomsg_metrics_survey_age_seconds",
                                 "Age of the statistics of databases, queues, topics and groups", 0};
    struct monitor *v = s->monitor != NULL ? s->monitor : collector_new(s);
    uint64_t age_us;

    s->monitor = v;
    findings_put_metrics(s, out);
    if (service_thread_flush(&v->thread, 0)) { /* an overdue collection delays no further scrape */
        if (!service_thread_wake(&v->thread))
            return;
        (void)service_thread_flush(&v->thread, clock_mono_us() + WAIT_US);
    }
    mutex_lock(&v->lock);
    age_us = clock_mono_us() - v->begun_us;
    if (age_us < MAX_AGE_US)
        buf_put_slice(out, buf_slice(&v->text));
    mutex_unlock(&v->lock);
    age.value = (double)age_us / 1e6;
    metrics_put_scalars(out, &age, 1);
}

void monitor_stop(struct server *s)
{
    struct monitor *v = s->monitor;

    if (v == NULL)
        return;
    service_thread_fini(&v->thread);
    buf_fini(&v->text);
    mutex_fini(&v->lock);
    mem_free(v);
    s->monitor = NULL;
}
