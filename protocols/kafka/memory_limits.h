/* Memory limit checks for the state of Kafka's coordinators. Any thread. */
#ifndef GM_KAFKA_MEMORY_LIMITS_H
#define GM_KAFKA_MEMORY_LIMITS_H

#include "base/memory_budget.h"
#include "base/engine_budget.h"

/* A new group or transactional id. */
static inline bool kafka_memory_refuses_new(void)
{
    return budget_is_spent() || engine_budget_exhausted(ENGINE_TOPICS, ENGINE_MEMORY);
}

/* More members or offsets for a group that exists. */
static inline bool kafka_memory_refuses_growth(void)
{
    return budget_is_exceeded() || engine_budget_exhausted(ENGINE_TOPICS, ENGINE_MEMORY);
}

#endif
