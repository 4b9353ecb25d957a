/* kv.maxmemory: what counts against it, and when keys are evicted or writes refused. Any thread. */
#ifndef GM_RESP_ADMIN_MAXMEMORY_H
#define GM_RESP_ADMIN_MAXMEMORY_H

#include <stdbool.h>
#include <stdint.h>

struct resp_front;

/* What the server derives from the topology and the engine budgets. All zero: a standalone node without a
 * budget. */
struct maxmemory_context {
    uint32_t nodes;
    bool counts_replicas;
    uint64_t eviction_target; /* for all keys of the node, replicas included; 0: none */
};

struct maxmemory_usage {
    uint64_t used;        /* INFO's used_memory */
    uint64_t dataset;     /* the part of it that is keys and values of led partitions */
    uint64_t replicas;    /* keys of the partitions that the node follows */
    uint64_t not_counted; /* allowed above kv.maxmemory while the node leads for others */
    uint64_t peak;
};

void maxmemory_set_context(struct resp_front *f, const struct maxmemory_context *c);
struct maxmemory_usage maxmemory_usage(struct resp_front *f);
/* Applies the limits. Several times a second, and when an option changes. */
void maxmemory_enforce(struct resp_front *f);
/* The keys' memory budget has room for so many more bytes, or eviction makes it. */
bool maxmemory_budget_allows(const struct resp_front *f, uint64_t bytes);

#endif
