/* What an administrator said about moves. Each is a setting of the topology, so that it outlives restarts and
 * changes of the controller:
 *
 *   moves.throttle        be64 bytes a second
 *   moves.hold            be32 next node id | u8 1: all partitions | be32 partition ...
 *   moves.retire.<node>   be32 successor
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_MOVES_H
#define GM_CLUSTER_TOPOLOGY_MOVES_H

#include "cluster/topology/topology.h"

/* What each node sends to replicas that are being added, in bytes a second; 0: no limit. */
uint64_t topo_throttle(const struct topology *v);
void topo_cmd_throttle(struct buf *out, uint64_t bytes_per_s);

/* Partitions whose moves were cancelled are held: balance leaves their replicas alone, until the hold is
 * released or another node joins. Marks them in `ret`, which has total_partitions; returns how many. */
uint32_t topo_held(const struct topology *v, bool *ret);
#define TOPO_HOLD_ALL UINT32_MAX
void topo_cmd_hold(struct buf *out, const struct topology *v, uint32_t partition); /* beside those of `v` */
void topo_cmd_hold_release(struct buf *out);                                       /* ERR_NOT_FOUND */

/* A node retires: it is emptied (TOPO_DRAIN_REPLICAS), and then the controller removes it. Its replicas go to
 * its successor; 0: to any. */
bool topo_retires(const struct topology *v, uint32_t node, uint32_t *ret_successor);
void topo_cmd_retire(struct buf *out, uint32_t node, uint32_t successor);
void topo_cmd_retire_end(struct buf *out, uint32_t node); /* ERR_NOT_FOUND */
/* Each node that has the setting, also one that was removed since. */
void topo_each_retirement(const struct topology *v, void (*fn)(uint32_t node, void *arg), void *arg);

/* How the text of TOPOLOGY_FAILED begins on a node that was removed. */
#define TOPO_REMOVED_TEXT                                                                                    \
    "this node was removed from its cluster; to bring it back, start it with an empty data directory"

#endif
