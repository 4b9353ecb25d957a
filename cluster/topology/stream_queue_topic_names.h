/* Maps RabbitMQ stream queues to the topics that store their messages. The topic name is derived from the
 * queue name:
 *
 *   vhost "/", a name that Kafka allows      the same name
 *   any other                                amq.VHOST.NAME, other bytes written as _XX
 *
 * No queue name begins with "amq." and the escaping is reversible, so a topic has at most one queue. Deleting
 * a topic deletes its queue. Deleting a queue deletes the topic if the queue's declaration created it. */
#ifndef GM_CLUSTER_TOPOLOGY_STREAM_QUEUE_TOPIC_NAMES_H
#define GM_CLUSTER_TOPOLOGY_STREAM_QUEUE_TOPIC_NAMES_H

#include "base/features.h"
#include "cluster/topology/topology.h"

enum { TOPO_STREAM_NAME_MAX = 249 };

/* Writes the name to `text`. Returns an empty slice if it is too long. */
struct slice topo_stream_topic_name(struct slice vhost, struct slice queue, char text[TOPO_STREAM_NAME_MAX]);
/* Returns NULL if `q` is NULL or not a stream queue. */
const struct topo_topic *topo_stream_topic(const struct topology *v, const struct topo_queue *q);
/* NULL: the topic has none. */
const struct topo_queue *topo_stream_queue(const struct topology *v, struct slice topic);

/* Uses vhost, name, args and owns_topic of `q`, and uuid and configs of `t` if the topic is to be created.
 * ERR_EXISTS: the queue name is taken; ERR_MISMATCH: the topic exists but was to be created, or the reverse;
 * ERR_NOT_FOUND: no such vhost; ERR_INVALID. */
void topo_cmd_stream_declare(struct buf *out, const struct topo_queue *q, const struct topo_topic *t);

#endif
