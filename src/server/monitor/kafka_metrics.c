/* kafka_* metrics, named as in kafka_exporter and, for some broker metrics, the JMX exporter. A leader
 * reports its topic partitions. The controller reports nodes, topics and leaderless partitions. */
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_segment_size.h"
#include "metrics/metrics.h"
#include "metrics/prometheus_format.h"
#include "partition/purpose.h"
#include "partition/standby.h"
#include "server/monitor/monitor.h"

static bool is_controller(struct server *s)
{
    return topology_is_leading(s->topology) && server_has_majority(s);
}

static bool count_broker(const struct topo_node *n, void *arg)
{
    *(double *)arg += n->state == TOPO_NODE_ACTIVE || n->state == TOPO_NODE_DRAINING;
    return true;
}

void monitor_put_kafka(struct server *s, struct buf *out)
{
    struct metrics_scalar brokers = {"kafka_brokers", "Active nodes; reported by the controller", 0};
    const struct metrics_scalar figures[] = {
        {"kafka_server_brokertopicmetrics_messagesin_total", "Records produced to topics",
         (double)metrics_read(METRIC_STREAM_MESSAGES_IN)},
        {"kafka_server_brokertopicmetrics_bytesin_total", "Bytes of record batches produced to topics",
         (double)metrics_read(METRIC_STREAM_BYTES_IN)},
        {"kafka_server_brokertopicmetrics_bytesout_total", "Bytes of record batches fetched from topics",
         (double)metrics_read(METRIC_STREAM_BYTES_OUT)},
        {"kafka_controller_kafkacontroller_activecontrollercount", "1 on the controller", is_controller(s)},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
    if (!is_controller(s))
        return;
    topo_each_node(topology_pin(s->topology), count_broker, &brokers.value);
    topology_unpin(s->topology);
    metrics_put_scalars(out, &brokers, 1);
}

/* ---- on the collector thread ---- */

enum { CURRENT, OLDEST, LEADER, PREFERRED, REPLICAS, IN_SYNC, UNDER_REPLICATED, COLUMNS };

static const struct metrics_column partition_columns[] = {
    [CURRENT] = {"kafka_topic_partition_current_offset", "The high watermark"},
    [OLDEST] = {"kafka_topic_partition_oldest_offset", "The log start offset"},
    [LEADER] = {"kafka_topic_partition_leader", "The id of the node that leads; -1: none"},
    [PREFERRED] = {"kafka_topic_partition_leader_is_preferred", "1 if the first replica leads"},
    [REPLICAS] = {"kafka_topic_partition_replicas", "Replicas"},
    [IN_SYNC] = {"kafka_topic_partition_in_sync_replica", "Replicas that are in sync"},
    [UNDER_REPLICATED] = {"kafka_topic_partition_under_replicated_partition",
                          "1 if a replica is not in sync"},
};
static const struct metrics_column topic_column = {"kafka_topic_partitions", "Partitions of a topic"};

struct topics {
    struct server *server;
    const struct topology *view;
    uint32_t node;
    bool controls;
    struct metrics_table topics, partitions;
    uint64_t held, led, under_replicated, offline; /* topic partitions */
};

/* A standalone node may have no records of partitions. */
static struct topo_partition record_of(const struct topics *all, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(all->view, partition);

    if (p != NULL && server_is_clustered(all->server))
        return *p;
    return (struct topo_partition){
        .leader = all->node, .replica_count = 1, .insync = 1, .members = {all->node}};
}

static void read_offsets(struct server *s, const struct topo_topic *t, struct stream_place *place,
                         int64_t row[COLUMNS])
{
    struct stream *stream;

    place->segment_bytes = topo_topic_segment_bytes(t);
    place->epoch = partition_epoch(partitions_get(s->partitions, place->partition));
    if (!partition_may(partitions_get(s->partitions, place->partition), TO_MEASURE_TOPICS) ||
        !monitor_is_serving(s) || stream_open(s->streams, place, &stream) < 0)
        return;
    row[CURRENT] = stream_high_watermark(stream);
    row[OLDEST] = stream_start(stream);
    stream_unref(stream);
}

static void add_partition(struct topics *all, const struct topo_topic *t, uint32_t index)
{
    struct stream_place place = {t->id, t->name, index, .partition = topo_topic_home(t, index)};
    struct topo_partition p = record_of(all, place.partition);
    int64_t replicas = p.replica_count, in_sync = topo_insync(&p).count;
    int64_t row[COLUMNS] = {[CURRENT] = METRICS_NO_VALUE,
                            [OLDEST] = METRICS_NO_VALUE,
                            [LEADER] = p.leader != 0 ? (int64_t)p.leader : -1,
                            [PREFERRED] = p.leader == p.members[0],
                            [REPLICAS] = replicas,
                            [IN_SYNC] = in_sync,
                            [UNDER_REPLICATED] = in_sync < replicas};
    bool leads = p.leader == all->node && monitor_leads(all->server, place.partition);
    bool offline = p.leader == 0 && all->controls;

    all->held += topo_is_replica(&p, all->node);
    all->led += leads;
    all->under_replicated += leads && in_sync < replicas;
    all->offline += offline;
    if (!(leads || offline) || !metrics_table_has_room(&all->partitions))
        return;
    if (leads)
        read_offsets(all->server, t, &place, row);
    metrics_put_label(&all->partitions.labels, "topic", t->name);
    metrics_put_label_number(&all->partitions.labels, "partition", index);
    metrics_table_add(&all->partitions, row);
}

static bool add_topic(const struct topo_topic *t, void *arg)
{
    struct topics *all = arg;

    if (all->controls && metrics_table_has_room(&all->topics)) {
        metrics_put_label(&all->topics.labels, "topic", t->name);
        metrics_table_add(&all->topics, &(int64_t){t->partitions});
    }
    for (uint32_t i = 0; i < t->partitions; i++)
        add_partition(all, t, i);
    return true;
}

static void put_sums(const struct topics *all, struct buf *out)
{
    const struct metrics_scalar figures[] = {
        {"kafka_server_replicamanager_partitioncount", "Topic partitions with a replica here",
         (double)all->held},
        {"kafka_server_replicamanager_leadercount", "Topic partitions led here", (double)all->led},
        {"kafka_server_replicamanager_underreplicatedpartitions",
         "Under-replicated topic partitions led here", (double)all->under_replicated},
        {"kafka_controller_kafkacontroller_offlinepartitionscount",
         "On the controller: topic partitions without a leader", (double)all->offline},
    };

    metrics_put_scalars(out, figures, ARRAY_LEN(figures));
}

void monitor_collect_kafka(struct server *s, struct monitor_result *f)
{
    struct topics all = {
        .server = s,
        .view = topology_pin(s->topology),
        .node = topology_node_id(s->topology),
        .controls = is_controller(s),
        .topics = {.columns = &topic_column, .column_count = 1, .rows_max = f->objects_max},
        .partitions = {.columns = partition_columns, .column_count = COLUMNS, .rows_max = f->objects_max},
    };

    topo_each_topic(all.view, add_topic, &all);
    topology_unpin(s->topology);
    put_sums(&all, &f->text);
    f->omitted[MONITOR_TOPICS] = all.topics.omitted;
    f->omitted[MONITOR_PARTITIONS] = all.partitions.omitted;
    metrics_table_put(&all.topics, &f->text);
    metrics_table_put(&all.partitions, &f->text);
}
