/* The log cleaner (nice 10). Every log.cleaner_interval, it rolls and compacts this node's replicas of topics
 * and erases their deleted records (src/log/topic_compaction.h). Every log.erase_interval, it erases deleted keys and
 * settled messages. It also expires the group offsets of deleted records. A rate-limited pass may take minutes, so
 * it has its own thread. */
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/topology/topic_cleanup_policy.h"
#include "cluster/topology/topic_segment_size.h"
#include "log/shared_body.h"
#include "log/topic_compaction.h"
#include "partition/erase.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/offset_expiry.h"
#include "protocols/kafka/session.h"
#include "server/erase_messages.h"
#include "server/internal.h"
#include "server/status/kafka_groups.h"

#define AHEAD_US 20000   /* how far it may run ahead of its rate before it sleeps */
#define POLL_US 1000000  /* how often to check whether the interval has changed */
#define SEALED_US 200000 /* for the janitor to checksum the segments that a round has sealed */
#define OFFSETS_EVERY 40 /* rounds: ten minutes by default */

#define COUNT_REFS_RETRY_US 60000000

struct cleaner {
    struct server *server; /* borrowed */
    struct service_thread thread;
    uint64_t last_us;   /* end of the last round; 0: the thread has not run yet */
    uint64_t paid_us;   /* when the I/O done so far is within the rate limit */
    uint64_t erased_us; /* start of the last erasure of keys and messages */
    uint64_t rounds;
    int64_t erase_interval_ms;
    struct message_eraser messages;
    uint64_t count_refs_us; /* no attempt before */
    struct map logs;        /* during a round: the ids of this node's topic logs */
};

struct cleaned_topic {
    struct cleaner *cleaner; /* borrowed */
    uint64_t id;
    char *name; /* owned */
    uint32_t partitions;
    bool compacts;
    bool erase_again;             /* a segment was not ready */
    struct log_clean_rules rules; /* of the current pass */
};

struct topic_list {
    struct cleaner *cleaner;
    struct buf topics; /* struct cleaned_topic */
};

static struct log_clean_rules rules_of(const struct cleaner *c, const struct topo_topic *t)
{
    const struct config *cfg = c->server->config;

    return (struct log_clean_rules){
        .delete_retention_ms = kafka_topic_number(cfg, t, "delete.retention.ms"),
        .producer_idle_ms = cfg->kafka_producer_id_expiration_ms,
        .min_lag_ms = kafka_topic_number(cfg, t, "min.compaction.lag.ms"),
        .max_lag_ms = kafka_topic_number(cfg, t, "max.compaction.lag.ms"),
        .segment_ms = kafka_topic_number(cfg, t, "segment.ms"),
        .erase_interval_ms = c->erase_interval_ms,
        .dirty_ratio = kafka_topic_fraction(t, "min.cleanable.dirty.ratio"),
        .segment_bytes =
            MAX_OF((uint64_t)kafka_topic_number(cfg, t, "segment.bytes"), topo_topic_segment_bytes(t)),
        .memory_bytes = (size_t)CONFIG_GET(cfg, log_cleaner_memory),
    };
}

/* Returns false if the topic must not be compacted now. */
static bool look_up_rules(const struct cleaned_topic *t, struct log_clean_rules *ret)
{
    struct server *s = t->cleaner->server;
    struct topo_pinned now;
    bool still;

    if (!topo_topic_pin_current(s->topology, s->partitions, slice_str(t->name), t->id, &now))
        return false;
    still = topo_topic_is_compacted(now.topic);
    if (still)
        *ret = rules_of(t->cleaner, now.topic);
    topology_unpin(s->topology);
    return still;
}

/* A pass stops if changed settings retain records that it could remove. */
static bool may_continue(const struct cleaned_topic *t)
{
    struct log_clean_rules now;

    return look_up_rules(t, &now) && now.min_lag_ms <= t->rules.min_lag_ms &&
           now.delete_retention_ms <= t->rules.delete_retention_ms;
}

static bool limit_rate(void *arg, size_t bytes)
{
    struct cleaner *c = arg;
    uint64_t now = clock_mono_us(), rate = (uint64_t)CONFIG_GET(c->server->config, log_cleaner_rate);

    c->paid_us = MAX_OF(c->paid_us, now - AHEAD_US) + (uint64_t)bytes * 1000000 / rate;
    return service_thread_sleep(&c->thread, c->paid_us > now + AHEAD_US ? c->paid_us : 0);
}

static bool pace(void *arg, size_t bytes)
{
    const struct cleaned_topic *t = arg;

    return limit_rate(t->cleaner, bytes) && may_continue(t);
}

static bool collect_topic(const struct topo_topic *t, void *arg)
{
    struct topic_list *g = arg;
    struct cleaned_topic row = {.cleaner = g->cleaner,
                                .id = t->id,
                                .name = mem_strdup_slice(t->name),
                                .partitions = t->partitions,
                                .compacts = topo_topic_is_compacted(t),
                                .rules.segment_ms =
                                    kafka_topic_number(g->cleaner->server->config, t, "segment.ms")};

    buf_put(&g->topics, &row, sizeof(row));
    return true;
}

static void collect_log(void *logs, const char *dir, uint64_t log_id)
{
    if (strstr(dir, "/topic/") != NULL)
        (void)map_insert(logs, log_id, sizeof(struct map_slot));
}

/* NULL unless this node has a usable replica. */
static struct log *open_replica(struct server *s, const struct cleaned_topic *t, uint32_t index,
                                bool *ret_follower)
{
    struct stream_place place = kafka_stream_place(s->kafka, t->id, slice_str(t->name), index, 0);
    struct partition *p = partitions_get(s->partitions, place.partition);
    enum partition_role role = partition_role(p);
    struct log *l;

    *ret_follower = role == PARTITION_FOLLOWER;
    if ((role != PARTITION_LEADER && role != PARTITION_FOLLOWER) || partition_state(p) != PARTITION_OPEN)
        return NULL;
    return stream_open_log(s->streams, &place, &l) == 0 ? l : NULL;
}

static bool is_failure(int err)
{
    return err != 0 && err != ERR_AGAIN && err != ERR_BUSY && err != ERR_CANCELLED && err != ERR_NOT_FOUND;
}

static void erase_partition(struct server *s, struct cleaned_topic *t, uint32_t index)
{
    struct cleaner *c = t->cleaner;
    struct log_clean_rules rules = {.now_ms = clock_wall_ms(),
                                    .max_lag_ms = INT64_MAX,
                                    .segment_ms = t->rules.segment_ms,
                                    .erase_interval_ms = c->erase_interval_ms,
                                    .pace = limit_rate,
                                    .arg = c};
    uint64_t began_us = clock_mono_us();
    struct log_clean_result done;
    struct log *l;
    int err;

    /* stream/table.c defines the id. Opening an unused partition would make replication track it. */
    if (map_lookup(&c->logs, t->id << 20 | index) == NULL ||
        (l = open_replica(s, t, index, &rules.follower)) == NULL)
        return;
    err = log_erase_deleted(l, &rules, &done);
    log_close(l);
    t->erase_again |= err == ERR_BUSY;
    if (done.passed) /* sync rounds wait while a segment is replaced, so leave them half of the time */
        (void)service_thread_sleep(&c->thread, 2 * clock_mono_us() - began_us);
    if (is_failure(err))
        DIAG_EVERY(DIAG_WARN, "cannot roll a segment or erase deleted records", "topic=%s index=%u error=%s",
                   t->name, index, err_name(err));
}

static void clean_partition(struct server *s, struct cleaned_topic *t, uint32_t index)
{
    struct log_clean_result done;
    struct log *l;
    int err;

    if (!look_up_rules(t, &t->rules) || (l = open_replica(s, t, index, &t->rules.follower)) == NULL)
        return;
    t->rules.pace = pace;
    t->rules.arg = t;
    t->rules.now_ms = clock_wall_ms();
    err = log_clean(l, &t->rules, &done);
    log_close(l);
    metrics_add(METRIC_CLEANER_PASSES, done.passed);
    metrics_add(METRIC_CLEANER_REMOVED, done.records_removed);
    if (done.passed)
        diag_debug("a topic partition was compacted", "topic=%s index=%u removed=%llu bytes=%llu now=%llu",
                   t->name, index, (unsigned long long)done.records_removed,
                   (unsigned long long)done.bytes_before, (unsigned long long)done.bytes_after);
    if (is_failure(err))
        DIAG_EVERY(DIAG_WARN, "a topic partition cannot be compacted", "topic=%s index=%u error=%s", t->name,
                   index, err_name(err));
}

static void each_partition(struct cleaned_topic *t,
                           void (*fn)(struct server *, struct cleaned_topic *, uint32_t))
{
    for (uint32_t i = 0; i < t->partitions && !service_thread_is_stopping(&t->cleaner->thread); i++)
        fn(t->cleaner->server, t, i);
}

static void clean_all(struct cleaner *c)
{
    struct server *s = c->server;
    struct topic_list g = {.cleaner = c};
    struct cleaned_topic *topics;
    uint64_t sealed_us;
    size_t count;

    topo_each_topic(topology_pin(s->topology), collect_topic, &g);
    topology_unpin(s->topology);
    log_store_each(s->logs, collect_log, &c->logs);
    topics = (void *)g.topics.data;
    count = g.topics.len / sizeof(*topics);
    for (size_t i = 0; i < count; i++) {
        if (topics[i].compacts)
            each_partition(&topics[i], clean_partition);
        each_partition(&topics[i], erase_partition);
    }
    sealed_us = clock_mono_us() + SEALED_US;
    for (size_t i = 0; i < count; i++) {
        if (topics[i].erase_again && service_thread_sleep(&c->thread, sealed_us))
            each_partition(&topics[i], erase_partition);
        mem_free(topics[i].name);
    }
    map_fini(&c->logs);
    buf_fini(&g.topics);
}

/* Returns whether queues are left. */
static bool erase_if_due(struct cleaner *c, uint64_t now_us)
{
    uint64_t interval_us = (uint64_t)c->erase_interval_ms * 1000;

    if (interval_us != 0 && now_us - c->erased_us >= interval_us) {
        c->erased_us = now_us;
        partitions_erase_deleted(c->server->partitions);
        if (c->messages.queues.len == 0)
            message_eraser_begin(&c->messages);
    }
    if (c->messages.queues.len != 0)
        message_eraser_step(&c->messages);
    return c->messages.queues.len != 0;
}

static bool is_stopping(void *thread)
{
    return service_thread_is_stopping(thread);
}

static void count_body_refs(struct cleaner *c, uint64_t now_us)
{
    if (now_us >= c->count_refs_us && __atomic_load_n(&c->server->state, __ATOMIC_ACQUIRE) == SERVER_READY &&
        shared_bodies_count_refs(c->server->logs, is_stopping, &c->thread) != 0)
        c->count_refs_us = clock_mono_us() + COUNT_REFS_RETRY_US;
}

static uint64_t clean_if_due(void *arg)
{
    struct cleaner *c = arg;
    uint64_t now_us = clock_mono_us(), due_us;
    bool erasing;

    c->erase_interval_ms = CONFIG_GET(c->server->config, log_erase_interval_ms);
    if (c->last_us == 0) {
        setpriority(PRIO_PROCESS, (id_t)gettid(), 10);
        c->last_us = c->erased_us = now_us;
    }
    count_body_refs(c, now_us);
    erasing = erase_if_due(c, now_us);
    due_us = c->last_us + (uint64_t)CONFIG_GET(c->server->config, log_cleaner_interval_ms) * 1000;
    if (now_us < due_us)
        return erasing ? SERVICE_AGAIN : MIN_OF(due_us, now_us + POLL_US);
    clean_all(c);
    if (++c->rounds % OFFSETS_EVERY == 0 &&
        __atomic_load_n(&c->server->state, __ATOMIC_ACQUIRE) == SERVER_READY)
        kafka_expire_trimmed_offsets(c->server->kafka, clock_wall_ms(), server_groups_log_starts, c->server);
    c->last_us = clock_mono_us();
    return SERVICE_AGAIN;
}

struct cleaner *cleaner_start(struct server *s)
{
    struct cleaner *c = mem_zalloc(sizeof(*c));

    c->server = s;
    c->messages = (struct message_eraser){.server = s, .thread = &c->thread};
    service_thread_init(&c->thread, "cleaner", clean_if_due, c);
    CHECK(service_thread_wake(&c->thread));
    return c;
}

void cleaner_stop(struct cleaner *c)
{
    if (c == NULL)
        return;
    service_thread_fini(&c->thread);
    buf_fini(&c->messages.queues);
    mem_free(c);
}
