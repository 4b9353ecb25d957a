/* Elections in cache mode. An eligible replica whose node has restarted is *empty*: it has all committed
 * records, but no keys. As leader it would flush the keys on all replicas. The state machine therefore elects
 * it only if all eligible replicas are empty, and the controller only after it has given up on the others
 * (cluster/member/plan.c). A restart removes a replica from the ISR, so ISR members need no mark.
 *
 * The settings `empty_replicas.<node id>` mark these replicas (replica_marks.h). */
#ifndef GM_TOPOLOGY_EMPTY_REPLICAS_H
#define GM_TOPOLOGY_EMPTY_REPLICAS_H

#include "cluster/topology/commands.h"

#define EMPTY_REPLICAS_SETTING "empty_replicas."

struct topo_state;

/* The eligible replicas that may have cached keys; none if the partition is not a cache. */
struct topo_replica_set topo_eligible_with_keys(const struct topology *v,
                                                const struct topo_partition_change *c);
/* The absent replicas whose cached keys keep a live eligible replica from being elected. */
struct topo_replica_set topo_awaited_for_keys(const struct topology *v, const struct topo_partition *p);

/* Call after a restarted node has left all ISRs. Also runs the elections that waited for its keys. */
void topo_empty_replicas_record(struct topo_state *s, uint32_t node);
/* Unmarks the replicas that are not eligible in `next`. */
void topo_empty_replicas_update(struct topo_state *s, const struct topo_partition *old,
                                const struct topo_partition *next);

#endif
