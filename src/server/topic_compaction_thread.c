/* The log cleaner (nice 10). Compacts this node's replicas of compacted topics one at a time, then sleeps. A
 * rate-limited pass may take minutes, so it has its own thread. Each replica cleans its own log
 * (src/log/topic_compaction.h). */
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "cluster/topology/topic_segment_size.h"
#include "log/topic_compaction.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/session.h"
#include "server/internal.h"

#define AHEAD_US 20000  /* how far it may run ahead of its rate before it sleeps */
#define POLL_US 1000000 /* how often to check whether the interval has changed */

struct cleaner {
    struct server *server; /* borrowed */
    struct service_thread thread;
    uint64_t last_us; /* end of the last round; 0: the thread has not run yet */
    uint64_t paid_us; /* when the I/O done so far is within the rate limit */
};

struct compacted {
    struct cleaner *cleaner; /* borrowed */
    uint64_t id;
    char *name; /* owned */
    uint32_t partitions;
    struct log_clean_rules rules; /* of the current pass */
};

struct topic_list {
    struct cleaner *cleaner;
    struct buf topics; /* struct compacted */
};

static struct log_clean_rules rules_of(const struct config *cfg, const struct topo_topic *t)
{
    return (struct log_clean_rules){
        .delete_retention_ms = kafka_topic_number(cfg, t, "delete.retention.ms"),
        .producer_idle_ms = cfg->kafka_producer_id_expiration_ms,
        .min_lag_ms = kafka_topic_number(cfg, t, "min.compaction.lag.ms"),
        .max_lag_ms = kafka_topic_number(cfg, t, "max.compaction.lag.ms"),
        .segment_ms = kafka_topic_number(cfg, t, "segment.ms"),
        .dirty_ratio = kafka_topic_fraction(t, "min.cleanable.dirty.ratio"),
        .segment_bytes =
            MAX_OF((uint64_t)kafka_topic_number(cfg, t, "segment.bytes"), topo_topic_segment_bytes(t)),
        .memory_bytes = (size_t)CONFIG_GET(cfg, log_cleaner_memory),
    };
}

/* Returns false if the topic must not be compacted now. */
static bool look_up_rules(const struct compacted *t, struct log_clean_rules *ret)
{
    struct server *s = t->cleaner->server;
    struct topo_pinned now;
    bool still;

    if (!topo_topic_pin_current(s->topology, s->partitions, slice_str(t->name), t->id, &now))
        return false;
    still = topo_topic_is_compacted(now.topic);
    if (still)
        *ret = rules_of(s->config, now.topic);
    topology_unpin(s->topology);
    return still;
}

/* A pass stops if changed settings retain records that it could remove. */
static bool may_continue(const struct compacted *t)
{
    struct log_clean_rules now;

    return look_up_rules(t, &now) && now.min_lag_ms <= t->rules.min_lag_ms &&
           now.delete_retention_ms <= t->rules.delete_retention_ms;
}

static bool pace(void *arg, size_t bytes)
{
    const struct compacted *t = arg;
    struct cleaner *c = t->cleaner;
    uint64_t now = clock_mono_us(), rate = (uint64_t)CONFIG_GET(c->server->config, log_cleaner_rate);

    c->paid_us = MAX_OF(c->paid_us, now - AHEAD_US) + (uint64_t)bytes * 1000000 / rate;
    return service_thread_sleep(&c->thread, c->paid_us > now + AHEAD_US ? c->paid_us : 0) && may_continue(t);
}

static bool collect_topic(const struct topo_topic *t, void *arg)
{
    struct topic_list *g = arg;
    struct compacted row = {.cleaner = g->cleaner, .id = t->id, .partitions = t->partitions};

    if (!topo_topic_is_compacted(t))
        return true;
    row.name = mem_strdup_slice(t->name);
    buf_put(&g->topics, &row, sizeof(row));
    return true;
}

static void clean_partition(struct server *s, struct compacted *t, uint32_t index)
{
    struct stream_place place = kafka_stream_place(s->kafka, t->id, slice_str(t->name), index, 0);
    struct partition *p = partitions_get(s->partitions, place.partition);
    enum partition_role role = partition_role(p);
    struct log_clean_result done;
    struct log *l;
    int err;

    if ((role != PARTITION_LEADER && role != PARTITION_FOLLOWER) || partition_state(p) != PARTITION_OPEN ||
        !look_up_rules(t, &t->rules) || stream_open_log(s->streams, &place, &l) != 0)
        return;
    t->rules.pace = pace;
    t->rules.arg = t;
    t->rules.now_ms = clock_wall_ms();
    t->rules.follower = role == PARTITION_FOLLOWER;
    err = log_clean(l, &t->rules, &done);
    log_close(l);
    metrics_add(METRIC_CLEANER_PASSES, done.passed);
    metrics_add(METRIC_CLEANER_REMOVED, done.records_removed);
    if (done.passed)
        diag_debug("a topic partition was compacted", "topic=%s index=%u removed=%llu bytes=%llu now=%llu",
                   t->name, index, (unsigned long long)done.records_removed,
                   (unsigned long long)done.bytes_before, (unsigned long long)done.bytes_after);
    if (err != 0 && err != ERR_AGAIN && err != ERR_CANCELLED && err != ERR_NOT_FOUND)
        DIAG_EVERY(DIAG_WARN, "a topic partition cannot be compacted", "topic=%s index=%u error=%s", t->name,
                   index, err_name(err));
}

static void clean_all(struct cleaner *c)
{
    struct server *s = c->server;
    struct topic_list g = {.cleaner = c};

    topo_each_topic(topology_pin(s->topology), collect_topic, &g);
    topology_unpin(s->topology);
    for (size_t at = 0; at < g.topics.len; at += sizeof(struct compacted)) {
        struct compacted *t = (struct compacted *)(void *)(g.topics.data + at);

        for (uint32_t i = 0; i < t->partitions && !service_thread_is_stopping(&c->thread); i++)
            clean_partition(s, t, i);
        mem_free(t->name);
    }
    buf_fini(&g.topics);
}

static uint64_t clean_if_due(void *arg)
{
    struct cleaner *c = arg;
    uint64_t now_us = clock_mono_us(), due_us;

    if (c->last_us == 0) {
        setpriority(PRIO_PROCESS, (id_t)gettid(), 10);
        c->last_us = now_us;
    }
    due_us = c->last_us + (uint64_t)CONFIG_GET(c->server->config, log_cleaner_interval_ms) * 1000;
    if (now_us < due_us)
        return MIN_OF(due_us, now_us + POLL_US);
    clean_all(c);
    c->last_us = clock_mono_us();
    return SERVICE_AGAIN;
}

struct cleaner *cleaner_start(struct server *s)
{
    struct cleaner *c = mem_zalloc(sizeof(*c));

    c->server = s;
    service_thread_init(&c->thread, "cleaner", clean_if_due, c);
    CHECK(service_thread_wake(&c->thread));
    return c;
}

void cleaner_stop(struct cleaner *c)
{
    if (c == NULL)
        return;
    service_thread_fini(&c->thread);
    mem_free(c);
}
