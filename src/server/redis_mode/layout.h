/* Keeps the key layout (cluster/topology/key_layout.h) in line with resp.mode; see
 * docs/redis/changing-mode.md. The leader of partition 0 is the *coordinator* of a change:
 *
 *   1  stable     It checks the preconditions while clients are served.
 *   2  copying    All nodes freeze their keys. Outboxes drain, which keeps each key's CDC records in order.
 *                 Keys are copied to their new partitions and fsynced on all in-sync replicas.
 *   3  cleaning   The topology command that begins this phase also switches the layout, unless the change is
 *                 cancelled. Keys outside the layout are deleted, also durably.
 *   4  stable     Nodes serve keys again.
 *
 * One layout always has all keys. An attempt at a phase is valid only while no partition changes its leader;
 * otherwise the phase restarts with a new generation, and nodes reject requests of any other generation.
 *
 *   layout.c          follows the topology on this node; owns the thread
 *   mode_change_coordinator.c     the phases
 *   mode_change_checks.c   reasons to refuse a change
 *   copy_partition_keys.c            routes the keys of one partition to their new partitions
 *   send_coordinator_request.c         sends the coordinator's requests
 *   mode_change_participant.c     executes them
 *   mode_status.c          `keys mode` */
#ifndef GM_SERVER_LAYOUT_LAYOUT_H
#define GM_SERVER_LAYOUT_LAYOUT_H

#include "server/common/context.h"

/* On the main thread. The last two accept a server without a layout. */
void layout_open(struct server *s);  /* after node_queries_new, before the workers start */
void layout_start(struct server *s); /* the view is current, and partitions are recovered */
void layout_stop(struct server *s);  /* while the workers and the bus run */
void layout_free(struct server *s);  /* after partitions_free */

/* The topology or resp.mode has changed. Call before the view gives this node a role. Any thread. */
void layout_refresh(struct server *s);
/* Whether the node still waits for the mode that it was started in. Any thread. */
bool layout_delays_startup(struct server *s);

admin_handler admin_keys_mode;

#endif
