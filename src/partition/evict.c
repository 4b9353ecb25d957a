/* Evicts keys from the partitions that this node leads while a pool (memory_accounting.h) exceeds its limit.
 * Followers apply the evictions from the log (rule 2).
 *
 * The memory check reports the excess bytes (partitions_evict). Each writer evicts about twice what it
 * writes, from its own partition. The partitions thread evicts the rest from all partitions, in short lock
 * holds, so the distribution of writes does not matter. Both evict keys whose score reaches a threshold (the
 * "bar"), set above most of that thread's latest node-wide sample (kv/evict.c). */
#include <stdlib.h>

#include "base/clock.h"
#include "partition/key_count.h"
#include "partition/memory_accounting.h"
#include "partition/private.h"
#include "partition/purpose.h"

enum {
    SAMPLE_KEYS = 64,   /* keys sampled for the threshold */
    WRITER_PROBES = 32, /* maximum buckets that a writer probes */
    FEW_KEYS = 64,      /* with fewer keys, a writer might evict what it just wrote */
    HOLD_US = 1000,     /* P1 */
    ROUND_US = 20000,   /* then the thread returns to its other work */
    EFFECT_ROOM = 256 << 10,
    SMALL_EFFECT_ROOM = 32 << 10, /* unless the disk is full: reserving writes zeros under the lock */
    URGENT_SHARE = 128,           /* of the limit */
};

/* A pool's policy and databases, as of one version. */
struct eviction {
    struct memory_pool *pool; /* borrowed */
    uint32_t version;
    struct kv_eviction how;
};

static struct eviction eviction_of(struct partitions *ps, uint32_t pool)
{
    struct eviction e = {.pool = &ps->pools[pool], .version = ALOAD(&ps->pools_version)};

    e.how.policy = (enum kv_policy)ALOAD(&e.pool->policy);
    for (size_t i = 0; i < ARRAY_LEN(ps->own_pools.words); i++)
        e.how.spared.words[i] = pool == MEMORY_POOL_SHARED ? ALOAD(&ps->own_pools.words[i])
                                                           : ~((uint64_t)(i == pool / 64) << pool % 64);
    return e;
}

/* 0 if the options have changed since eviction_of. */
static int64_t owed_of(const struct partitions *ps, const struct eviction *e)
{
    int64_t owed = ALOAD(&e->pool->owed);

    return e->version % 2 == 0 && e->version == ALOAD(&ps->pools_version) ? owed : 0;
}

/* Returns the number of evictable keys. */
static uint64_t candidates(const struct partition *p, const struct eviction *e)
{
    uint64_t n = 0;

    if (e->how.policy == KV_NOEVICTION || !partition_may(p, TO_MAINTAIN))
        return 0;
    for (uint32_t db = 0; db < partition_databases_end(p); db++) {
        if (!kv_db_set_has(&e->how.spared, db)) {
            struct kv_db_usage u = partition_database_usage(p, db);

            n += kv_policy_spares(e->how.policy) ? u.expires : u.keys;
        }
    }
    return n;
}

static uint64_t all_candidates(const struct partitions *ps, const struct eviction *e)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < ps->count; i++)
        n += candidates(&ps->all[i], e);
    return n;
}

static bool has_policies(const struct partitions *ps, const struct pool_policies *policies)
{
    for (uint32_t i = 0; i < MEMORY_POOLS; i++)
        if (ALOADX(&ps->has_own_pool[i]) != kv_db_set_has(&policies->own, i) ||
            (pool_of(ps, i) == i && ALOADX(&ps->pools[i].policy) != policies->of[i]))
            return false;
    return true;
}

static void change_policies(struct partitions *ps, const struct pool_policies *policies)
{
    __atomic_add_fetch(&ps->pools_version, 1, __ATOMIC_SEQ_CST);
    for (uint32_t i = 0; i < MEMORY_POOLS; i++) {
        ASTOREX(&ps->pools[i].limit, UINT64_MAX);
        ASTOREX(&ps->pools[i].owed, 0);
        ASTOREX(&ps->pools[i].bar, UINT64_MAX);
    }
    for (uint32_t i = 0; i < MEMORY_POOLS; i++) {
        ASTORE(&ps->pools[i].policy, policies->of[i]);
        ASTORE(&ps->has_own_pool[i], kv_db_set_has(&policies->own, i));
    }
    for (size_t i = 0; i < ARRAY_LEN(ps->own_pools.words); i++)
        ASTORE(&ps->own_pools.words[i], policies->own.words[i]);
    __atomic_add_fetch(&ps->pools_version, 1, __ATOMIC_SEQ_CST);
    ASTOREX(&ps->pools_applied, 0);
}

void partitions_set_eviction_policies(struct partitions *ps, const struct pool_policies *policies)
{
    struct kv_db_set counting = {0};
    uint32_t count = ps->count;

    if (!has_policies(ps, policies))
        change_policies(ps, policies);
    if (ALOADX(&ps->pools_applied) == count)
        return;
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        if (kv_policy_counts_uses((enum kv_policy)policies->of[pool_of(ps, db)]))
            kv_db_set_add(&counting, db);
    for (uint32_t i = 0; i < count; i++)
        kv_set_counting(ps->all[i].kv, &counting);
    ASTOREX(&ps->pools_applied, count);
}

static void wake_thread(struct partitions *ps)
{
    mutex_lock(&ps->mutex);
    if (ps->maintenance_started)
        pthread_cond_broadcast(&ps->maintenance_wake);
    mutex_unlock(&ps->mutex);
}

static _Thread_local uint64_t requested_round;

void partitions_start_eviction(struct partitions *ps, uint32_t pool, uint64_t over)
{
    if (ALOADX(&ps->pools[pool].policy) == KV_NOEVICTION)
        return;
    ASTOREX(&ps->pools[pool].owed, (int64_t)over);
    /* A small excess is left to the writers and to the thread's next round. */
    if (over <= ALOADX(&ps->pools[pool].limit) / URGENT_SHARE)
        return;
    requested_round = ++ps->evict_requested;
    if (!__atomic_exchange_n(&ps->evict_woken, true, __ATOMIC_SEQ_CST))
        wake_thread(ps);
}

uint64_t partitions_take_eviction_request(void)
{
    uint64_t round = requested_round;

    requested_round = 0;
    return round;
}

bool partitions_eviction_has_run(const struct partitions *ps, uint64_t request)
{
    return ps->evict_served >= request;
}

bool partitions_evict(struct partitions *ps, uint32_t pool, uint64_t over)
{
    struct eviction e = eviction_of(ps, pool);

    if (e.how.policy == KV_NOEVICTION)
        over = 0;
    /* A running transaction may yet replace the options that this excess follows from. */
    if ((*partitions_pauses(ps) & PAUSED_LONG_TRANSACTION) != 0)
        ASTORE(&e.pool->owed, 0);
    else
        ASTORE(&e.pool->owed, (int64_t)MIN_OF(over, (uint64_t)INT64_MAX));
    if (over == 0 || all_candidates(ps, &e) == 0)
        return false;
    wake_thread(ps);
    return true;
}

static void count_freed(const struct eviction *e, uint64_t bytes)
{
    if (bytes != 0)
        __atomic_fetch_sub(&e->pool->owed, (int64_t)bytes, __ATOMIC_RELAXED);
}

void partition_evict_along(struct partition_guard *g)
{
    struct partitions *ps = g->p->ps;
    struct eviction e = eviction_of(ps, pool_of(ps, g->kv.db));
    int64_t owed = owed_of(ps, &e);
    uint64_t bar = ALOADX(&e.pool->bar), wrote = g->fx.batch->bytes.len;
    uint32_t probes = MIN_OF(2 * (uint32_t)g->fx.batch->count, (uint32_t)WRITER_PROBES);

    if (g->background || owed <= 0 || bar == UINT64_MAX || candidates(g->p, &e) < FEW_KEYS ||
        !partition_allows(g->p, KEYS_EVICTION))
        return;
    count_freed(&e, kv_evict(&g->kv, &e.how, bar, probes, MIN_OF((uint64_t)owed, 2 * wrote)));
}

/* ---- the partitions thread ---- */

static uint32_t sample(struct partition *p, const struct eviction *e, uint64_t *ret, uint32_t max)
{
    struct partition_guard g;
    uint32_t n;

    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    n = partition_state(p) == PARTITION_OPEN ? kv_evict_sample(&g.kv, &e->how, ret, max) : 0;
    partition_leave(&g);
    return n;
}

static int descending(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? 1 : x > y ? -1 : 0;
}

/* Estimates the score of the best of maxmemory-samples random evictable keys on this node. Each partition is
 * sampled in proportion to its evictable keys. */
static uint64_t compute_threshold(struct partitions *ps, const struct eviction *e, uint64_t all)
{
    const struct kv_forms *forms = ps->o.kv.shared != NULL ? ps->o.kv.shared : &ps->o.kv.forms;
    uint32_t samples = __atomic_load_n(&forms->evict_samples, __ATOMIC_RELAXED), n = 0;
    uint64_t scores[SAMPLE_KEYS], step = MAX_OF(all / SAMPLE_KEYS, (uint64_t)1),
                                  next = clock_mono_ns() % step, before = 0;

    if (e->how.policy == KV_ALLKEYS_RANDOM || e->how.policy == KV_VOLATILE_RANDOM)
        return 0;
    for (uint32_t i = 0; i < ps->count && n < SAMPLE_KEYS; i++) {
        uint64_t here = candidates(&ps->all[i], e);
        uint32_t wanted = 0;

        for (; next < before + here && n + wanted < SAMPLE_KEYS; next += step)
            wanted++;
        before += here;
        if (wanted != 0)
            n += sample(&ps->all[i], e, scores + n, wanted);
    }
    if (n == 0)
        return UINT64_MAX;
    qsort(scores, n, sizeof(scores[0]), descending);
    return scores[n / (samples + 1)];
}

static uint64_t evict_partition(struct partition *p, const struct eviction *e, uint64_t bar, uint64_t bytes,
                                bool waits)
{
    uint64_t begun, freed = 0, more;
    size_t room = log_store_may_grow(p->ps->o.store) ? SMALL_EFFECT_ROOM : EFFECT_ROOM;
    struct partition_guard g;
    int64_t owed;

    maintenance_enter(p, waits, &g);
    /* The pause is checked first, because its transaction may change the options. */
    owed = partition_allows(p, KEYS_EVICTION) ? owed_of(p->ps, e) : 0;
    if (owed <= 0) {
        (void)partition_leave(&g); /* meanwhile, others have evicted enough or the options have changed */
        return 0;
    }
    bytes = MIN_OF(bytes, (uint64_t)owed);
    begun = clock_mono_us();
    /* Deletions may use the reserve of a full disk. */
    if (candidates(p, e) != 0 && log_append_prepare(p->main, room) == 0) {
        do {
            more = kv_evict(&g.kv, &e->how, bar, 8, bytes - freed);
            freed += more;
        } while (more != 0 && freed < bytes && g.fx.batch->bytes.len < room / 2 && !partition_is_wanted(p) &&
                 clock_mono_us() - begun < HOLD_US);
    }
    return partition_leave(&g) == 0 ? freed : 0;
}

/* Evicts proportionally from each partition, starting at a random one, so that none is emptied before the
 * others. */
static uint64_t evict_everywhere(struct partitions *ps, const struct eviction *e, uint64_t owed, uint64_t all,
                                 bool waits)
{
    uint64_t bar = compute_threshold(ps, e, all), freed = 0;
    uint32_t first = (uint32_t)(clock_mono_ns() % ps->count);

    if (e->version != ALOAD(&ps->pools_version))
        return 0;
    ASTOREX(&e->pool->bar, bar);
    for (uint32_t i = 0; i < ps->count && owed_of(ps, e) > 0 && !ALOAD(&ps->stopping); i++) {
        struct partition *p = &ps->all[(first + i) % ps->count];
        uint64_t here = candidates(p, e), bytes;

        if (here == 0)
            continue;
        bytes = evict_partition(p, e, bar, (uint64_t)((double)owed * (double)here / (double)all) + 1, waits);
        count_freed(e, bytes);
        freed += bytes;
    }
    return freed;
}

static bool evict_pool(struct partitions *ps, uint32_t pool, bool waits)
{
    struct eviction e = eviction_of(ps, pool);
    uint64_t begun = clock_mono_us(), all;
    int64_t owed;

    do {
        owed = owed_of(ps, &e);
        if (owed <= 0)
            return false;
        all = all_candidates(ps, &e);
    } while (all != 0 && evict_everywhere(ps, &e, (uint64_t)owed, all, waits) != 0 &&
             clock_mono_us() - begun < ROUND_US && !ALOAD(&ps->stopping));
    return all != 0 && owed_of(ps, &e) > 0;
}

static bool evict_round(struct partitions *ps, bool waits)
{
    bool more = false;

    for (uint32_t pool = 0; pool < MEMORY_POOLS; pool++)
        if (pool_of(ps, pool) == pool && ALOADX(&ps->pools[pool].owed) > 0)
            more |= evict_pool(ps, pool, waits);
    return more;
}

bool partitions_evict_round(struct partitions *ps, bool waits)
{
    uint64_t requested;
    bool more;

    if (waits)
        return evict_round(ps, true);
    __atomic_store_n(&ps->evict_woken, false, __ATOMIC_SEQ_CST);
    requested = ps->evict_requested;
    more = evict_round(ps, false);
    ps->evict_served = requested;
    return more;
}
