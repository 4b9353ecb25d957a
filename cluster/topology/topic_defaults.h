/* Defaults of topics that are set while the cluster runs (KIP-226), from level 7 on.
 *
 *   kafka_broker.0    the cluster's, as pairs under the names that a topic has for them
 *   kafka_broker.ID   one node's, which win on that node
 *
 * Each topic of a view carries those that hold for it, so all protocols find them beside the
 * topic's own settings. A default is meant for Kafka's topics, and takes no data from others:
 *
 *   made by a stream queue, or the server's own   inherits nothing
 *   a Redis stream                                inherits no cleanup.policy, and is `spared`
 *   a sink, or the target of a capture            inherits no compaction, and is `spared`
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_TOPIC_DEFAULTS_H
#define GM_CLUSTER_TOPOLOGY_TOPIC_DEFAULTS_H

#include "base/features.h"
#include "cluster/topology/topology.h"

#define TOPO_SINK_SETTING "keys.sink." /* and the topic's id in 16 hex digits */

enum { TOPO_ALL_NODES = 0, TOPO_DEFAULTS_NAME = 32 };

struct slice topo_defaults_name(uint32_t node, char text[TOPO_DEFAULTS_NAME]);
struct slice topo_defaults(const struct topology *v, uint32_t node);
/* Other nodes than the leader act on it, so one of several nodes has no value of its own. */
bool topo_default_is_common(struct slice key);
/* Fills in t->inherited, which then lies in `space`, and t->spared, as they are on that node. */
void topo_topic_inherit(const struct topology *v, uint32_t node, struct topo_topic *t, struct buf *space);

struct topo_state;
/* The state's topics inherit as on that node from now on. 0: it has no id yet. On the state's thread. */
void topo_defaults_set_self(struct topo_state *s, uint32_t node);

#endif
