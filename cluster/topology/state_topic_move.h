/* The state machine's part of topic moves (topic_move.h). */
#ifndef GM_CLUSTER_TOPOLOGY_STATE_TOPIC_MOVE_H
#define GM_CLUSTER_TOPOLOGY_STATE_TOPIC_MOVE_H

#include "cluster/topology/cluster_link.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/topic_move.h"

/* ---- state_topic_move.c ---- */

void topo_set_transit(struct topo_state *s, uint32_t partition, uint32_t source);
void topo_forget_move_requests(struct topo_state *s, const struct topo_topic *t);
void topo_forget_move_settings(struct topo_state *s, const char *prefix);
int32_t topo_begin_move_epoch(struct topo_state *s, uint32_t source, uint32_t target);
/* Moves the step's entries without any check, and begins the target's epoch. */
void topo_change_homes(struct topo_state *s, const struct topic_move_step *step);

/* ---- state_topic_move_link.c ---- */

/* A standby has received a topic again, whose partitions may have moved on its source. */
void topo_follow_copied_moves(struct topo_state *s, const struct topo_topic *old, const struct topo_topic *t);
/* After a promotion has counted the topics again. */
void topo_moves_change_role(struct topo_state *s, enum link_role from, enum link_role to);

/* ---- state_image.c ---- */

/* The stored recovery point names each log by its home. */
void topo_move_link_end(struct topo_state *s, uint64_t topic_id, uint32_t index, uint32_t source,
                        uint32_t target);

#endif
