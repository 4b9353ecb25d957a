/* Topics and exchanges that carry Redis keys: shared streams, sinks and the targets of captures.
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_KEY_BRIDGE_H
#define GM_CLUSTER_TOPOLOGY_ACL_KEY_BRIDGE_H

#include "cluster/topology/acl/access.h"

/* Whether the topic or exchange of `q` carries keys for whose glob `test` is true; NULL: any keys.
 * With q->by_redis a shared stream's own key is left out. */
bool key_bridge_any(const struct topology *v, const struct access_question *q,
                    bool (*test)(struct slice glob, const void *arg), const void *arg);
/* Whether a rule for topics matches one that carries keys. */
bool key_bridge_matches_rule(const struct topology *v, const struct topo_rule *rule);
bool key_bridge_exists(const struct topology *v);
/* Whether a setting of the topology defines a sink or a capture. */
bool key_bridge_is_setting(struct slice name);

#endif
