/* The arrays of a queue that grow with its backlog count against the memory budget of queues. Any thread. */
#ifndef GM_QUEUE_MEMORY_H
#define GM_QUEUE_MEMORY_H

#include <stddef.h>

#include "base/engine_budget.h"

/* An array of items of this size changes its capacity. */
static inline void queue_memory_resized(size_t item_bytes, size_t from, size_t to)
{
    if (from != to)
        engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY, ((int64_t)to - (int64_t)from) * (int64_t)item_bytes);
}

#endif
