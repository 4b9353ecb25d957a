/* A node can only evict keys of the partitions that it leads. So each limit is converted to a limit for
 * those keys, and the lowest applies.
 *
 * A cache is a database with its own limit and an eviction policy. When the node's memory runs short, the caches
 * shrink first, so that they cause no eviction and no refusal in another database. */
#include "protocols/resp/admin/maxmemory.h"

#include "base/clock.h"
#include "base/memory_budget.h"
#include "base/engine_budget.h"
#include "config/change.h"
#include "partition/memory_accounting.h"
#include "partition/slot_routing.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/scripting/script.h"
#include "protocols/resp/session.h"
#include "protocols/resp/transaction.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/database_binding.h"

#define REMEASURE_US 1000
#define ROOM_WANTED_US 5000000
/* A large write leaves the caches this part of their room, so that they accept their own writes. */
#define CACHE_FLOOR_DIVISOR 16
#define WRITE_COPIES 3 /* the request, the value and its copy for the log */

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

static bool shows_replicas(const struct resp_front *f)
{
    return counts_replicas(f) || primary_mode(f);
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

static uint32_t partitions_with_keys(const struct resp_front *f)
{
    return MIN_OF(partitions_key_count(f->o.partitions), partitions_shard_count(f->o.partitions));
}

/* In Redis Cluster a promoted replica has its own maxmemory, so a failover keeps the capacity. To match that,
 * each partition that a node leads beyond its even share raises the limit proportionally. */
static uint64_t failover_allowance(const struct resp_front *f, const struct partitions_memory *m)
{
    uint32_t nodes = MAX_OF(LOAD(f->memory_context.nodes), 1u), all = partitions_with_keys(f);
    uint64_t extra = minus(m->led, (all + nodes - 1) / nodes),
             each = OPTION_OF(f, kv_maxmemory) / MAX_OF(all / nodes, 1u);

    return counts_replicas(f) ? 0 : extra * MIN_OF(each, (uint64_t)INT64_MAX / all);
}

/* The led keys' part of a limit that includes replicas. They always get their proportional share: if the
 * replicas are too large, their own leaders evict. */
static uint64_t led_part(uint64_t limit, const struct partitions_memory *m, uint64_t replica_bytes)
{
    return MAX_OF(limit / MAX_OF(m->held, 1u) * m->led, minus(limit, replica_bytes));
}

static struct maxmemory_usage usage_of(struct resp_front *f, const struct partitions_memory *m)
{
    struct maxmemory_usage u = {.dataset = m->led_bytes, .replicas = m->replica_bytes};
    uint64_t shared =
        m->pool_led_bytes[MEMORY_POOL_SHARED] + (shows_replicas(f) ? m->shared_replica_bytes : 0);
    uint64_t keys = u.dataset + (shows_replicas(f) ? u.replicas : 0);

    u.used = overhead(f) + keys;
    u.own_pools = keys - shared;
    u.not_counted = u.own_pools +
                    MIN_OF(failover_allowance(f, m), minus(u.used - u.own_pools, OPTION_OF(f, kv_maxmemory)));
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
    return counts_replicas(f) ? led_part(for_keys, m, m->shared_replica_bytes)
                              : for_keys + failover_allowance(f, m);
}

/* The part of the eviction target available to led keys. */
static uint64_t led_target(uint64_t target, const struct partitions_memory *m)
{
    uint64_t part = led_part(target, m, m->replica_bytes), all = m->led_bytes + m->replica_bytes,
             memory = budget_data_limit();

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

/* ---- pools ---- */

struct limits {
    struct pool_policies policies;
    uint64_t maxmemory[KV_DATABASES]; /* of own pools */
    double cache_maxmemory;           /* its sum over the caches */
    struct partitions_memory memory;
    uint64_t room; /* the part of the eviction target that is left for pools that evict */
};

static void read_policies(const struct resp_front *f, struct limits *l)
{
    const struct database_settings *all = config_databases(f->o.config);

    l->policies.of[MEMORY_POOL_SHARED] = (uint8_t)OPTION_OF(f, kv_maxmemory_policy);
    for (uint32_t index = 0; all != NULL && index < all->count; index++) {
        const struct database_setting *own = database_own_memory(all, index);
        uint32_t db = database_of(f, index);

        if (own == NULL)
            continue;
        kv_db_set_add(&l->policies.own, db);
        l->policies.of[db] = own->policy;
        l->maxmemory[db] = own->maxmemory;
        l->cache_maxmemory += own->policy == KV_NOEVICTION ? 0 : (double)own->maxmemory;
    }
}

static uint64_t room_for_evicting_pools(struct resp_front *f, const struct limits *l)
{
    uint64_t target = eviction_target(f), room;

    if (target == 0)
        return UINT64_MAX;
    room = led_target(minus(target, l->memory.outbox_bytes), &l->memory);
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        if (l->policies.of[db] == KV_NOEVICTION)
            room = minus(room, l->memory.pool_led_bytes[db]);
    return room;
}

/* Returns whether the pool is evicting. */
static bool apply_limit(struct resp_front *f, const struct limits *l, uint32_t pool, uint64_t limit,
                        bool evicts, bool full)
{
    bool evicting;

    STORE(f->pools[pool].evicts, evicts);
    partitions_limit_memory(f->o.partitions, pool, limit);
    evicting = partitions_evict(f->o.partitions, pool, minus(l->memory.pool_led_bytes[pool], limit));
    STORE(f->pools[pool].is_full, (full && !evicting && (evicts || limit == 0)) || budget_is_short());
    return evicting;
}

static void limit_shared_pool(struct resp_front *f, const struct limits *l)
{
    uint64_t max = OPTION_OF(f, kv_maxmemory), bytes = l->memory.pool_led_bytes[MEMORY_POOL_SHARED];
    uint64_t limit = led_limit(f, &l->memory);
    /* As in Redis, a policy without a configured limit evicts nothing. */
    bool evicts = l->policies.of[MEMORY_POOL_SHARED] != KV_NOEVICTION &&
                  (max != 0 || OPTION_OF(f, kv_memory_budget) != 0);
    bool full = bytes > limit || (max != 0 && overhead(f) > max);

    if (evicts && l->room != UINT64_MAX) {
        limit = MIN_OF(limit, l->room);
        full |= bytes >= limit && engine_budget_exhausted(ENGINE_KEYS, ENGINE_MEMORY);
    }
    (void)apply_limit(f, l, MEMORY_POOL_SHARED, limit, evicts, full);
}

static uint64_t scaled(uint64_t bytes, double factor)
{
    return factor >= 1 ? bytes : (uint64_t)((double)bytes * factor);
}

/* Each node gets the share of the partitions that it leads, so a failover keeps the capacity. Returns whether
 * the database is evicting. */
static bool limit_own_pool(struct resp_front *f, const struct limits *l, uint32_t db)
{
    uint64_t max = l->maxmemory[db], bytes = l->memory.pool_led_bytes[db];
    uint64_t limit =
        max == 0 ? UINT64_MAX : scaled(max, (double)MAX_OF(l->memory.led, 1u) / partitions_with_keys(f));
    uint64_t wanted = clock_mono_us() < LOAD(f->room_wanted_until_us) ? LOAD(f->room_wanted) : 0;
    bool evicts = l->policies.of[db] != KV_NOEVICTION;

    if (evicts && l->room != UINT64_MAX) {
        uint64_t room = minus(l->room, l->memory.pool_led_bytes[MEMORY_POOL_SHARED]);

        room = MAX_OF(minus(room, wanted), room / CACHE_FLOOR_DIVISOR);
        limit = MIN_OF(limit, scaled(room, (double)max / l->cache_maxmemory));
    }
    return apply_limit(f, l, db, limit, evicts,
                       bytes > limit || (evicts && limit == 0 && l->memory.led != 0));
}

static void apply_limits(void *front)
{
    struct resp_front *f = front;
    struct limits l = {0};
    bool shrinks = false;

    read_policies(f, &l);
    partitions_set_eviction_policies(f->o.partitions, &l.policies);
    partitions_measure_memory(f->o.partitions, &l.memory);
    (void)usage_of(f, &l.memory); /* records the peak */
    l.room = room_for_evicting_pools(f, &l);
    limit_shared_pool(f, &l);
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        if (kv_db_set_has(&l.policies.own, db))
            shrinks |= limit_own_pool(f, &l, db);
    STORE(f->cache_is_shrinking, shrinks);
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

bool maxmemory_budget_allows(const struct resp_front *f, uint32_t db, uint64_t bytes)
{
    return LOAD(f->pools[partitions_pool_of(f->o.partitions, db)].evicts) ||
           engine_budget_left(ENGINE_KEYS, ENGINE_MEMORY) >= bytes;
}

bool maxmemory_make_room(struct resp_front *f, uint32_t db, uint64_t size)
{
    struct partitions_memory m;
    uint64_t bytes = WRITE_COPIES * size, cached = 0, now_us = clock_mono_us();

    if (config_databases(f->o.config) == NULL ||
        partitions_exceed_memory(f->o.partitions, partitions_pool_of(f->o.partitions, db)))
        return false;
    partitions_measure_memory(f->o.partitions, &m);
    for (uint32_t other = 0; other < KV_DATABASES; other++)
        cached += other != db && LOAD(f->pools[other].evicts) ? m.pool_led_bytes[other] : 0;
    if (cached <= budget_data_limit() / CACHE_FLOOR_DIVISOR || bytes > budget_data_limit())
        return false;
    if (now_us >= LOAD(f->room_wanted_until_us) || bytes >= LOAD(f->room_wanted)) {
        STORE(f->room_wanted, bytes);
        STORE(f->room_wanted_until_us, now_us + ROOM_WANTED_US);
    }
    return true;
}

void maxmemory_take_room(struct resp_front *f, uint64_t size)
{
    if (GM_UNLIKELY(LOAD(f->room_wanted) != 0) && WRITE_COPIES * size >= LOAD(f->room_wanted))
        STORE(f->room_wanted, 0);
}

bool resp_evicts_any_key(const struct resp_front *f)
{
    const struct database_settings *all = config_databases(f->o.config);

    for (uint32_t i = 0; all != NULL && i < all->count; i++)
        if (all->of[i].policy != KV_NOEVICTION && !kv_policy_spares((enum kv_policy)all->of[i].policy))
            return true;
    return LOAD(f->pools[MEMORY_POOL_SHARED].evicts) &&
           !kv_policy_spares((enum kv_policy)OPTION_OF(f, kv_maxmemory_policy));
}

bool resp_is_out_of_memory(const struct resp_front *f, uint32_t db)
{
    uint32_t pool = partitions_pool_of(f->o.partitions, db);

    return LOAD(f->pools[pool].is_full) ||
           (!LOAD(f->pools[pool].evicts) && (partitions_exceed_memory(f->o.partitions, pool) ||
                                             engine_budget_exhausted(ENGINE_KEYS, ENGINE_MEMORY)));
}

void maxmemory_report_databases(const struct resp_front *f, bool only_led,
                                void (*fn)(uint32_t index, const struct database_report *r, void *arg),
                                void *arg)
{
    const struct database_settings *all = config_databases(f->o.config);
    struct kv_db_usage usage[KV_DATABASES];

    partitions_database_usage(f->o.partitions, !only_led && shows_replicas(f), usage);
    for (uint32_t index = 0; index < KV_DATABASES; index++) {
        const struct database_setting *own = database_own_memory(all, index);
        uint32_t db = database_of(f, index);
        const struct kv_db_usage *u = &usage[db];
        struct database_report r = {
            .bytes = u->bytes,
            .keys = u->keys,
            .expires = u->expires,
            .evicted = u->evicted,
            .maxmemory = own == NULL ? 0 : own->maxmemory,
            .policy =
                database_policy_name(own == NULL ? (unsigned)OPTION_OF(f, kv_maxmemory_policy) : own->policy),
            .is_full =
                own != NULL && resp_is_out_of_memory(f, db) && partitions_exceed_memory(f->o.partitions, db),
        };

        if (u->keys != 0 || u->evicted != 0 || own != NULL)
            fn(index, &r, arg);
    }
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
static void measure_again(struct resp_front *f, uint32_t db, uint64_t frees_done)
{
    static _Thread_local struct {
        uint64_t until_us, key_bytes, frees_done, limit;
        uint32_t db;
    } confirmed;
    uint64_t key_bytes = engine_usage(ENGINE_KEYS, ENGINE_MEMORY);

    if (clock_mono_us() < confirmed.until_us && key_bytes >= confirmed.key_bytes &&
        frees_done == confirmed.frees_done && budget_limit() == confirmed.limit && db == confirmed.db)
        return;
    if (budget_is_short())
        budget_sample();
    maxmemory_enforce(f);
    confirmed.until_us = resp_is_out_of_memory(f, db) ? clock_mono_us() + REMEASURE_US : 0;
    confirmed.db = db;
    confirmed.key_bytes = key_bytes;
    confirmed.frees_done = frees_done;
    confirmed.limit = budget_limit();
}

/* The node's memory is short, and a cache is making room. */
static bool awaits_cache(const struct resp_front *f, uint32_t db)
{
    uint32_t pool = partitions_pool_of(f->o.partitions, db);

    return LOAD(f->cache_is_shrinking) && resp_is_out_of_memory(f, db) &&
           !partitions_exceed_memory(f->o.partitions, pool);
}

/* Memory is short, perhaps only because of this large request, and a cache will make room. */
static bool displaces_cache(const struct exec *x, uint32_t db)
{
    uint64_t size = x->s->in_multi ? transaction_bytes(x->s) : 0;
    uint32_t flags = x->cmd->flags | (x->s->in_multi ? transaction_flags(x->s) : 0);

    if (config_databases(x->w->front->o.config) == NULL || !(flags & (CMD_DENYOOM | CMD_MAY_REPLICATE)))
        return false;
    for (uint32_t i = 0; i < x->argc; i++)
        size += x->argv[i].len;
    return size >= BUDGET_LARGE && resp_is_out_of_memory(x->w->front, db) && acl_may_add_data(x->s) &&
           maxmemory_make_room(x->w->front, db, size);
}

bool resp_await_memory(struct exec *x, uint32_t db)
{
    uint64_t pending, done;

    partitions_freeing(x->w->front->o.partitions, &pending, &done); /* first: they may end meanwhile */
    measure_again(x->w->front, db, done);
    if (x->s->multi_failed) /* each remaining command would wait in vain */
        return false;
    return (displaces_cache(x, db) || (pending != 0 && budget_is_short()) || awaits_cache(x->w->front, db)) &&
           cluster_retry_later(x);
}
