/* Tracks the memory of the partitions' keyspaces, for kv.maxmemory and the engine budgets. Any thread. */
#ifndef GM_PARTITION_MEMORY_ACCOUNTING_H
#define GM_PARTITION_MEMORY_ACCOUNTING_H

#include "partition/partition.h"

/* A pool is a set of databases with one limit and one eviction policy. A database with its own pool gives it its
 * number, and all others share one. */
enum { MEMORY_POOL_SHARED = KV_DATABASES, MEMORY_POOLS };

struct pool_policies {
    struct kv_db_set own;
    uint8_t of[MEMORY_POOLS]; /* enum kv_policy */
};

struct partitions_memory {
    uint64_t led_bytes;     /* keys of the partitions that this node leads */
    uint64_t replica_bytes; /* keys of the others */
    uint64_t outbox_bytes;
    uint32_t led, held; /* partitions led; all local replicas, including those */
    uint64_t pool_led_bytes[MEMORY_POOLS];
    uint64_t shared_replica_bytes; /* the shared pool's part of replica_bytes */
};

/* Exact, and takes no lock. Brings the engines' usage up to date. */
void partitions_measure_memory(struct partitions *ps, struct partitions_memory *ret);
/* Each database's keys in the partitions that this node leads, and with `replicas` in all; its evictions in all.
 * Takes no lock. */
void partitions_database_usage(const struct partitions *ps, bool replicas,
                               struct kv_db_usage ret[KV_DATABASES]);

/* The next three: several times a second, from one thread at a time.
 * A change removes the limits, so that no key is evicted under a mixture of old and new options. */
void partitions_set_eviction_policies(struct partitions *ps, const struct pool_policies *policies);
/* Writes that take the pool's led bytes above the limit start eviction at once. UINT64_MAX: no limit. */
void partitions_limit_memory(struct partitions *ps, uint32_t pool, uint64_t led_bytes);
/* Evicts `over` bytes from the pool. False: that is 0, or no key can be evicted. */
bool partitions_evict(struct partitions *ps, uint32_t pool, uint64_t over);

uint32_t partitions_pool_of(const struct partitions *ps, uint32_t db);
bool partitions_exceed_memory(const struct partitions *ps, uint32_t pool);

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
