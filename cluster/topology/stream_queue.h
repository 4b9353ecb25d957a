/* Stream queues: a queue whose messages are a topic's. The topic's name follows from the queue's:
 *
 *   vhost "/", a name that Kafka allows      the same name
 *   any other                                amq.VHOST.NAME, other bytes written as _XX
 *
 * No queue's name begins with "amq.", and the escapes can be undone, so a topic has at most one
 * queue. A queue goes with its topic; a topic goes with its queue when the declaration made it. */
#ifndef GM_CLUSTER_TOPOLOGY_STREAM_QUEUE_H
#define GM_CLUSTER_TOPOLOGY_STREAM_QUEUE_H

#include "base/features.h"
#include "cluster/topology/topology.h"

enum { TOPO_STREAM_NAME_MAX = 249 };

/* In `text`; empty when it would be too long. */
struct slice topo_stream_topic_name(struct slice vhost, struct slice queue, char text[TOPO_STREAM_NAME_MAX]);
/* NULL: it is no stream queue. `q` NULL is fine. */
const struct topo_topic *topo_stream_topic(const struct topology *v, const struct topo_queue *q);
/* NULL: the topic has none. */
const struct topo_queue *topo_stream_queue(const struct topology *v, struct slice topic);

/* Of q: vhost, name, args, owns_topic; of t, when it is to be made: uuid, configs. ERR_EXISTS: there
 * is a queue of that name; ERR_MISMATCH: the topic is there and was to be made, or the reverse;
 * ERR_NOT_FOUND: no such vhost; ERR_INVALID. */
void topo_cmd_stream_declare(struct buf *out, const struct topo_queue *q, const struct topo_topic *t);

#endif
