/* Applies a standby's role and recovery point to this node's partitions. */
#ifndef GM_SERVER_STANDBY_PARTITIONS_H
#define GM_SERVER_STANDBY_PARTITIONS_H

#include "server/common/context.h"

/* Identifies which partition has which keys at a recovery point. */
struct standby_placement {
    bool has_point;
    const void *slots; /* compared only */
    uint64_t layout_generation;
};

/* For each view that is about to be published, before its slot map is adopted. */
void server_follow_standby(struct server *s, const struct topology *next);

#endif
