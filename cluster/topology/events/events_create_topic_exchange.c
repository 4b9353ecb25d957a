/* Builds the commands that create the topology events topic and exchange when a client first requests
 * them. */
#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/events/events.h"

/* A single partition preserves order. There is no time-based retention, because a new leader resumes from the
 * last record. */
void topo_events_topic_command(struct buf *out)
{
    static const char *const pairs[] = {"retention.bytes", "67108864", "retention.ms", "-1",
                                        "segment.bytes",   "16777216"};
    struct topo_topic topic = {.name = EVENTS_TOPIC, .partitions = 1, .replication_factor = -1};
    struct buf configs = {0};

    for (size_t i = 0; i < ARRAY_LEN(pairs); i++)
        buf_put_lslice(&configs, slice_str(pairs[i]));
    topic.configs = buf_slice(&configs);
    rand_secure(topic.uuid, sizeof(topic.uuid));
    topo_cmd_topic_create(out, &topic);
    buf_fini(&configs);
}

void topo_events_exchange_command(struct buf *out)
{
    struct topo_exchange exchange = {.vhost = EVENTS_VHOST,
                                     .name = EVENTS_EXCHANGE,
                                     .type = TOPO_TOPIC,
                                     .durable = true,
                                     .internal = true};

    topo_cmd_exchange_declare(out, &exchange);
}
