/* GOMSG status, partitions, topics, queues, version: what only looks. On the admin thread. */
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/identity.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_move.h"
#include "partition/cache_mode.h"
#include "partition/standby.h"
#include "protocols/amqp/amqp.h"
#include "queue/queue.h"
#include "queue/replica_size.h"
#include "server/findings/findings.h"
#include "server/internal.h"
#include "server/readiness.h"
#include "server/status/status.h"
#include "server/tiering/tiering.h"
#include "stream/stream.h"

json_t *admin_version(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    (void)s;
    (void)argc;
    (void)argv;
    (void)why;
    return json_pack("{s:s, s:i}", "gomsgd", PACKAGE_VERSION, "feature_level", EFFECT_LEVEL_MAX);
}

static json_t *listeners_json(struct server *s)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    json_t *a = json_object();

    for (unsigned i = 0; i < count; i++) {
        char protocol[32];
        json_t *list;

        snprintf(protocol, sizeof(protocol), "%s%s", s->listeners[i].protocol, s->listeners[i].tls ? "_tls" : "");
        list = json_object_get(a, protocol);
        if (list == NULL) {
            list = json_array();
            json_object_set_new(a, protocol, list);
        }
        json_array_append_new(list, json_string(listener_address(s->listeners[i].listener)));
    }
    return a;
}

static json_t *connection_counts(struct server *s)
{
    static const char *const protocols[] = {"resp", "kafka", "amqp", "ctl"};
    json_t *a = json_object();

    for (size_t i = 0; i < ARRAY_LEN(protocols); i++)
        json_object_set_new(a, protocols[i], json_integer(server_connections(s, protocols[i])));
    return a;
}

/* A node that has not reached its cluster shows the level of its data directory; a new one has level 1 there. */
static uint32_t feature_level(struct server *s, const struct topology *v)
{
    return v->level == 0 && log_store_level(s->logs) > 1 ? log_store_level(s->logs) : v->level;
}

json_t *admin_status(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v = topology_pin(s->topology);
    char cluster[33];
    uint64_t keys = 0, log_bytes = 0;
    unsigned failed = 0;
    struct log_store_stats stats;
    int health = log_store_health(s->logs);
    json_t *o;

    (void)argc;
    (void)argv;
    (void)why;
    identity_hex(v->cluster_id, cluster);
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition_info info;

        partition_info(partitions_get(s->partitions, i), &info);
        keys += info.keys;
        log_bytes += info.log_bytes;
        failed += info.state == PARTITION_FAILED;
    }
    log_store_stats(s->logs, &stats);
    o = json_pack("{s:s, s:s, s:i, s:s, s:s, s:i, s:I}", "state", server_state_text(s), "version", PACKAGE_VERSION, "node_id",
                  (int)topology_node_id(s->topology), "node_name", s->config->node_name, "cluster_id", cluster,
                  "feature_level", (int)feature_level(s, v), "uptime_seconds", (json_int_t)((clock_mono_us() - s->started_us) / 1000000));
    json_object_set_new(o, "listeners", listeners_json(s));
    json_object_set_new(o, "connections", connection_counts(s));
    json_object_set_new(o, "partitions", json_pack("{s:i, s:i, s:i}", "count", (int)partitions_count(s->partitions), "recovered",
                                                   (int)__atomic_load_n(&s->recovered, __ATOMIC_RELAXED), "failed", (int)failed));
    json_object_set_new(o, "keys", json_integer((json_int_t)keys));
    json_object_set_new(o, "topics", json_integer((json_int_t)v->topics.count));
    json_object_set_new(o, "queues", json_integer((json_int_t)v->queues.count));
    json_object_set_new(o, "memory_rss_bytes", json_integer((json_int_t)mem_rss()));
    json_object_set_new(
        o, "log", json_pack("{s:s, s:I, s:I, s:I, s:I, s:b}", "health", health == 0 ? "good" : err_text(health), "main_logs_bytes",
                            (json_int_t)log_bytes, "open_files", (json_int_t)stats.open_files, "sync_rounds",
                            (json_int_t)stats.sync_rounds, "disk_free_bytes", (json_int_t)stats.disk_free, "accepts_growth",
                            log_store_may_grow(s->logs)));
    topology_unpin(s->topology);
    findings_add_to_status(s, o);
    return o;
}

json_t *admin_partitions(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    static const char *const names[] = {"closed", "recovering", "open", "failed"};
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition_info info;

        partition_info(partitions_get(s->partitions, i), &info);
        json_array_append_new(
            rows, json_pack("{s:i, s:s, s:s, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "index", (int)i, "state", names[info.state],
                            "error", info.error == 0 ? "" : err_text(info.error), "keys", (json_int_t)info.keys, "log_start",
                            (json_int_t)info.log_start, "log_end", (json_int_t)info.log_end, "log_durable",
                            (json_int_t)info.log_durable, "log_bytes", (json_int_t)info.log_bytes, "snapshot",
                            (json_int_t)info.snapshot_start, "parked", (json_int_t)info.parked_total, "hold_max_us",
                            (json_int_t)info.snapshot_hold_max_us));
    }
    return rows;
}

/* What a replica's memory comes to: replicas that applied the same log up to the same offset have the same hash. Holds each partition's lock for as long as its keys take. */
json_t *admin_partitions_hash(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *rows = json_array();

    (void)argc;
    (void)argv;
    (void)why;
    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);
        struct partition_guard g;
        char hash[17];
        int64_t at;

        if (partition_state(p) != PARTITION_OPEN || partition_role(p) == PARTITION_NONE)
            continue;
        partition_enter_background(p, 0, &g);
        if (!partition_keys_are_current(p)) {
            (void)partition_leave(&g);
            continue;
        }
        at = partition_applied(p);
        snprintf(hash, sizeof(hash), "%016llx", (unsigned long long)kv_state_hash(partition_kv(p)));
        (void)partition_leave(&g); /* nothing was written */
        json_array_append_new(rows, json_pack("{s:i, s:i, s:I, s:s}", "partition", (int)i, "epoch", (int)log_last_epoch(partition_main_log(p)), "offset",
                                              (json_int_t)at, "hash", hash));
    }
    return rows;
}

/* ---- topics ---------------------------------------------------------------------------------------------------------------- */

struct names {
    struct buf bytes; /* of copies, so that the view need not be pinned while engines are asked */
    unsigned count;
};

static bool copy_topic(const struct topo_topic *t, void *arg)
{
    struct names *n = arg;
    char id[33];

    identity_hex(t->uuid, id);
    buf_put_lslice(&n->bytes, t->name);
    buf_put_uvarint(&n->bytes, t->id);
    buf_put_uvarint(&n->bytes, t->partitions);
    buf_put_lslice(&n->bytes, slice_str(id));
    n->count++;
    return true;
}

bool admin_topics(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    struct names n = {0};
    struct reader r;

    (void)only;
    (void)why;
    topo_each_topic(topology_pin(s->topology), copy_topic, &n);
    topology_unpin(s->topology);
    r = reader_of(buf_slice(&n.bytes));
    for (unsigned i = 0; i < n.count; i++) {
        struct stream_place place = {.topic = reader_lslice(&r)};
        uint32_t partitions;
        int64_t records = 0, bytes = 0;
        struct tier_usage tier = {0};
        struct slice uuid;

        place.topic_id = reader_uvarint(&r);
        partitions = (uint32_t)reader_uvarint(&r);
        uuid = reader_lslice(&r);
        for (uint32_t p = 0; p < partitions; p++) {
            struct stream *stream;

            place.index = p;
            place.partition = topo_topic_home_by_name(s->topology, place.topic, p);
            stream = stream_find(s->streams, place.topic_id, p);
            if (stream == NULL && (stream_bytes(s->streams, &place) == 0 || stream_open(s->streams, &place, &stream) < 0))
                continue;
            records += stream_high_watermark(stream) - stream_start(stream);
            bytes += (int64_t)log_bytes(stream_log(stream));
            tiering_add_usage(s, stream, &tier);
            stream_unref(stream);
        }
        row_stream_add(rows, json_pack("{s:o, s:i, s:I, s:I, s:o, s:s, s:I, s:I}", "name", admin_json_slice(place.topic), "partitions",
                                       (int)partitions, "records", (json_int_t)records, "bytes", (json_int_t)bytes, "id",
                                       admin_json_slice(uuid), "error", "", "remote_bytes", (json_int_t)tier.remote_bytes,
                                       "upload_lag_bytes", (json_int_t)tier.lag_bytes));
    }
    buf_fini(&n.bytes);
    return true;
}

/* ---- queues ----------------------------------------------------------------------------------------------------------------- */

static bool copy_queue(const struct topo_queue *q, void *arg)
{
    struct names *n = arg;

    buf_put_uvarint(&n->bytes, q->id);
    n->count++;
    return true;
}

/* Under the partition's lock. */
static int measure_on_standby(struct server *s, struct partition *p, uint64_t id, uint64_t *ret_messages, uint64_t *ret_bytes)
{
    const struct topo_queue *q = topo_queue_by_id(topology_view(s->topology), id);

    if (q == NULL || !topo_queue_is_on_disk(q))
        return 0;
    *ret_bytes = queue_replica_bytes(partition_queues(p), id);
    return queue_replica_messages(partition_queues(p), id, ret_messages);
}

/* Entered; this thread may wait while it is opened, but opens none that was deleted meanwhile. */
static int open_for_looking(struct server *s, struct partition_guard *g, uint64_t id, struct queue **ret)
{
    struct partition *p = g->p;

    for (;;) {
        int err = amqp_queue_open_in(topology_view(s->topology), partition_queues(p), id, clock_wall_ms(), ret);

        if (err != ERR_AGAIN || partition_role(p) != PARTITION_LEADER)
            return err;
        (void)partition_leave(g);
        usleep(2000);
        partition_enter_background(p, PARTITION_NO_KEYS, g);
    }
}

static json_t *queue_row(struct server *s, uint64_t id)
{
    const struct topo_queue *q = topo_queue_by_id(topology_pin(s->topology), id);
    struct queue_info info = {0};
    struct partition_guard g;
    struct queue *engine;
    char flags[4] = "", led[48] = "";
    json_t *row = NULL;
    uint64_t bytes = 0;
    int err = 0;

    if (q == NULL)
        goto gone;
    if (q->stream) {
        strcat(flags, "S");
        if (!amqp_stream_size(s->amqp, topology_view(s->topology), q, &info.ready, &bytes))
            snprintf(led, sizeof(led), "not all of it is led here");
        goto counted;
    }
    partition_enter_background(partitions_get(s->partitions, q->partition), PARTITION_NO_KEYS, &g);
    engine = queue_find(partition_queues(g.p), id);
    if (engine == NULL && partition_role(g.p) == PARTITION_LEADER)
        err = open_for_looking(s, &g, id, &engine);
    else if (engine == NULL && partition_leads_standby(g.p))
        err = measure_on_standby(s, g.p, id, &info.ready, &bytes);
    else if (engine == NULL && topo_partition_at(topology_view(s->topology), q->partition)->leader == 0)
        snprintf(led, sizeof(led), "its partition has no leader");
    else if (engine == NULL) /* a follower's copy is not opened: what is in it is the leader's business */
        snprintf(led, sizeof(led), "led by node %u", topo_partition_at(topology_view(s->topology), q->partition)->leader);
    if (engine != NULL) {
        queue_info(engine, &info);
        bytes = log_bytes(queue_log(engine));
    }
    partition_leave(&g);
counted:
    if (q->durable)
        strcat(flags, "D");
    if (q->exclusive)
        strcat(flags, "X");
    if (q->auto_delete)
        strcat(flags, "A");
    row = json_pack("{s:o, s:o, s:I, s:I, s:I, s:I, s:s, s:i, s:s, s:I}", "vhost", admin_json_slice(q->vhost), "name",
                    admin_json_slice(q->name), "ready", (json_int_t)info.ready, "unacked", (json_int_t)info.unacked, "consumers",
                    (json_int_t)info.consumers, "bytes", (json_int_t)bytes, "flags", flags, "partition",
                    (int)topo_queue_home(topology_view(s->topology), q), "error", err == 0 ? led : err_text(err), "dead_letters", (json_int_t)info.letters);
    json_object_set_new(row, "id", json_integer((json_int_t)id));
    json_object_set_new(row, "type", admin_json_slice(api_queue_type(q)));
    json_object_set_new(row, "leader", json_integer(api_node_of_queue(s, topology_view(s->topology), q)));
gone:
    topology_unpin(s->topology);
    return row;
}

bool admin_queues(struct server *s, struct slice only, struct row_stream *rows, struct buf *why)
{
    struct names n = {0};
    struct reader r;
    const struct topology *v = topology_pin(s->topology);

    if (only.data != NULL && topo_vhost_find(v, only) == NULL) {
        topology_unpin(s->topology);
        buf_put_str(why, "no such virtual host");
        return false;
    }
    topo_each_queue(v, only, copy_queue, &n);
    topology_unpin(s->topology);
    r = reader_of(buf_slice(&n.bytes));
    for (unsigned i = 0; i < n.count; i++) {
        json_t *row = queue_row(s, reader_uvarint(&r));

        if (row != NULL)
            row_stream_add(rows, row);
    }
    buf_fini(&n.bytes);
    return true;
}
