/* Tracks which topics are sinks, and runs a reader for each of their partitions that this node leads.
 *
 * Setting format: "keys.sink." and the topic id in 16 hex digits -> be64 topic id | lslices topic,
 * pattern. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/topology/commands.h"
#include "cluster/topology/topic_defaults.h"
#include "io/periodic.h"
#include "metrics/metrics.h"
#include "server/topic_to_keys/sink_private.h"

enum { NAME_BYTES = sizeof(TOPO_SINK_SETTING) + 16, TICK_MS = 100, SWEEP_PARTITIONS = 4 /* per tick */ };

/* ---- settings ---- */

static struct slice name_of(uint64_t topic_id, char text[NAME_BYTES])
{
    snprintf(text, NAME_BYTES, TOPO_SINK_SETTING "%016" PRIx64, topic_id);
    return slice_str(text);
}

void sink_setting_put(struct buf *command, const struct sink_setting *setting)
{
    struct buf value = {0};
    char name[NAME_BYTES];

    buf_put_be64(&value, setting->topic_id);
    buf_put_lslice(&value, setting->topic);
    buf_put_lslice(&value, setting->pattern);
    topo_cmd_config_put(command, name_of(setting->topic_id, name), buf_slice(&value));
    buf_fini(&value);
}

void sink_setting_delete(struct buf *command, uint64_t topic_id)
{
    char name[NAME_BYTES];

    topo_cmd_config_delete(command, name_of(topic_id, name));
}

static bool read_setting(struct slice value, struct sink_setting *ret)
{
    struct reader r = reader_of(value);

    ret->topic_id = reader_be64(&r);
    ret->topic = reader_lslice(&r);
    ret->pattern = reader_lslice(&r);
    return !r.bad && ret->topic.len <= TOPO_STREAM_NAME_MAX && ret->pattern.len <= SINK_PATTERN_MAX;
}

bool sink_setting_find(const struct topology *v, uint64_t topic_id, struct sink_setting *ret)
{
    char name[NAME_BYTES];

    (void)name_of(topic_id, name);
    return read_setting(topo_config(v, name), ret);
}

bool topic_is_sink(const struct topology *v, struct slice name)
{
    const struct topo_topic *t = topo_topic_find(v, name);
    struct sink_setting setting;

    return t != NULL && sink_setting_find(v, t->id, &setting);
}

static bool note_setting(struct slice name, struct slice value, void *arg)
{
    struct sink_setting setting;

    (void)name;
    if (read_setting(value, &setting))
        buf_put(arg, &setting, sizeof(setting));
    return true;
}

void sink_settings(const struct topology *v, struct buf *ret)
{
    topo_each_config(v, SLICE_LIT(TOPO_SINK_SETTING), note_setting, ret);
}

const struct topo_topic *sink_topic(const struct topology *v, uint64_t topic_id, struct slice name)
{
    const struct topo_topic *t = topo_topic_find(v, name);

    return t != NULL && t->id == topic_id ? t : NULL;
}

/* ---- readers ---- */

static struct sink *sink_new(const struct sink_setting *setting)
{
    struct sink *k = mem_zalloc(sizeof(*k));

    k->setting = *setting;
    k->setting.topic.data = memcpy(k->topic, setting->topic.data, setting->topic.len);
    k->setting.pattern.data = memcpy(k->pattern, setting->pattern.data, setting->pattern.len);
    return k;
}

static void sink_free(struct sink *k)
{
    list_remove(&k->node);
    for (uint32_t i = 0; i < k->count; i++)
        if (k->readers[i] != NULL)
            sink_reader_stop(k->readers[i]);
    mem_free(k->readers);
    mem_free(k);
}

static void update_readers(struct sinks *all, struct sink *k, const struct topo_topic *t)
{
    uint32_t count = t->partitions;

    if (count > k->count)
        k->readers = mem_realloc(k->readers, count * sizeof(struct pump *));
    while (k->count < count)
        k->readers[k->count++] = NULL;
    for (uint32_t i = 0; i < k->count; i++) {
        uint32_t partition = topo_topic_home(t, i);
        bool here = leader_of_partition(all->server->topology, all->bus, partition).node == LEADER_LOCAL;

        if (k->readers[i] == NULL) {
            k->readers[i] = here ? sink_reader_new(all, &k->setting, i) : NULL;
        } else if (!here) {
            sink_reader_stop(k->readers[i]);
            k->readers[i] = NULL;
        }
    }
}

static void delete_setting(struct sinks *all, uint64_t topic_id)
{
    struct topology_proposal *p;

    if (all->bus != NULL && !topology_is_leading(all->server->topology))
        return;
    p = mem_zalloc(sizeof(*p));
    /* On failure, the next topology change triggers a retry. */
    p->done = topology_proposal_free;
    sink_setting_delete(&p->command, topic_id);
    topology_propose(all->server->topology, p);
}

/* Removes the sink with this setting from `before` and returns it, or creates one. Frees the sinks preceding
 * it. */
static struct sink *take_sink(struct list *before, const struct sink_setting *setting)
{
    LIST_FOREACH_SAFE (n, before) {
        struct sink *k = LIST_ENTRY(n, struct sink, node);

        if (k->setting.topic_id > setting->topic_id)
            break;
        if (k->setting.topic_id == setting->topic_id && slice_eq(k->setting.pattern, setting->pattern)) {
            list_remove(n);
            return k;
        }
        sink_free(k);
    }
    return sink_new(setting);
}

static void end_sinks(struct list *sinks)
{
    LIST_FOREACH_SAFE (n, sinks)
        sink_free(LIST_ENTRY(n, struct sink, node));
}

static void apply_view(struct sinks *all, const struct topology *v)
{
    struct buf settings = {0};
    struct list before;

    list_init(&before);
    list_splice(&before, &all->list);
    sink_settings(v, &settings);
    for (size_t at = 0; at < settings.len; at += sizeof(struct sink_setting)) {
        const struct sink_setting *setting = (const void *)(settings.data + at);
        const struct topo_topic *t = sink_topic(v, setting->topic_id, setting->topic);
        struct sink *k;

        if (t == NULL) {
            delete_setting(all, setting->topic_id);
            continue;
        }
        k = take_sink(&before, setting);
        list_push_back(&all->list, &k->node);
        update_readers(all, k, t);
    }
    end_sinks(&before);
    buf_fini(&settings);
}

static void sweep(struct sinks *all, const struct topology *v)
{
    struct partitions *partitions = all->server->partitions;

    for (unsigned i = 0; i < SWEEP_PARTITIONS && all->sweep_left != 0; i++) {
        struct partition_guard g;

        all->sweep_left--;
        all->sweep_at = (all->sweep_at + 1) % partitions_count(partitions);
        if (partition_enter(partitions_get(partitions, all->sweep_at), KV_DB_INTERNAL, NULL, &g) != 0)
            continue; /* left to its leader or the next sweep */
        sink_store_sweep(&g.kv, v);
        (void)partition_leave(&g);
    }
}

/* ---- metrics ---- */

/* A scrape cannot wait for this worker, so the sums are made beforehand. */
static void measure(struct sinks *all)
{
    uint64_t lag = 0, waiting = 0;

    LIST_FOREACH (n, &all->list) {
        const struct sink *k = LIST_ENTRY(n, struct sink, node);

        for (uint32_t i = 0; i < k->count; i++) {
            struct sink_reader_state state =
                k->readers[i] == NULL ? (struct sink_reader_state){0} : sink_reader_state(k->readers[i]);

            lag += (uint64_t)MAX_OF(state.end - state.next, (int64_t)0);
            waiting += state.waits != 0;
        }
    }
    __atomic_store_n(&all->metrics.lag, lag, __ATOMIC_RELAXED);
    __atomic_store_n(&all->metrics.waiting, waiting, __ATOMIC_RELAXED);
}

static double read_metric(void *counter)
{
    return (double)__atomic_load_n((uint64_t *)counter, __ATOMIC_RELAXED);
}

static void register_metrics(struct sink_metrics *f)
{
    metrics_gauge_register("gomsg_sink_lag_records", "Sink lag in offsets, for topics led here", NULL, 0,
                           read_metric, &f->lag);
    metrics_gauge_register("gomsg_sink_waiting", "Topic partitions of sinks that are blocked by an error",
                           NULL, 0, read_metric, &f->waiting);
    metrics_gauge_register("gomsg_sink_applied_total", "Records that sinks have applied to keys", NULL, 1,
                           read_metric, &f->applied);
    metrics_gauge_register("gomsg_sink_skipped_total", "Records that sinks have skipped", NULL, 1,
                           read_metric, &f->skipped);
    metrics_gauge_register("gomsg_sink_lost_total", "Offsets that were deleted before their sink read them",
                           NULL, 1, read_metric, &f->lost);
}

/* ---- start and stop ---- */

static void tick(struct worker *w, struct io_timer *t)
{
    struct sinks *all = CONTAINER_OF(t, struct sinks, timer);
    const struct topology *v = topology_view(all->server->topology);

    if (v->index != all->view_index) {
        all->view_index = v->index;
        all->sweep_left = partitions_count(all->server->partitions);
        apply_view(all, v);
    }
    sweep(all, v);
    measure(all);
    /* Only a cluster node notifies idle timers of topology changes. */
    io_periodic_set_idle(w, t, all->bus != NULL && list_empty(&all->list) && all->sweep_left == 0);
}

struct sinks *sinks_new(struct server *s)
{
    struct sinks *all = mem_zalloc(sizeof(*all));

    all->server = s;
    all->bus = s->bus;
    all->worker = workers_get(s->workers, workers_client_count(s->workers) - 1);
    list_init(&all->list);
    list_init(&all->waiting);
    list_init(&all->applying);
    io_timer_init(&all->timer, tick);
    register_metrics(&all->metrics);
    if (all->bus != NULL)
        sink_apply_listen(all);
    return all;
}

static void start(struct worker *w, void *arg)
{
    struct sinks *all = arg;

    all->started = true;
    io_periodic_start(w, &all->timer, TICK_MS);
    tick(w, &all->timer);
}

void sinks_start(struct sinks *all)
{
    worker_run(all->worker, start, all);
}

static void stop(struct worker *w, void *arg)
{
    struct sinks *all = arg;

    all->stopped = true;
    io_timer_stop(w, &all->timer);
    end_sinks(&all->list);
    sink_apply_stop(all);
}

void sinks_stop(struct sinks *all)
{
    if (all == NULL)
        return;
    if (all->bus != NULL)
        sink_apply_stop_listening(all);
    worker_run(all->worker, stop, all);
}

void sinks_free(struct sinks *all)
{
    mem_free(all);
}
