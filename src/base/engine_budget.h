/* Memory and disk budgets of the three engines, so that only the engine that exhausts its budget is refused.
 *
 * Engines report their usage here and check their budget before they grow. The server sets the limits
 * (server/common/engine_budgets.c). The node-wide limits (memory_budget.h, log.disk_reserve) apply in addition.
 *
 * Any thread. */
#ifndef GM_BASE_ENGINE_BUDGET_H
#define GM_BASE_ENGINE_BUDGET_H

#include <stdbool.h>
#include <stdint.h>

enum engine { ENGINE_KEYS, ENGINE_QUEUES, ENGINE_TOPICS, ENGINES };
enum engine_resource { ENGINE_MEMORY, ENGINE_DISK, ENGINE_RESOURCES };

#define ENGINE_UNLIMITED UINT64_MAX

const char *engine_name(enum engine e);                   /* "keys", "queues", "topics" */
const char *engine_resource_name(enum engine_resource r); /* "memory", "disk" */

/* Reports a change of usage. It writes a shared counter: call it per chunk or per resize, not per record. */
void engine_usage_add(enum engine e, enum engine_resource r, int64_t bytes);
uint64_t engine_usage(enum engine e, enum engine_resource r);

void engine_budget_set(enum engine e, enum engine_resource r, uint64_t bytes);
uint64_t engine_budget(enum engine e, enum engine_resource r); /* ENGINE_UNLIMITED until it is set */
uint64_t engine_budget_left(enum engine e, enum engine_resource r);
bool engine_budget_exhausted(enum engine e, enum engine_resource r);

/* The engine must not take more memory: its own budget or the node's is exhausted. For the disk, see
 * log_store_engine_may_grow. */
bool engine_memory_is_short(enum engine e);

#endif
