/* Each partition publishes its exact size, and adds changes to the node's totals in steps, so that writers
 * rarely touch a shared cache line. */
#include "partition/memory_accounting.h"

#include <string.h>

#include "base/engine_budget.h"
#include "base/mem.h"
#include "kv/observer.h"
#include "partition/key_count.h"
#include "partition/private.h"

#define UNREPORTED_MAX (UINT64_C(512) << 10) /* of all partitions together */
#define UNREPORTED_SHARE 256                 /* and at most this part of the limit */
#define MOVE_MIN (UINT64_C(64) << 10)

static uint64_t moves; /* atomic: commands that may have moved more than MOVE_MIN between partitions */

static int64_t change_of(uint64_t *reported, uint64_t bytes)
{
    if (ALOADX(reported) == bytes)
        return 0;
    return (int64_t)(bytes - __atomic_exchange_n(reported, bytes, __ATOMIC_RELAXED));
}

static bool is_split_target(const struct partition *p)
{
    return ALOADX(&p->split.foreign_keys) == FOREIGN_KEYS_IN_TARGET;
}

/* ---- databases ---- */

uint32_t partition_databases_end(const struct partition *p)
{
    return MAX_OF(ALOAD(&p->memory.others_end), 1u);
}

struct kv_db_usage partition_database_usage(const struct partition *p, uint32_t db)
{
    const struct partition_memory *m = &p->memory;
    /* Read first: a total that includes another database is published after others_end. */
    struct kv_db_usage all = {ALOAD(&m->now.keys), ALOADX(&p->keys), ALOADX(&p->expires),
                              ALOADX(&p->evicted_total)};
    uint32_t end = ALOAD(&m->others_end);
    const struct kv_db_usage *u;

    if (db >= end)
        return db == 0 ? all : (struct kv_db_usage){0};
    u = db == 0 ? &m->first.now : &m->others[db].now;
    return (struct kv_db_usage){ALOADX(&u->bytes), ALOADX(&u->keys), ALOADX(&u->expires),
                                ALOADX(&u->evicted)};
}

static void publish_databases(struct partition *p)
{
    struct partition_memory *m = &p->memory;
    uint32_t end = 0;

    if (GM_LIKELY(kv_db_next(p->kv, 0) >= KV_DATABASES))
        return;
    if (m->others == NULL)
        m->others = mem_calloc(KV_DATABASES, sizeof(m->others[0]));
    for (uint32_t db = 0; db < KV_DATABASES; db = kv_db_next(p->kv, db)) {
        struct kv_db_usage now = kv_db_usage(p->kv, db), *to = db == 0 ? &m->first.now : &m->others[db].now;

        ASTOREX(&to->bytes, now.bytes);
        ASTOREX(&to->keys, now.keys);
        ASTOREX(&to->expires, now.expires);
        ASTOREX(&to->evicted, now.evicted);
        end = db + 1;
    }
    ASTORE(&m->others_end, end);
}

void partitions_database_usage(const struct partitions *ps, bool replicas,
                               struct kv_db_usage ret[KV_DATABASES])
{
    memset(ret, 0, KV_DATABASES * sizeof(ret[0]));
    for (const struct partition *p = ps->all; p < ps->all + ps->count; p++) {
        bool counts = (replicas || partition_role(p) >= PARTITION_LEADER) && !is_split_target(p);

        for (uint32_t db = 0; db < partition_databases_end(p); db++) {
            struct kv_db_usage u = partition_database_usage(p, db);

            ret[db].evicted += u.evicted;
            ret[db].bytes += counts ? u.bytes : 0;
            ret[db].keys += counts ? u.keys : 0;
            ret[db].expires += counts ? u.expires : 0;
        }
    }
}

/* ---- the node's totals ---- */

static uint64_t excess(const struct memory_pool *pool)
{
    uint64_t limit = ALOADX(&pool->limit), led;

    if (limit == UINT64_MAX)
        return 0;
    led = (uint64_t)MAX_OF(ALOADX(&pool->led_bytes), (int64_t)0);
    return led - MIN_OF(led, limit);
}

/* Makes the database count with `bytes` in its pool, which may have changed. True: it has grown. */
static bool charge(struct partition *p, uint32_t db, uint32_t pool, uint64_t bytes)
{
    uint64_t *charged = db == 0 ? &p->memory.first.charged : &p->memory.others[db].charged;
    uint64_t now = bytes << 1 | (pool == db), before;
    uint32_t former;

    if (ALOADX(charged) == now)
        return false;
    before = __atomic_exchange_n(charged, now, __ATOMIC_RELAXED);
    former = before & 1 ? db : MEMORY_POOL_SHARED;
    if (former != pool)
        __atomic_sub_fetch(&p->ps->pools[former].led_bytes, (int64_t)(before >> 1), __ATOMIC_RELAXED);
    __atomic_add_fetch(&p->ps->pools[pool].led_bytes, (int64_t)(bytes - (former == pool ? before >> 1 : 0)),
                       __ATOMIC_RELAXED);
    return bytes > before >> 1;
}

static void report(struct partition *p, bool as_led, bool starts_eviction)
{
    struct partition_memory *m = &p->memory;
    uint64_t keys = ALOADX(&m->now.keys);
    int64_t of_keys = change_of(&m->reported_keys, keys + ALOADX(&m->now.outbox)),
            of_topics = change_of(&m->reported_internal, ALOADX(&m->now.internal));

    if (of_keys != 0)
        engine_usage_add(ENGINE_KEYS, ENGINE_MEMORY, of_keys);
    if (of_topics != 0)
        engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, of_topics);
    as_led = as_led && !is_split_target(p);
    (void)change_of(&m->reported_led, as_led ? keys : 0);
    for (uint32_t db = 0; db < partition_databases_end(p); db++) {
        uint32_t pool = pool_of(p->ps, db);
        uint64_t bytes = as_led ? partition_database_usage(p, db).bytes : 0;
        bool has_grown = charge(p, db, pool, bytes);

        if (pool != pool_of(p->ps, db)) /* the options have changed meanwhile */
            (void)charge(p, db, pool_of(p->ps, db), bytes);
        else if (has_grown && starts_eviction && partitions_exceed_memory(p->ps, pool))
            partitions_start_eviction(p->ps, pool, excess(&p->ps->pools[pool]));
    }
}

static void publish(struct partition *p, struct kv_memory now)
{
    struct partition_memory *m = &p->memory;
    uint64_t total, reported;
    bool was_replica;

    ASTORE(&m->now.keys, now.keys);
    ASTOREX(&m->now.outbox, now.outbox);
    ASTOREX(&m->now.internal, now.internal);
    total = now.keys + now.outbox + now.internal;
    reported = ALOADX(&m->reported_keys) + ALOADX(&m->reported_internal);
    if (now.keys != 0 && MAX_OF(total, reported) - MIN_OF(total, reported) < ALOADX(&p->ps->report_step))
        return;
    /* A promoted replica counts from the next measurement on, which also raises the limit for it. */
    was_replica = ALOADX(&m->reported_led) == 0 && ALOADX(&m->reported_keys) != 0;
    report(p, partition_writes(p) && !was_replica, true);
}

void partition_note_memory(struct partition *p)
{
    struct kv_memory now;

    publish_databases(p); /* a move between databases leaves the total unchanged */
    if (kv_memory_changed(p->kv, &now))
        publish(p, now);
}

void partition_set_derived_bytes(struct partition *p, uint64_t bytes)
{
    kv_set_derived_bytes(p->kv, bytes);
    partition_note_memory(p);
}

/* A value that moves between partitions must never count in both, because that would evict keys. So those
 * that shrank are published first, and a concurrent measurement starts again. */
void partitions_note_memory(struct partition_guard *guards, uint32_t n)
{
    struct {
        struct partition *p; /* borrowed */
        struct kv_memory now;
    } few[64], *grown = n <= ARRAY_LEN(few) ? few : mem_alloc(n * sizeof(few[0]));
    uint32_t count = 0;
    uint64_t freed = 0;

    for (uint32_t i = 0; i < n; i++) {
        struct partition *p = guards[i].p;
        uint64_t before = ALOADX(&p->memory.now.keys);

        if (!guards[i].wrote || !kv_memory_changed(p->kv, &grown[count].now))
            continue;
        if (grown[count].now.keys > before) {
            grown[count++].p = p;
        } else {
            freed += before - grown[count].now.keys;
            publish_databases(p);
            publish(p, grown[count].now);
        }
    }
    if (count != 0 && freed > MOVE_MIN)
        __atomic_add_fetch(&moves, 1, __ATOMIC_ACQ_REL);
    for (uint32_t i = 0; i < count; i++) {
        publish_databases(grown[i].p);
        publish(grown[i].p, grown[i].now);
    }
    if (grown != few)
        mem_free(grown);
}

void partition_release_memory(struct partition *p)
{
    p->memory.now = (struct kv_memory){0};
    report(p, false, false);
    mem_free(p->memory.others);
}

static void measure_pools(const struct partition *p, bool leads, struct partitions_memory *ret)
{
    for (uint32_t db = 0; db < partition_databases_end(p); db++) {
        uint64_t bytes = partition_database_usage(p, db).bytes;
        uint32_t pool = pool_of(p->ps, db);

        *(leads ? &ret->led_bytes : &ret->replica_bytes) += bytes;
        if (leads)
            ret->pool_led_bytes[pool] += bytes;
        else if (pool == MEMORY_POOL_SHARED)
            ret->shared_replica_bytes += bytes;
    }
}

static void measure(struct partitions *ps, struct partitions_memory *ret)
{
    *ret = (struct partitions_memory){0};
    for (uint32_t i = 0; i < ps->count; i++) {
        struct partition *p = &ps->all[i];
        enum partition_role role = partition_role(p);
        bool leads = role >= PARTITION_LEADER;

        report(p, partition_writes(p), false);
        if (!is_split_target(p))
            measure_pools(p, leads, ret);
        ret->outbox_bytes += ALOADX(&p->memory.now.outbox);
        if (i >= partitions_key_count(ps) || !partition_has_slots(p))
            continue;
        ret->led += leads;
        ret->held += role != PARTITION_NONE;
    }
}

void partitions_measure_memory(struct partitions *ps, struct partitions_memory *ret)
{
    enum { ATTEMPTS = 4 }; /* moves that are this frequent are small */

    for (unsigned i = 0; i < ATTEMPTS; i++) {
        uint64_t before = ALOAD(&moves);

        measure(ps, ret);
        if (ALOAD(&moves) == before)
            return;
    }
}

void partitions_limit_memory(struct partitions *ps, uint32_t pool, uint64_t led_bytes)
{
    uint64_t lowest = led_bytes;

    ASTOREX(&ps->pools[pool].limit, led_bytes);
    for (uint32_t i = 0; i < MEMORY_POOLS; i++)
        if (pool_of(ps, i) == i)
            lowest = MIN_OF(lowest, ALOADX(&ps->pools[i].limit));
    ASTOREX(&ps->report_step, MIN_OF(lowest / UNREPORTED_SHARE, UNREPORTED_MAX) / ALOADX(&ps->slots.owning));
}

uint32_t partitions_pool_of(const struct partitions *ps, uint32_t db)
{
    return pool_of(ps, db);
}

bool partitions_exceed_memory(const struct partitions *ps, uint32_t pool)
{
    return excess(&ps->pools[pool]) != 0;
}

uint64_t partitions_snapshot_workspace(const struct partitions *ps, uint64_t *ret_written)
{
    uint64_t largest = ALOADX(&ps->snapshot_written);

    *ret_written = largest;
    for (uint32_t i = 0; i < ps->count; i++)
        if (!ALOADX(&ps->all[i].cache.on))
            largest = MAX_OF(largest, ALOADX(&ps->all[i].memory.now.keys));
    return largest;
}
