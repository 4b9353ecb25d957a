/* Tracks the memory of the partitions' keyspaces, for kv.maxmemory and the engine budgets. Any thread. */
#ifndef GM_PARTITION_MEMORY_ACCOUNTING_H
#define GM_PARTITION_MEMORY_ACCOUNTING_H

#include "partition/partition.h"

struct partitions_memory {
    uint64_t led_bytes;     /* keys of the partitions that this node leads */
    uint64_t replica_bytes; /* keys of the others */
    uint64_t outbox_bytes;
    uint32_t led, held; /* partitions led; all local replicas, including those */
};

/* Exact, and takes no lock. Brings the engines' usage up to date. */
void partitions_measure_memory(struct partitions *ps, struct partitions_memory *ret);
/* A new policy removes the limit, so that no key is evicted under a mixture of old and new options. */
void partitions_set_eviction_policy(struct partitions *ps, enum kv_policy policy);
/* Writes that take led_bytes above the limit start eviction at once. UINT64_MAX: no limit. */
void partitions_limit_memory(struct partitions *ps, uint64_t led_bytes);
bool partitions_exceed_memory(const struct partitions *ps);

/* The disk space that the largest partition's snapshot needs, and how much of it a running one has used. */
uint64_t partitions_snapshot_workspace(const struct partitions *ps, uint64_t *ret_written);
/* Publishes the sizes after a command on several partitions. Under their locks. */
void partitions_note_memory(struct partition_guard *guards, uint32_t n);

/* A write that exceeds the limit by much starts an eviction in the background. Returns the last one that this
 * thread has started since the previous call, or 0. */
uint64_t partitions_take_eviction_request(void);
/* Whether one round of bounded length has followed it. */
bool partitions_eviction_has_run(const struct partitions *ps, uint64_t request);

struct partition;
/* Under the lock of an open partition: the size of its share of the search indexes. */
void partition_set_derived_bytes(struct partition *p, uint64_t bytes);

#endif
