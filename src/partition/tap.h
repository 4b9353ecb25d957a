/* Taps (kv/tap.h) are put on a partition's keyspace when a visit begins, and are told before its batch is
 * appended. */
#ifndef GM_PARTITION_TAP_H
#define GM_PARTITION_TAP_H

#include "partition/partition.h"

struct partition_tapper {
    /* Under the lock, on any thread: calls kv_set_tap, with NULL when it wants nothing of this visit. */
    void (*visiting)(struct partition_tapper *t, struct partition_guard *g);
};
/* From the next visit on, and for good: it is borrowed until partitions_free. Any thread. */
void partitions_set_tapper(struct partitions *ps, struct partition_tapper *t);

#endif
