/* The part of a shovel or federation parameter (server/shovel/stored.h) that the state machine uses. Its text
 * begins with OWNED_PARAMETER_PREFIX and one digit, the flags. owner.principal is an array of bytes. */
#ifndef GM_CLUSTER_TOPOLOGY_OWNED_PARAMETER_H
#define GM_CLUSTER_TOPOLOGY_OWNED_PARAMETER_H

#define OWNED_PARAMETER_PREFIX SLICE_LIT(" {\"flags\":")

/* The numbers are on disk. */
enum { PARAMETER_RESTORED = 1, PARAMETER_OWNER_DELETED = 2 };

struct topo_state;

void topo_mark_parameters_restored(struct topo_state *s);

#endif
