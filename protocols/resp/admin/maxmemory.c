/* A node can only evict keys of the partitions that it leads. So each limit is converted to a limit for
 * those keys, and the lowest applies. */
#include "protocols/resp/admin/maxmemory.h"

#include "base/clock.h"
#include "base/memory_budget.h"
#include "base/engine_budget.h"
#include "config/change.h"
#include "partition/memory_accounting.h"
#include "partition/slot_routing.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/session.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"

#define REMEASURE_US 1000

enum { SCOPE_AUTO, SCOPE_LEADER, SCOPE_NODE }; /* kv.maxmemory_scope */

#define LOAD(x) __atomic_load_n(&(x), __ATOMIC_RELAXED)
#define STORE(x, v) __atomic_store_n(&(x), (v), __ATOMIC_RELAXED)
#define OPTION_OF(f, name) ((f)->o.config == NULL ? 0 : (uint64_t)CONFIG_GET((f)->o.config, name))

void maxmemory_set_context(struct resp_front *f, const struct maxmemory_context *c)
{
    STORE(f->memory_context.nodes, c->nodes);
    STORE(f->memory_context.eviction_target, c->eviction_target);
}

static bool counts_replicas(const struct resp_front *f)
{
    return OPTION_OF(f, kv_maxmemory_scope) == SCOPE_NODE;
}

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a - MIN_OF(a, b);
}

/* Memory other than keys that counts against the limit. */
static uint64_t overhead(struct resp_front *f)
{
    return f->memory_start + scripts_totals(f->scripts).bytes + tracking_bytes(f);
}

/* In Redis Cluster a promoted replica has its own maxmemory, so a failover keeps the capacity. To match that,
 * each partition that a node leads beyond its even share raises the limit proportionally. */
static uint64_t failover_allowance(const struct resp_front *f, const struct partitions_memory *m)
{
    uint32_t nodes = MAX_OF(LOAD(f->memory_context.nodes), 1u);
    uint32_t all = MIN_OF(partitions_key_count(f->o.partitions), partitions_shard_count(f->o.partitions));
    uint64_t extra = minus(m->led, (all + nodes - 1) / nodes),
             each = OPTION_OF(f, kv_maxmemory) / MAX_OF(all / nodes, 1u);

    return counts_replicas(f) ? 0 : extra * MIN_OF(each, (uint64_t)INT64_MAX / all);
}

/* The led keys' part of a limit that includes replicas. They always get their proportional share: if the
 * replicas are too large, their own leaders evict. */
static uint64_t led_part(uint64_t limit, const struct partitions_memory *m)
{
    return MAX_OF(limit / MAX_OF(m->held, 1u) * m->led, minus(limit, m->replica_bytes));
}

static struct maxmemory_usage usage_of(struct resp_front *f, const struct partitions_memory *m)
{
    struct maxmemory_usage u = {.dataset = m->led_bytes, .replicas = m->replica_bytes};

    u.used = overhead(f) + u.dataset + (counts_replicas(f) || primary_mode(f) ? u.replicas : 0);
    u.not_counted = MIN_OF(failover_allowance(f, m), minus(u.used, OPTION_OF(f, kv_maxmemory)));
    u.peak = MAX_OF(LOAD(f->memory_peak), u.used);
    STORE(f->memory_peak, u.peak);
    return u;
}

struct maxmemory_usage maxmemory_usage(struct resp_front *f)
{
    struct partitions_memory m;

    partitions_measure_memory(f->o.partitions, &m);
    return usage_of(f, &m);
}

/* The part of kv.maxmemory available to led keys. */
static uint64_t led_limit(struct resp_front *f, const struct partitions_memory *m)
{
    uint64_t max = OPTION_OF(f, kv_maxmemory), for_keys = minus(max, overhead(f));

    if (max == 0)
        return UINT64_MAX;
    return counts_replicas(f) ? led_part(for_keys, m) : for_keys + failover_allowance(f, m);
}

/* The part of the eviction target available to led keys. */
static uint64_t led_target(uint64_t target, const struct partitions_memory *m)
{
    uint64_t part = led_part(target, m), all = m->led_bytes + m->replica_bytes, memory = budget_data_limit();

    /* Writes are refused until pages become free, and led keys are all that this node can evict. */
    if (budget_is_short() && all > target)
        part = MIN_OF(part, (uint64_t)((double)m->led_bytes * (double)target / (double)all));
    /* Lagging replicas look small, but need their proportion of the node's memory when they catch up. */
    if (m->led < m->held && target < memory)
        part = MIN_OF(part, (memory - memory / 6) / m->held * MAX_OF(m->led, 1u));
    return part;
}

/* Eviction runs concurrently with writes, so it starts below kv.memory_budget. */
static uint64_t eviction_target(struct resp_front *f)
{
    uint64_t budget = OPTION_OF(f, kv_memory_budget), automatic = LOAD(f->memory_context.eviction_target);

    return budget == 0 ? automatic : MIN_OF(automatic, budget - budget / 16);
}

static void apply_limits(void *front)
{
    struct resp_front *f = front;
    enum kv_policy policy = (enum kv_policy)OPTION_OF(f, kv_maxmemory_policy);
    uint64_t max = OPTION_OF(f, kv_maxmemory), target = eviction_target(f), limit;
    /* As in Redis, a policy without a configured limit evicts nothing. */
    bool evicts = policy != KV_NOEVICTION && (max != 0 || OPTION_OF(f, kv_memory_budget) != 0), full,
         evicting;
    struct partitions_memory m;

    partitions_measure_memory(f->o.partitions, &m);
    (void)usage_of(f, &m); /* records the peak */
    limit = led_limit(f, &m);
    full = m.led_bytes > limit || (max != 0 && overhead(f) > max);
    if (evicts && target != 0) {
        limit = MIN_OF(limit, led_target(minus(target, m.outbox_bytes), &m));
        full |= m.led_bytes >= limit && engine_budget_exhausted(ENGINE_KEYS, ENGINE_MEMORY);
    }
    STORE(f->evicts, evicts);
    partitions_set_eviction_policy(f->o.partitions, policy);
    partitions_limit_memory(f->o.partitions, limit);
    evicting = partitions_evict(f->o.partitions, policy, minus(m.led_bytes, limit));
    STORE(f->over_memory, (full && !evicting && (evicts || limit == 0)) || budget_is_short());
}

void maxmemory_enforce(struct resp_front *f)
{
    /* A mixture of old and new options could evict keys. The change ends with maxmemory_apply_options. */
    mutex_lock(&f->maxmemory_lock);
    (void)config_while_stable(apply_limits, f);
    mutex_unlock(&f->maxmemory_lock);
}

void maxmemory_apply_options(void *front)
{
    apply_limits(front);
}

bool maxmemory_budget_allows(const struct resp_front *f, uint64_t bytes)
{
    return LOAD(f->evicts) || engine_budget_left(ENGINE_KEYS, ENGINE_MEMORY) >= bytes;
}

bool resp_evicts_any_key(const struct resp_front *f)
{
    return LOAD(f->evicts) && !kv_policy_spares((enum kv_policy)OPTION_OF(f, kv_maxmemory_policy));
}

bool resp_is_out_of_memory(const struct resp_front *f)
{
    return LOAD(f->over_memory) ||
           (!LOAD(f->evicts) && (partitions_exceed_memory(f->o.partitions) ||
                                 engine_budget_exhausted(ENGINE_KEYS, ENGINE_MEMORY)));
}

bool resp_is_freeing(const struct resp_front *f)
{
    uint64_t pending, done;

    partitions_freeing(f->o.partitions, &pending, &done);
    return pending != 0;
}

/* Measuring makes the allocator release pages, which is too slow for each of many rejected writes. So a
 * shortage that this thread has confirmed stays valid for REMEASURE_US, unless keys were freed or the limit
 * has changed. */
static void measure_again(struct resp_front *f, uint64_t frees_done)
{
    static _Thread_local struct {
        uint64_t until_us, key_bytes, frees_done, limit;
    } confirmed;
    uint64_t key_bytes = engine_usage(ENGINE_KEYS, ENGINE_MEMORY);

    if (clock_mono_us() < confirmed.until_us && key_bytes >= confirmed.key_bytes &&
        frees_done == confirmed.frees_done && budget_limit() == confirmed.limit)
        return;
    if (budget_is_short())
        budget_sample();
    maxmemory_enforce(f);
    confirmed.until_us = resp_is_out_of_memory(f) ? clock_mono_us() + REMEASURE_US : 0;
    confirmed.key_bytes = key_bytes;
    confirmed.frees_done = frees_done;
    confirmed.limit = budget_limit();
}

bool resp_await_memory(struct exec *x)
{
    uint64_t pending, done;

    partitions_freeing(x->w->front->o.partitions, &pending, &done); /* first: they may end meanwhile */
    measure_again(x->w->front, done);
    return pending != 0 && budget_is_short() && cluster_retry_later(x);
}
