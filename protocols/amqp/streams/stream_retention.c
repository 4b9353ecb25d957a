/* Background work for stream queues: retention, size statistics, startup and shutdown. */
#include "base/clock.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "io/periodic.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/streams/stream_private.h"

enum { RETAIN_MS = 2000 };

int64_t amqp_stream_age_ms(struct slice text)
{
    static const char units[] = {'s', 'm', 'h', 'D', 'M', 'Y'};
    static const int64_t seconds[] = {1, 60, 3600, 86400, 30 * 86400ll, 365 * 86400ll};
    const char *unit = text.len < 2 ? NULL : memchr(units, text.data[text.len - 1], sizeof(units));
    int64_t n, ms;

    if (unit == NULL || !slice_to_i64(slice_of(text.data, text.len - 1), &n) || n <= 0)
        return -1;
    return __builtin_mul_overflow(n, seconds[unit - units] * 1000, &ms) ? INT64_MAX : ms;
}

/* Background threads. NULL: another node leads it, or it cannot be opened. */
static struct stream *open_if_leader(const struct amqp_front *f, const struct stream_place *place)
{
    struct stream *s = NULL;

    if (partition_may(partitions_get(f->o.partitions, place->partition), TO_MEASURE_TOPICS))
        (void)stream_open(f->o.streams, place, &s);
    return s;
}

bool amqp_stream_size(const struct amqp_front *f, const struct topology *v, const struct topo_queue *q,
                      uint64_t *ret_messages, uint64_t *ret_bytes)
{
    const struct topo_topic *t = topo_stream_topic(v, q);
    bool all = true;

    *ret_messages = *ret_bytes = 0;
    for (uint32_t i = 0; t != NULL && i < t->partitions; i++) {
        struct stream_place place = stream_place_of(f->o.partitions, t, i);
        struct stream *s = open_if_leader(f, &place);

        all &= s != NULL;
        if (s == NULL)
            continue;
        if (partitions_are_standby(f->o.partitions))
            stream_refresh_stable(s);
        *ret_messages += (uint64_t)MAX_OF(stream_last_stable(s) - stream_start(s), 0);
        *ret_bytes += log_bytes(stream_log(s));
        stream_unref(s);
    }
    return all;
}

/* ---- retention ---- */

struct amqp_stream_keeper {
    struct amqp_front *front;
    struct io_timer timer;
    struct bg_job job;
    bool running;
    const struct topology *view; /* while the topics are listed */
    struct buf kept;             /* struct kept */
};

struct kept {
    struct stream_place place;
    char topic[TOPO_STREAM_NAME_MAX];
};

/* A negative bound means unlimited. */
static int64_t lower(int64_t a, int64_t b)
{
    return (uint64_t)a < (uint64_t)b ? a : b;
}

/* Policies can only shorten retention, because the topic's own retention also applies for Kafka. */
static void bound_by_policies(const struct topology *v, const struct topo_queue *q,
                              struct stream_retention *r)
{
    struct policies p = amqp_queue_policies(v, q);
    struct buf space = {0};
    struct slice args = amqp_effective_arguments(&p, SLICE_NONE, &space);
    struct amqp_value value;

    if (amqp_table_find(args, "x-max-age", &value))
        r->max_age_ms = lower(r->max_age_ms, amqp_stream_age_ms(value.bytes));
    if (amqp_table_find(args, "x-max-length-bytes", &value))
        r->max_bytes = lower(r->max_bytes, value.i);
    buf_fini(&space);
}

/* Returns false if this module has nothing to delete from the topic. */
static bool retention_of(const struct topology *v, const struct topo_topic *t, struct stream_retention *ret)
{
    const struct topo_queue *q = topo_stream_queue(v, t->name);

    if (q == NULL || !q->owns_topic || !topo_topic_drops_old_records(t))
        return false;
    *ret = (struct stream_retention){.max_age_ms = topo_topic_number(t, "retention.ms", -1),
                                     .max_bytes = topo_topic_number(t, "retention.bytes", -1)};
    bound_by_policies(v, q, ret);
    return ret->max_age_ms >= 0 || ret->max_bytes >= 0;
}

static bool collect_topic(const struct topo_topic *t, void *arg)
{
    struct amqp_stream_keeper *k = arg;
    struct kept one = {0};

    if (!retention_of(k->view, t, &(struct stream_retention){0}))
        return true;
    memcpy(one.topic, t->name.data, t->name.len);
    for (uint32_t i = 0; i < t->partitions; i++) {
        one.place = stream_place_of(k->front->o.partitions, t, i);
        buf_put(&k->kept, &one, sizeof(one));
    }
    return true;
}

/* Rereads the settings, because opening this log and the earlier ones may have taken a long time. */
static void retain(const struct amqp_front *f, const struct kept *one, struct stream *s)
{
    struct stream_retention retention;
    struct topo_pinned now;
    bool drops;

    if (!topo_topic_pin_current(f->o.topology, f->o.partitions, one->place.topic, one->place.topic_id, &now))
        return;
    drops = retention_of(now.view, now.topic, &retention);
    topology_unpin(f->o.topology);
    if (drops)
        (void)stream_retain(s, &retention, clock_wall_ms());
}

static void retain_run(struct bg_job *job)
{
    struct amqp_stream_keeper *k = CONTAINER_OF(job, struct amqp_stream_keeper, job);

    k->view = topology_pin(k->front->o.topology);
    topo_each_topic(k->view, collect_topic, k);
    topology_unpin(k->front->o.topology);
    for (size_t at = 0; at < k->kept.len; at += sizeof(struct kept)) {
        struct kept one;
        struct stream *s;

        memcpy(&one, k->kept.data + at, sizeof(one));
        one.place.topic.data = (const uint8_t *)one.topic;
        s = partitions_are_standby(k->front->o.partitions) ? NULL : open_if_leader(k->front, &one.place);
        if (s != NULL)
            retain(k->front, &one, s);
        stream_unref(s);
    }
    buf_fini(&k->kept);
}

static void retain_done(struct bg_job *job)
{
    CONTAINER_OF(job, struct amqp_stream_keeper, job)->running = false;
}

static void tick(struct worker *w, struct io_timer *t)
{
    struct amqp_stream_keeper *k = CONTAINER_OF(t, struct amqp_stream_keeper, timer);
    const struct amqp_front_options *o = &k->front->o;

    if (k->running || !topology_view(o->topology)->had_streams || !partitions_ready(o->partitions))
        return;
    k->running = true;
    k->job = (struct bg_job){.reply_to = w, .run = retain_run, .done = retain_done};
    bg_submit(o->workers, BG_UPKEEP, &k->job);
}

/* ---- start and stop ---- */

void amqp_streams_init(struct amqp_front *f)
{
    f->keeper = mem_zalloc(sizeof(*f->keeper));
    f->keeper->front = f;
    io_timer_init(&f->keeper->timer, tick);
    io_periodic_start(workers_get(f->o.workers, 0), &f->keeper->timer, RETAIN_MS);
    if (f->o.bus != NULL)
        stream_jobs_listen(f);
}

void amqp_streams_stop(struct amqp_worker *aw)
{
    if (aw->streams != NULL)
        stream_calls_stop(aw->streams);
}

void amqp_streams_fini(struct amqp_worker *aw)
{
    struct amqp_streams *all = aw->streams;

    if (all == NULL)
        return;
    stream_calls_detach(all);
    stream_writers_fini(all);
    stream_jobs_fini(all);
    buf_fini(&all->reading.envelope);
    buf_fini(&all->reading.headers);
    buf_fini(&all->reading.properties);
    buf_fini(&all->headers);
    mem_free(all);
    aw->streams = NULL;
}
