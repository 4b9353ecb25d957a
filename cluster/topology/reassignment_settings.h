/* Administrator controls for reassignments: throttle, hold and decommissioning. Each is a topology setting,
 * so it survives restarts and controller changes:
 *
 *   moves.throttle        be64 bytes per second
 *   moves.hold            be32 next node id | u8 1: all partitions | be32 partition ...
 *   moves.retire.<node>   be32 successor
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_MOVE_SETTINGS_H
#define GM_CLUSTER_TOPOLOGY_MOVE_SETTINGS_H

#include "cluster/topology/topology.h"

/* Each node's send limit for replicas being added, in bytes per second; 0: no limit. */
uint64_t topo_throttle(const struct topology *v);
/* The lower of that and the node's Kafka config TOPO_LEADER_RATE; 0: neither is set. */
uint64_t topo_node_throttle(const struct topology *v, uint32_t node);
#define TOPO_LEADER_RATE "leader.replication.throttled.rate"
#define TOPO_FOLLOWER_RATE "follower.replication.throttled.rate"
void topo_cmd_throttle(struct buf *out, uint64_t bytes_per_s);

/* Partitions whose reassignments were cancelled are on hold: rebalancing skips their replicas until the hold
 * is released or another node joins. Flags them in `ret` (total_partitions entries) and returns their
 * count. */
uint32_t topo_held(const struct topology *v, bool *ret);
#define TOPO_HOLD_ALL UINT32_MAX
void topo_cmd_hold(struct buf *out, const struct topology *v,
                   uint32_t partition);      /* adds to the holds in `v` */
void topo_cmd_hold_release(struct buf *out); /* ERR_NOT_FOUND */

/* A retiring node is drained (TOPO_DRAIN_REPLICAS) and then removed by the controller. Its replicas move to
 * its successor, or to any node if that is 0. */
bool topo_retires(const struct topology *v, uint32_t node, uint32_t *ret_successor);
void topo_cmd_retire(struct buf *out, uint32_t node, uint32_t successor);
void topo_cmd_retire_end(struct buf *out, uint32_t node); /* ERR_NOT_FOUND */
/* Each node that has the setting, also one that was removed since. */
void topo_each_retirement(const struct topology *v, void (*fn)(uint32_t node, void *arg), void *arg);

/* Prefix of the TOPOLOGY_FAILED text on a removed node. */
#define TOPO_REMOVED_TEXT                                                                                    \
    "this node was removed from its cluster; to bring it back, start it with an empty data directory"

#endif
