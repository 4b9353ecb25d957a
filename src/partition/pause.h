/* A partition's pause state: the set of reasons for which some access to its keys has to wait. It is the
 * union of the node's reasons and the partition's own. A caller names its kind of access, and
 * pause_reasons.def decides. Handovers and partitions_quiesce are separate, because they also protect logs.
 *
 * Any thread. A caller that is allowed under the partition's lock finishes before whoever pauses can lock it. */
#ifndef GM_PARTITION_PAUSE_H
#define GM_PARTITION_PAUSE_H

#include <stdbool.h>
#include <stdint.h>

struct partition;
struct partitions;

enum key_access {
    KEYS_READ = 1 << 0,
    KEYS_WRITE = 1 << 1,
    KEYS_ACTIVE_EXPIRY = 1 << 2, /* in the background */
    KEYS_LAZY_EXPIRY = 1 << 3,   /* of the keys that a reader finds */
    KEYS_EVICTION = 1 << 4,      /* also expiry by writers, and serving blocked clients on a timer */
    KEYS_SINK = 1 << 5,
    KEYS_CDC_SNAPSHOT = 1 << 6,
    KEYS_INTERNAL = 1 << 7,    /* every other use, such as the outbox, snapshots and replay */
    KEYS_SHARE_STATE = 1 << 8, /* the records of Kafka share groups */

    KEYS_CLIENTS = KEYS_READ | KEYS_WRITE,
    KEYS_MAINTENANCE = KEYS_ACTIVE_EXPIRY | KEYS_LAZY_EXPIRY | KEYS_EVICTION,
};

enum {
#define X(name, accesses, text) PAUSE_BIT_##name,
#include "partition/pause_reasons.def"
#undef X
    PAUSE_REASONS
};

enum pause_reason {
#define X(name, accesses, text) PAUSED_##name = 1 << PAUSE_BIT_##name,
#include "partition/pause_reasons.def"
#undef X
    /* A command has released its locks, and must get them again to finish. */
    PAUSED_MID_COMMAND = PAUSED_BUSY_SCRIPT | PAUSED_LONG_TRANSACTION,
};

/* The reasons that block any of these accesses. A constant for a constant argument. */
static inline uint32_t pauses_blocking(unsigned access)
{
    uint32_t reasons = 0;

#define X(name, accesses, text) reasons |= ((accesses)&access) != 0 ? PAUSED_##name : 0;
#include "partition/pause_reasons.def"
#undef X
    return reasons;
}

/* Adds or removes reasons. The first returns whether that changed the set. */
bool partitions_set_paused(struct partitions *ps, uint32_t reasons, bool paused);
void partition_set_paused(struct partition *p, uint32_t reasons, bool paused);

/* The node's reasons. The address is valid as long as `ps`, for checks on the path of every command. */
const _Atomic uint32_t *partitions_pauses(const struct partitions *ps);
uint32_t partition_pauses(const struct partition *p);
const char *pause_reason_text(unsigned bit);

static inline bool partition_allows(const struct partition *p, enum key_access access)
{
    return (partition_pauses(p) & pauses_blocking(access)) == 0;
}

#endif
