/* The verbs of moves. On the admin threads. */
#ifndef GM_SERVER_ADMIN_ADMIN_MOVES_H
#define GM_SERVER_ADMIN_ADMIN_MOVES_H

#include "server/internal.h"

/* admin_moves.c */
admin_handler admin_cluster_moves, admin_cluster_plan;
/* admin_jobs.c */
admin_handler admin_cluster_decommission, admin_cluster_replace, admin_cluster_forget;
admin_handler admin_cluster_rebalance, admin_cluster_cancel_moves, admin_cluster_throttle_moves;
/* A node that was to retire is not removed after all. 0 also where it was not. */
int admin_end_retirement(struct server *s, uint32_t node);

#endif
