/* Shared by the files of src/server/topic_move. Only on the mover's thread. */
#ifndef GM_SERVER_TOPIC_MOVE_PRIVATE_H
#define GM_SERVER_TOPIC_MOVE_PRIVATE_H

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "cluster/topology/topic_move.h"
#include "server/topic_move/topic_mover.h"

struct topic_mover {
    struct server *server;
    struct service_thread thread;
    _Atomic uint64_t view_index; /* of the latest view that had moves */
};

struct move_plan {
    struct topic_move_step *steps; /* owned, as are their entries */
    size_t count, cap;
};

/* plan_moves.c; pure. The steps do not have the records' versions yet. */
struct move_plan plan_topic_moves(const struct topology *v, uint32_t node);
void move_plan_fini(struct move_plan *plan);
int compare_move_entries(const void *a, const void *b); /* by topic id and index */

/* topic_mover.c. A step that fails is planned again. */
void mover_propose(struct topic_mover *m, const struct topic_move_step *step);

/* switch_home.c */
void mover_switch(struct topic_mover *m, struct topic_move_step *step);

#endif
