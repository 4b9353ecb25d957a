/* The state machine's side of placement.h. Every node must make the same choices, so changing one needs a new
 * feature level. Private to cluster/topology. */
#ifndef GM_CLUSTER_TOPOLOGY_STATE_PLACEMENT_H
#define GM_CLUSTER_TOPOLOGY_STATE_PLACEMENT_H

#include "cluster/topology/placement.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/state_private.h"

/* ---- state_placement.c ---- */

struct topo_locator_request {
    enum topo_locator locator;
    uint32_t node;
};

/* Both return zeros if the command has no request. */
struct topo_placement topo_read_placement(const struct topology *v, struct reader *r);
struct topo_locator_request topo_read_locator(const struct topology *v, struct reader *r);

/* Places the topic's partitions from index `first` on. t->homes then points into `homes`, which the caller
 * frees. An error changes nothing in the state. */
int topo_place_topic(struct topo_state *s, struct topo_topic *t, uint32_t first,
                     const struct topo_placement *request, struct buf *homes);
/* `hash` is that of the queue's name. */
uint32_t topo_place_queue(struct topo_state *s, uint32_t hash, struct topo_locator_request request);

/* These maintain s->usage. */
void topo_count_queue(struct topo_state *s, const struct topo_queue *q, int change);
void topo_count_topic(struct topo_state *s, const struct topo_topic *t, uint32_t first);
void topo_release_topic(struct topo_state *s, const struct topo_topic *t); /* frees partitions left empty */
void topo_count_moved(struct topo_state *s, uint32_t source, uint32_t target, uint32_t count); /* the same */
uint32_t topo_topic_partitions_in(struct topo_state *s, uint32_t partition); /* 0 for a general one */
bool topo_has_room_for_pool(const struct topology *v);

/* ---- state_partition_pool.c: partitions without slots ---- */

/* Returns a free or new partition. `manual` pins it to `replicas`, which are otherwise a suggestion. The
 * caller has checked the nodes and the partition limit. */
uint32_t topo_acquire_partition(struct topo_state *s, enum topo_partition_use use, uint8_t factor,
                                const struct topo_replica_set *replicas, bool manual);
/* A dedicated partition that has, or will get, the same leader and replicas. */
uint32_t topo_acquire_like(struct topo_state *s, const struct topo_partition *source);
void topo_free_partition(struct topo_state *s, uint32_t index);
void topo_pin(struct topo_state *s, uint32_t index, const struct topo_reassignment *wanted);
/* Makes it a pooled partition, and requests these replicas. */
void topo_pin_pool(struct topo_state *s, uint32_t index, const struct topo_reassignment *wanted);
/* If the setting reassigns a dedicated or transit partition, its number of replicas becomes the factor. */
void topo_follow_reassignment(struct topo_state *s, const struct topo_config_item *setting);

/* ---- state_partition.c ---- */

/* Stores `p` with the change applied, as the record's next version. */
void topo_put_partition(struct topo_state *s, const struct topo_partition *p,
                        const struct topo_partition_change *c);

#endif
