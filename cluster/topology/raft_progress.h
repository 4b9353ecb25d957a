/* RAFT_PROGRESS: the state of the Raft group as its leader sees it. Only the leader knows the members'
 * progress. The request is empty. All fields of the answer are varints:
 *
 *   leader | term | commit | count | count x (node | voter | match | signed ms since last heard) */
#ifndef GM_CLUSTER_TOPOLOGY_RAFT_PROGRESS_H
#define GM_CLUSTER_TOPOLOGY_RAFT_PROGRESS_H

#include "cluster/bus/bus.h"
#include "cluster/topology/topology.h"

/* Its argument is the topology store. */
bus_handler raft_progress_handle;
/* Fills in the fields of the answer and zeroes the others. ERR_MALFORMED. */
int raft_progress_decode(struct slice answer, struct topology_group *ret);

#endif
