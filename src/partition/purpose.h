/* May this node act on this partition? A caller names its purpose, and purposes.def decides from the role, the
 * state, the lease and the pauses. Client commands get the same answer from partition_enter instead.
 *
 * Any thread. The role and the epoch change only under the partition's lock; a lease can end at any time. */
#ifndef GM_PARTITION_PURPOSE_H
#define GM_PARTITION_PURPOSE_H

#include <stdbool.h>
#include <stdint.h>

struct partition;

enum partition_purpose {
#define X(name, roles, needs, pauses) TO_##name,
#include "partition/purposes.def"
#undef X
};

bool partition_may(const struct partition *p, enum partition_purpose purpose);

/* For work that continues after a wait, during which another node may have led the partition. */
struct partition_token {
    const struct partition *partition; /* borrowed */
    enum partition_purpose purpose;
    int32_t epoch; /* the leader epoch in which the work began */
};

/* Whether the purpose is allowed now, and in the token's epoch. */
bool partition_token_holds(struct partition_token token);

#endif
