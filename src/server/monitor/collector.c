/* A scrape asks for a survey and waits a short while for it. A survey may take any time, since it waits
 * for partitions, the disk and other nodes: then scrapes show the last one and its age. The first scrape
 * starts the thread. */
#include "base/clock.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "metrics/text.h"
#include "server/monitor/monitor.h"

enum { WAIT_US = 700000, SHOWN_US = 300000000, AGAIN_US = 100000 };

struct monitor {
    struct server *server;
    struct service_thread thread;
    struct mutex lock;
    struct buf text GUARDED_BY(lock);   /* of the last one */
    uint64_t begun_us GUARDED_BY(lock); /* the same; before the first, when it was asked for */
};

static void put_omitted(struct monitor_findings *f)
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

static void take_survey(struct server *s, struct monitor_findings *ret)
{
    *ret = (struct monitor_findings){.objects_max = (uint64_t)CONFIG_GET(s->config, http_metrics_objects)};
    monitor_survey_redis(s, ret);
    monitor_survey_rabbitmq(s, ret);
    monitor_survey_kafka(s, ret);
    monitor_survey_groups(s, ret);
    if (ret->objects_max != 0)
        put_omitted(ret);
}

static uint64_t collect(void *arg)
{
    struct monitor *v = arg;
    struct monitor_findings found;
    uint64_t begun_us = clock_mono_us();

    take_survey(v->server, &found);
    mutex_lock(&v->lock);
    buf_fini(&v->text);
    v->text = found.text;
    v->begun_us = begun_us;
    mutex_unlock(&v->lock);
    return found.unfinished ? clock_mono_us() + AGAIN_US : SERVICE_IDLE;
}

static struct monitor *survey_new(struct server *s)
{
    struct monitor *v = mem_alloc(sizeof(*v));

    *v = (struct monitor){.server = s, .begun_us = clock_mono_us()};
    mutex_init(&v->lock);
    service_thread_init(&v->thread, "survey", collect, v);
    return v;
}

void monitor_survey(struct server *s, struct buf *out)
{
    struct metrics_figure age = {"gomsg_metrics_survey_age_seconds",
                                 "Age of the statistics of databases, queues, topics and groups", 0};
    struct monitor *v = s->monitor != NULL ? s->monitor : survey_new(s);
    uint64_t age_us;

    s->monitor = v;
    if (service_thread_flush(&v->thread, 0)) { /* an overdue collection delays no further scrape */
        if (!service_thread_wake(&v->thread))
            return;
        (void)service_thread_flush(&v->thread, clock_mono_us() + WAIT_US);
    }
    mutex_lock(&v->lock);
    age_us = clock_mono_us() - v->begun_us;
    if (age_us < SHOWN_US)
        buf_put_slice(out, buf_slice(&v->text));
    mutex_unlock(&v->lock);
    age.value = (double)age_us / 1e6;
    metrics_put_figures(out, &age, 1);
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
