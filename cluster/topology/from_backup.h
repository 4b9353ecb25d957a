/* Converts a backup's topology into that of a new single-node cluster. It gets a new identity, so nodes of
 * the old and new cluster reject each other. Single-threaded; no store is running. */
#ifndef GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H
#define GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H

#include "cluster/topology/identity.h"
#include "cluster/topology/state.h"

/* Places every partition on the new node, at a later epoch. Drops non-durable objects, as a restart of a
 * standalone node does. Sets *ret to the new node's identity. */
void topo_from_backup(struct topo_state *s, struct identity *ret);
/* Writes the state as the only contents of a new Raft log in `dir`. */
int topo_from_backup_write(const struct topology *v, const struct identity *id, const char *dir);

#endif
