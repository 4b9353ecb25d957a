/* Installs a change hook (kv/change_hook.h) on a partition's keyspace each time the partition is entered. The
 * hook is notified before the batch is appended. */
#ifndef GM_PARTITION_CHANGE_HOOK_H
#define GM_PARTITION_CHANGE_HOOK_H

#include "partition/partition.h"

struct partition_tapper {
    /* Called under the lock, on any thread. It calls kv_set_tap, with NULL if it needs no hook this time. */
    void (*on_enter)(struct partition_tapper *t, struct partition_guard *g);
};
/* Takes effect at the next entry and is permanent: `t` is borrowed until partitions_free. Any thread. */
void partitions_set_tapper(struct partitions *ps, struct partition_tapper *t);

#endif
