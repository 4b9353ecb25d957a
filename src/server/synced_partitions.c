#include "server/synced_partitions.h"

#include "cluster/topology/redis_stream_topic.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/policy.h"
#include "queue/queue.h"

struct marking {
    const struct topology *view;
    bool *synced;
};

static bool mark_queue(const struct topo_queue *q, void *arg)
{
    const struct marking *m = arg;
    struct topo_queue effective;
    struct queue_spec spec;
    struct buf space = {0};

    if (!q->durable || q->exclusive || q->stream || m->synced[q->partition])
        return true;
    effective = amqp_queue_effective(m->view, q, &space);
    amqp_queue_spec(&effective, &spec);
    m->synced[q->partition] = spec.ack_level == LOG_ACK_SYNCED;
    buf_fini(&space);
    return true;
}

static bool mark_topic(const struct topo_topic *t, void *arg)
{
    const struct marking *m = arg;

    if (!topo_topic_acks_synced(t))
        return true;
    for (uint32_t i = 0; i < t->partitions; i++)
        m->synced[topo_topic_home(t, i)] = true;
    return true;
}

void server_mark_synced_partitions(const struct topology *v, bool *synced)
{
    struct marking m = {v, synced};

    if (topo_config_is(v, "log.fsync", "always") || topo_kv_acks_synced(v) || topo_logs_ack_synced(v)) {
        for (uint32_t i = 0; i < v->total_partitions; i++)
            synced[i] = true;
        return;
    }
    topo_each_queue_and_hidden(v, mark_queue, &m);
    topo_each_topic(v, mark_topic, &m);
}
