/* Enforces kv.maxmemory: accounts for memory, and evicts keys or rejects writes. Any thread. */
#ifndef GM_RESP_ADMIN_MAXMEMORY_H
#define GM_RESP_ADMIN_MAXMEMORY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/mutex.h"

struct resp_front;

/* Inputs derived from the topology and the engine budgets. All zero for a standalone node without a
 * budget. */
struct maxmemory_context {
    uint32_t nodes;
    uint64_t eviction_target; /* of the automatic budget, for all keys including replicas; 0: none */
};

/* The mutex is held while a limit is computed and applied, so that no old one replaces a new one. */
struct maxmemory_state {
    struct mutex mutex;
    uint64_t limit GUARDED_BY(mutex);   /* for led keys, as last applied */
    unsigned policy GUARDED_BY(mutex);  /* enum kv_policy, as last applied */
    unsigned changes GUARDED_BY(mutex); /* in progress */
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
/* Applies the limits. Several times a second, and when an option changes. */
void maxmemory_enforce(struct resp_front *f);
/* Enclose a change of several options, whose intermediate states must not evict keys or reject writes.
 * Meanwhile the limit can only rise. Changes may overlap; a lower limit applies when the last one ends. */
void maxmemory_begin_change(struct resp_front *f);
void maxmemory_end_change(struct resp_front *f);
/* Whether `bytes` more fit in the keys' memory budget, or eviction can free them. */
bool maxmemory_budget_allows(const struct resp_front *f, uint64_t bytes);

#endif
