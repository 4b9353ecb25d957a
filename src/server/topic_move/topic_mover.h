/* Executes the requested moves of the topic partitions that this node leads (cluster/topology/topic_move.h).
 *
 *   topic_mover.c   owns the thread, and tells the stream table where logs are
 *   plan_moves.c    chooses the next step for each partition
 *   switch_home.c   copies share group state and sink progress, and proposes the switch */
#ifndef GM_SERVER_TOPIC_MOVE_TOPIC_MOVER_H
#define GM_SERVER_TOPIC_MOVE_TOPIC_MOVER_H

#include "server/common/context.h"

/* On the main thread. The last two accept a server without a mover. */
void topic_mover_open(struct server *s);
void topic_mover_init_streams(struct server *s); /* before the stream table is used */
void topic_mover_stop(struct server *s);         /* while the workers and the bus run */
void topic_mover_free(struct server *s);

/* For a view that is about to be published. */
void topic_mover_follow(struct server *s, const struct topology *next);

#endif
