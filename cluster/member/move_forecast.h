/* The moves that are under way or will follow if nothing else happens: the plan is run on a copy of the
 * partitions' records, as if every step succeeded, and its end is compared with the present. A node that is
 * away counts as one that comes back.
 *
 * Pure; any thread. */
#ifndef GM_CLUSTER_MEMBER_MOVE_FORECAST_H
#define GM_CLUSTER_MEMBER_MOVE_FORECAST_H

#include "cluster/member/plan.h"

enum move_phase {
    MOVE_PLANNED,  /* waits for its turn */
    MOVE_SEEDING,  /* the new replica copies the logs */
    MOVE_HANDOVER, /* the next leader is in sync */
    MOVE_SHRINK,   /* the new replica is in sync, the former one has not left yet */
};

struct move {
    uint32_t partition;
    uint32_t from, to; /* 0: none, where the number of replicas changes or the new one is there already */
    bool leadership;   /* else a replica */
    enum move_phase phase;
};

struct forecast {
    struct move *moves; /* owned; by partition */
    unsigned count;
    bool complete; /* false: there are so many that only the first were worked out */
};

void forecast_moves(const struct topology *v, const struct plan_options *options, struct forecast *ret);
void forecast_fini(struct forecast *f);

#endif
