/* Finds topics and exchanges that expose Redis keys: topic-backed streams, sinks and capture targets. Pure;
 * any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_KEY_EXPOSURE_H
#define GM_CLUSTER_TOPOLOGY_ACL_KEY_EXPOSURE_H

#include "cluster/topology/acl/access.h"

/* Whether the topic or exchange of `q` carries keys whose glob passes `test` (any keys if `test` is NULL).
 * With q->by_redis, a topic-backed stream's own key is ignored. */
bool key_bridge_any(const struct topology *v, const struct access_request *q,
                    bool (*test)(struct slice glob, const void *arg), const void *arg);
/* Whether a rule for topics matches one that carries keys. */
bool key_bridge_matches_rule(const struct topology *v, const struct topo_rule *rule);
bool key_bridge_exists(const struct topology *v);
/* Whether a setting of the topology defines a sink or a capture. */
bool key_bridge_is_setting(struct slice name);

#endif
