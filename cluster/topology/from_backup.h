/* The topology of a backup becomes that of a new cluster, which has one node and another identity: nodes of
 * the two refuse each other. Without a running store; one thread. */
#ifndef GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H
#define GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H

#include "cluster/topology/identity.h"
#include "cluster/topology/state.h"

/* Every partition is on the new node, at a later epoch. What is not durable goes, as when a standalone node starts
 * again. *ret: the new node's identity. */
void topo_from_backup(struct topo_state *s, struct identity *ret);
/* Writes the state as the only contents of a new Raft log in `dir`. */
int topo_from_backup_write(const struct topology *v, const struct identity *id, const char *dir);

#endif
