/* Predicts the running and upcoming reassignments. Runs the planner on a copy of the partition records, as if
 * every step succeeded and nothing else happened, and compares the result with the current state. Unreachable
 * nodes are assumed to return.
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_MEMBER_MOVE_FORECAST_H
#define GM_CLUSTER_MEMBER_MOVE_FORECAST_H

#include "cluster/member/plan.h"

enum move_phase {
    MOVE_PLANNED,  /* not started yet */
    MOVE_SEEDING,  /* the new replica copies the logs */
    MOVE_HANDOVER, /* the next leader is in sync */
    MOVE_SHRINK,   /* the new replica is in sync, the former one has not left yet */
};

struct move {
    uint32_t partition;
    uint32_t from, to; /* 0 if the replica count changes or the new replica already exists */
    bool leadership;   /* false: a replica moves */
    enum move_phase phase;
};

struct forecast {
    struct move *moves; /* owned; by partition */
    unsigned count;
    bool complete; /* false: too many moves, only the first were computed */
};

void forecast_moves(const struct topology *v, const struct plan_options *options, struct forecast *ret);
void forecast_fini(struct forecast *f);

#endif
