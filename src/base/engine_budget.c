#include "base/engine_budget.h"

#include "base/memory_budget.h"

static struct account {
    _Alignas(64) int64_t used; /* atomic; briefly negative when a release is reported first */
    uint64_t below_unlimited;  /* atomic: ENGINE_UNLIMITED less the budget, so that 0 is no limit */
} accounts[ENGINES][ENGINE_RESOURCES];

const char *engine_name(enum engine e)
{
    static const char *const names[ENGINES] = {"keys", "queues", "topics"};

    return names[e];
}

const char *engine_resource_name(enum engine_resource r)
{
    return r == ENGINE_MEMORY ? "memory" : "disk";
}

void engine_usage_add(enum engine e, enum engine_resource r, int64_t bytes)
{
    __atomic_add_fetch(&accounts[e][r].used, bytes, __ATOMIC_RELAXED);
}

uint64_t engine_usage(enum engine e, enum engine_resource r)
{
    int64_t used = __atomic_load_n(&accounts[e][r].used, __ATOMIC_RELAXED);

    return used < 0 ? 0 : (uint64_t)used;
}

void engine_budget_set(enum engine e, enum engine_resource r, uint64_t bytes)
{
    __atomic_store_n(&accounts[e][r].below_unlimited, ENGINE_UNLIMITED - bytes, __ATOMIC_RELAXED);
}

uint64_t engine_budget(enum engine e, enum engine_resource r)
{
    return ENGINE_UNLIMITED - __atomic_load_n(&accounts[e][r].below_unlimited, __ATOMIC_RELAXED);
}

uint64_t engine_budget_left(enum engine e, enum engine_resource r)
{
    uint64_t budget = engine_budget(e, r), used = engine_usage(e, r);

    return budget > used ? budget - used : 0;
}

bool engine_budget_exhausted(enum engine e, enum engine_resource r)
{
    return engine_budget_left(e, r) == 0;
}

bool engine_memory_is_short(enum engine e)
{
    if (engine_budget(e, ENGINE_MEMORY) == ENGINE_UNLIMITED)
        return budget_is_short();
    /* Replication can take another engine past its budget. This one keeps its own up to the hard limit. */
    return engine_budget_exhausted(e, ENGINE_MEMORY) || budget_is_exceeded();
}
