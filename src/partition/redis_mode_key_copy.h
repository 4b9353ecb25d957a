/* What partitions provide for a change of the key layout (src/server/redis_mode/layout.h). Keys are copied and
 * deleted as replayed effects, so CDC and keyspace notifications do not see them. Any thread. */
#ifndef GM_PARTITION_KEY_TRANSFER_H
#define GM_PARTITION_KEY_TRANSFER_H

#include "partition/partition.h"

/* Whether PAUSED_MODE_CHANGE is set (pause.h). Entering a client database then fails with ERR_AGAIN, but a
 * script or transaction that has begun runs to its end. */
bool partitions_keys_frozen(const struct partitions *ps);
/* Whether all commands that entered before the freeze have ended. Not on a worker. */
bool partitions_keys_idle(struct partitions *ps);
uint64_t partition_key_bytes(const struct partition *p);

/* These two need the lock of a partition that this node leads. */
/* Applies and logs effects in the encoding of a snapshot block. ERR_NOSPACE, ERR_CORRUPT. */
int partition_put_effects(struct partition_guard *g, struct slice effects);

struct purge_cursor {
    uint32_t db; /* as kv_db_original; KV_DATABASES: the purge is complete */
    uint64_t scan;
};
/* Deletes some of the keys that the current layout places elsewhere. Start with a zeroed cursor. */
int partition_purge_step(struct partition_guard *g, struct purge_cursor *cursor);
/* The same after a split (slot_split.h). */
int partition_purge_foreign_step(struct partition_guard *g, struct purge_cursor *cursor);

#endif
