/* A scrape asks for a survey and waits a short while for it. A survey may take any time, since it waits
 * for partitions, the disk and other nodes: then scrapes show the last one and its age. The first scrape
 * starts the thread. */
#include "base/clock.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"
#include "metrics/text.h"
#include "server/monitor/monitor.h"

enum { WAIT_US = 700000, SHOWN_US = 300000000, AGAIN_US = 100000 };

struct monitor {
    struct server *server;
    pthread_t thread;
    struct mutex lock;
    pthread_cond_t news;
    uint64_t asked_us GUARDED_BY(lock); /* since when a scrape is without its survey; 0: none is */
    bool stopping GUARDED_BY(lock);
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

/* False: the node ends. */
static bool await_turn(struct monitor *v, bool unfinished)
{
    uint64_t again_us = clock_mono_us() + AGAIN_US;
    bool stopping;

    mutex_lock(&v->lock);
    while (!v->stopping && v->asked_us == 0) {
        if (!unfinished)
            pthread_cond_wait(&v->news, &v->lock.m);
        else if (!cond_wait_until(&v->news, &v->lock, again_us))
            break;
    }
    stopping = v->stopping;
    mutex_unlock(&v->lock);
    return !stopping;
}

static void *survey_main(void *arg)
{
    struct monitor *v = arg;
    struct monitor_findings found = {0};

    while (await_turn(v, found.unfinished)) {
        uint64_t begun_us = clock_mono_us();

        take_survey(v->server, &found);
        mutex_lock(&v->lock);
        buf_fini(&v->text);
        v->text = found.text;
        v->begun_us = begun_us;
        if (v->asked_us <= begun_us)
            v->asked_us = 0;
        pthread_cond_broadcast(&v->news);
        mutex_unlock(&v->lock);
    }
    return NULL;
}

static void survey_free(struct monitor *v) NO_THREAD_SAFETY_ANALYSIS
{
    buf_fini(&v->text);
    pthread_cond_destroy(&v->news);
    mutex_fini(&v->lock);
    mem_free(v);
}

/* NULL: there is no thread to be had now. */
static struct monitor *survey_new(struct server *s)
{
    struct monitor *v = mem_alloc(sizeof(*v));

    *v = (struct monitor){.server = s, .begun_us = clock_mono_us()};
    mutex_init(&v->lock);
    cond_init_monotonic(&v->news);
    if (thread_start(&v->thread, "survey", survey_main, v) == 0)
        return v;
    survey_free(v);
    return NULL;
}

void monitor_survey(struct server *s, struct buf *out)
{
    struct metrics_figure age = {"gomsg_metrics_survey_age_seconds",
                                 "Age of the statistics of databases, queues, topics and groups", 0};
    struct monitor *v = s->monitor != NULL ? s->monitor : survey_new(s);
    uint64_t age_us;

    s->monitor = v;
    if (v == NULL)
        return;
    mutex_lock(&v->lock);
    if (v->asked_us == 0) /* else it is overdue already, and holds up no further scrape */
        v->asked_us = clock_mono_us();
    pthread_cond_broadcast(&v->news);
    while (v->asked_us != 0 && cond_wait_until(&v->news, &v->lock, v->asked_us + WAIT_US))
        continue;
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
    mutex_lock(&v->lock);
    v->stopping = true;
    pthread_cond_broadcast(&v->news);
    mutex_unlock(&v->lock);
    CHECK(pthread_join(v->thread, NULL) == 0);
    survey_free(v);
    s->monitor = NULL;
}
