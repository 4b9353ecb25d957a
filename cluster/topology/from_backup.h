/* Converts a backup's topology into that of a new cluster. It gets a new identity, so nodes of
 * the old and new cluster reject each other. Single-threaded; no store is running. */
#ifndef GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H
#define GM_CLUSTER_TOPOLOGY_FROM_BACKUP_H

#include "cluster/topology/identity.h"
#include "cluster/topology/state.h"

/* Places every partition on the new node, at a later epoch. Drops non-durable objects, as a restart of a
 * standalone node does. Sets *ret to the new node's identity. */
void topo_from_backup(struct topo_state *s, struct identity *ret);

enum { RESTORE_NODES_MAX = 64 };
/* One node's part of a restore onto several nodes. */
struct restore_part {
    unsigned index, count; /* from 0 */
    uint8_t cluster_id[16];
};
/* The same for `count` nodes, among which it spreads the replicas. The state does not depend on the index, nor on
 * time or chance, because the nodes never compare their first snapshots. */
void topo_from_backup_part(struct topo_state *s, const struct restore_part *part, struct identity *ret);
/* Writes the state as the only contents of a new Raft log in `dir`. */
int topo_from_backup_write(const struct topology *v, const struct identity *id, const char *dir);

#endif
