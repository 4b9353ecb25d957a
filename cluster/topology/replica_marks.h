/* A flag for each replica, stored as one setting per node: `<prefix><node id>` has bit i % 8 of byte i / 8
 * set if the node's replica of partition i is marked. A node without marks has no setting. */
#ifndef GM_TOPOLOGY_REPLICA_MARKS_H
#define GM_TOPOLOGY_REPLICA_MARKS_H

#include "cluster/topology/topology.h"

struct topo_state;

bool topo_marks_has(const struct topology *v, const char *prefix, uint32_t node, uint32_t partition);
/* Replaces all marks of a node. */
void topo_marks_set(struct topo_state *s, const char *prefix, uint32_t node,
                    bool (*is_marked)(const struct topo_partition *p, uint32_t node));
void topo_marks_remove(struct topo_state *s, const char *prefix, uint32_t node, uint32_t partition);

#endif
