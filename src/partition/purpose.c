#include "partition/purpose.h"

#include "partition/pause.h"
#include "partition/private.h"
#include "partition/standby.h"

enum {
    AS_LEADER = 1 << PARTITION_LEADER,
    AS_PARKED = 1 << PARTITION_PARKED,
    AS_STANDBY_LEADER = AS_PARKED << 1,
};

enum {
    NEEDS_OPEN = 1 << 0,
    NEEDS_LEASE = 1 << 1,
    NEEDS_SLOTS = 1 << 2,
    NEEDS_MIN_INSYNC = 1 << 3,
};

struct conditions {
    unsigned roles, needs;
    uint32_t pauses;
};

static struct conditions conditions_of(enum partition_purpose purpose)
{
    switch (purpose) {
#define X(name, roles, needs, pauses)                                                                        \
    case TO_##name:                                                                                          \
        return (struct conditions){roles, needs, pauses};
#include "partition/purposes.def"
#undef X
    }
    UNREACHABLE();
}

static unsigned role_of(const struct partition *p)
{
    return partition_leads_standby(p) ? AS_STANDBY_LEADER : 1U << partition_role(p);
}

bool partition_may(const struct partition *p, enum partition_purpose purpose)
{
    struct conditions c = conditions_of(purpose);

    return (c.roles & role_of(p)) != 0 && (c.pauses == 0 || (partition_pauses(p) & c.pauses) == 0) &&
           ((c.needs & NEEDS_OPEN) == 0 || partition_state(p) == PARTITION_OPEN) &&
           ((c.needs & NEEDS_SLOTS) == 0 || partition_has_slots(p)) &&
           ((c.needs & NEEDS_MIN_INSYNC) == 0 || partition_quorum_ok(p)) &&
           ((c.needs & NEEDS_LEASE) == 0 || partitions_lease_ok(p->ps));
}

/* partition_set_role stores the epoch before the role, so a later epoch's role never passes for the token's. */
bool partition_token_holds(struct partition_token token)
{
    return partition_may(token.partition, token.purpose) && partition_epoch(token.partition) == token.epoch;
}
