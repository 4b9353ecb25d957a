/* What happens by itself on a background thread: the producers' snapshots, retention and forgotten groups. */
#include "partition/purpose.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "cluster/topology/topic_segment_size.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/retention_policy.h"

#define RETENTION_EVERY 12                    /* upkeeps: a minute */
#define OFFSETS_EVERY 120                     /* ten minutes */

/* ---- producers ---------------------------------------------------------------------------------------- */

static void tend_stream(struct stream *st, void *arg)
{
    const struct kafka_front *f = arg;

    stream_tend_producers(st, clock_wall_ms(), f->options.config->kafka_producer_id_expiration_ms);
}

/* ---- segments ----------------------------------------------------------------------------------------- */

/* segment.bytes may have changed since the stream was opened. */
static void size_segments(struct stream *st, void *arg)
{
    struct kafka_front *f = arg;
    struct stream_place place = stream_place(st);
    const struct topo_topic *t = topo_topic_find(topology_pin(f->options.topology), place.topic);

    if (t != NULL && t->id == place.topic_id)
        stream_set_segment_bytes(st, topo_topic_segment_bytes(t));
    topology_unpin(f->options.topology);
}

/* ---- retention ---------------------------------------------------------------------------------------- */

struct kept_topic {
    uint64_t id;
    char *name;
    uint32_t partitions;
};

struct kept_topics {
    struct kept_topic *rows;
    size_t count, cap;
};

static bool keep_topic(const struct topo_topic *t, void *arg)
{
    struct kept_topics *all = arg;

    if (!topo_topic_drops_old_records(t))
        return true;
    if (all->count == all->cap) {
        all->cap = all->cap == 0 ? 64 : all->cap * 2;
        all->rows = mem_realloc(all->rows, all->cap * sizeof(*all->rows));
    }
    all->rows[all->count++] = (struct kept_topic){
        .id = t->id,
        .name = mem_strdup_slice(t->name),
        .partitions = t->partitions,
    };
    return true;
}

/* False: nothing of it is to be dropped now. The logs in front of it may have taken long to open. */
static bool look_up_retention(struct kafka_front *f, const struct kept_topic *k, struct stream_retention *ret,
                              uint64_t *ret_segment_bytes)
{
    const struct config *cfg = f->options.config;
    struct topo_pinned now;
    bool drops;

    if (!topo_topic_pin_current(f->options.topology, f->options.partitions, slice_str(k->name), k->id, &now))
        return false;
    drops = topo_topic_drops_old_records(now.topic);
    if (drops) {
        *ret_segment_bytes = topo_topic_segment_bytes(now.topic);
        *ret = kafka_topic_retention(cfg, now.view, now.topic);
    }
    topology_unpin(f->options.topology);
    return drops && (ret->max_age_ms >= 0 || ret->max_bytes >= 0);
}

static void retain_topic(struct kafka_front *f, const struct kept_topic *k, int64_t now_ms)
{
    struct stream_retention retention;
    uint64_t segment_bytes;

    for (uint32_t i = 0; i < k->partitions && look_up_retention(f, k, &retention, &segment_bytes); i++) {
        struct stream_place place = kafka_stream_place(f, k->id, slice_str(k->name), i, segment_bytes);
        struct stream *st;
        unsigned gone;

        if (!partition_may(partitions_get(f->options.partitions, place.partition), TO_RETAIN))
            continue; /* followers follow their leader's start */
        st = stream_find(f->options.streams, k->id, i);
        if (st == NULL && stream_open(f->options.streams, &place, &st) != 0)
            continue;
        gone = stream_retain(st, &retention, now_ms);
        if (gone != 0)
            diag_debug("old segments of a topic partition were dropped", "topic=%s index=%u segments=%u",
                       k->name, i, gone);
        stream_unref(st);
    }
}

static void retain_all(struct kafka_front *f, int64_t now_ms)
{
    struct kept_topics all = {0};

    topo_each_topic(topology_pin(f->options.topology), keep_topic, &all);
    topology_unpin(f->options.topology);
    for (size_t i = 0; i < all.count; i++) {
        retain_topic(f, &all.rows[i], now_ms);
        mem_free(all.rows[i].name);
    }
    mem_free(all.rows);
}

/* ---- running ------------------------------------------------------------------------------------------ */

/* Also after a topic was deleted, and every time when offsets are kept for less than the period. */
static void expire_groups(struct kafka_front *f, int64_t now_ms)
{
    uint64_t was = f->topic_deletions;
    bool periodic = f->upkeep_count % OFFSETS_EVERY == 0 ||
                    CONFIG_GET(f->options.config, kafka_offsets_retention_ms) < OFFSETS_EVERY * 5000;

    f->topic_deletions = topology_pin(f->options.topology)->topic_deletions;
    topology_unpin(f->options.topology);
    if (periodic || f->topic_deletions != was)
        kafka_groups_forget(f, now_ms, periodic);
}

static void upkeep_run(struct bg_job *job)
{
    struct kafka_front *f = CONTAINER_OF(job, struct kafka_front, upkeep_job);
    int64_t now_ms = clock_wall_ms();

    stream_table_each(f->options.streams, tend_stream, f);
    stream_table_each(f->options.streams, size_segments, f);
    f->upkeep_count++;
    if (f->upkeep_count % RETENTION_EVERY == 0)
        retain_all(f, now_ms);
    expire_groups(f, now_ms);
    if (f->upkeep_count % OFFSETS_EVERY == 0)
        kafka_txns_forget(f);
}

static void upkeep_done(struct bg_job *job)
{
    CONTAINER_OF(job, struct kafka_front, upkeep_job)->upkeep_running = false;
}

void kafka_upkeep_tick(struct worker *w, struct io_timer *t)
{
    struct kafka_front *f = CONTAINER_OF(t, struct kafka_front, upkeep_timer);

    if (f->upkeep_running)
        return;
    f->upkeep_running = true;
    f->upkeep_job = (struct bg_job){.reply_to = w, .run = upkeep_run, .done = upkeep_done};
    bg_submit(f->options.workers, BG_UPKEEP, &f->upkeep_job);
}
