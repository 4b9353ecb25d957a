/* Enforces kv.maxmemory and the limits of kv.databases: accounts for memory, and evicts keys or rejects writes. Any thread. */
#ifndef GM_RESP_ADMIN_MAXMEMORY_H
#define GM_RESP_ADMIN_MAXMEMORY_H

#include <stdbool.h>
#include <stdint.h>

struct resp_front;

/* Inputs derived from the topology and the engine budgets. All zero for a standalone node without a
 * budget. */
struct maxmemory_context {
    uint32_t nodes;
    uint64_t eviction_target; /* of the automatic budget, for all keys including replicas; 0: none */
};

struct maxmemory_usage {
    uint64_t used;      /* INFO's used_memory */
    uint64_t dataset;   /* the part of it that is keys and values of led partitions */
    uint64_t replicas;  /* keys of the partitions that the node follows */
    uint64_t own_pools; /* the part of `used` that is in databases with their own limit */
    uint64_t
        not_counted; /* exempt from kv.maxmemory: databases with their own limit, and the allowance for extra partitions */
    uint64_t peak;
};

/* Of a pool (partition/memory_accounting.h). */
struct pool_state {
    bool is_full; /* it refuses writes */
    bool evicts;  /* it has a limit and a policy */
};

/* What INFO, the metrics and the console show of a database. The numbers are this node's. */
struct database_report {
    uint64_t bytes, keys, expires, evicted;
    uint64_t maxmemory; /* of the whole cluster; 0: it has no limit of its own */
    const char *policy;
    bool is_full; /* at its own limit, and refuses writes */
};

/* Calls fn for each database that has keys, evictions or its own limit. Counts the keys of led
 * partitions, or else those that INFO's used_memory counts. */
void maxmemory_report_databases(const struct resp_front *f, bool only_led,
                                void (*fn)(uint32_t index, const struct database_report *r, void *arg),
                                void *arg);
void maxmemory_set_context(struct resp_front *f, const struct maxmemory_context *c);
struct maxmemory_usage maxmemory_usage(struct resp_front *f);
/* Applies the limits, several times a second. */
void maxmemory_enforce(struct resp_front *f);
/* The same from the callback of config_on_change. */
void maxmemory_apply_options(void *front);
/* A write of `size` bytes to `db` lacks memory. Makes the caches leave room for it for a while. False: that
 * would not help. */
bool maxmemory_make_room(struct resp_front *f, uint32_t db, uint64_t size);
/* A write of that size has got its memory, so the caches need not shrink further for it. */
void maxmemory_take_room(struct resp_front *f, uint64_t size);
/* Whether `bytes` more fit in the keys' memory budget, or eviction can free them. */
bool maxmemory_budget_allows(const struct resp_front *f, uint32_t db, uint64_t bytes);

#endif
