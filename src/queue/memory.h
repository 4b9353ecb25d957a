/* Charges arrays that grow with a queue's backlog to the queue memory budget. Any thread. */
#ifndef GM_QUEUE_MEMORY_H
#define GM_QUEUE_MEMORY_H

#include <stddef.h>

#include "base/engine_budget.h"

/* Accounts for a change in an array's capacity. */
static inline void queue_memory_resized(size_t item_bytes, size_t from, size_t to)
{
    if (from != to)
        engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY, ((int64_t)to - (int64_t)from) * (int64_t)item_bytes);
}

#endif
