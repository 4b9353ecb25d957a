/* Enforces kv.maxmemory: accounts for memory, and evicts keys or rejects writes. Any thread. */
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
    uint64_t used;        /* INFO's used_memory */
    uint64_t dataset;     /* the part of it that is keys and values of led partitions */
    uint64_t replicas;    /* keys of the partitions that the node follows */
    uint64_t not_counted; /* allowed above kv.maxmemory while the node leads extra partitions */
    uint64_t peak;
};

void maxmemory_set_context(struct resp_front *f, const struct maxmemory_context *c);
struct maxmemory_usage maxmemory_usage(struct resp_front *f);
/* Applies the limits, several times a second. */
void maxmemory_enforce(struct resp_front *f);
/* The same from the callback of config_on_change. */
void maxmemory_apply_options(void *front);
/* Whether `bytes` more fit in the keys' memory budget, or eviction can free them. */
bool maxmemory_budget_allows(const struct resp_front *f, uint64_t bytes);

#endif
