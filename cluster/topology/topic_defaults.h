/* Dynamic topic defaults (KIP-226), from level 7 on.
 *
 *   kafka_broker.0    cluster-wide defaults, as pairs keyed by topic config name
 *   kafka_broker.ID   one node's defaults, which take precedence on that node
 *
 * Each topic in a view includes the defaults that apply to it, so all protocols find them with its own
 * settings. Defaults are meant for Kafka topics and must not delete data from other kinds:
 *
 *   created by a stream queue, or internal        inherits nothing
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
/* Whether nodes other than the leader use this setting. If so, a multi-node cluster has no per-node values
 * for it. */
bool topo_default_is_common(struct slice key);
bool topo_topic_has_sink(const struct topology *v, const struct topo_topic *t);
/* Computes t->inherited (stored in `space`) and t->spared for that node. */
void topo_topic_inherit(const struct topology *v, uint32_t node, struct topo_topic *t, struct buf *space);

struct topo_state;
/* Makes the state's topics inherit that node's defaults; 0 if it has no id yet. Call on the state's
 * thread. */
void topo_defaults_set_self(struct topo_state *s, uint32_t node);

#endif
