/* Suspends and resumes commands that reserve keys; see suspend_with_locked_keys.h. The thread-safety analysis cannot
 * follow a set of locks. */
#include "partition/suspend_with_locked_keys.h"

#include "base/clock.h"
#include "base/mem.h"
#include "kv/isolation.h"
#include "partition/private.h"

/* A guard uses a batch builder of its thread or partition, which other callers need meanwhile. */
struct own_batch {
    struct batch_builder builder;
    struct batch_builder *home; /* borrowed */
};

__thread const struct key_check *reservation_key_check;
static __thread struct reservation *running; /* between reservation_run_unlocked and _finish_unlocked */

static void reserve(struct reservation *r, struct partition_guard *guards,
                    uint32_t count) NO_THREAD_SAFETY_ANALYSIS
{
    if (r->count != 0) {
        CHECK(r->guards == guards && r->count == count);
        return;
    }
    *r = (struct reservation){.guards = guards, .count = count, .keeps_locks = r->keeps_locks};
    r->batches = mem_alloc(count * sizeof(r->batches[0]));
    for (uint32_t i = 0; i < count; i++) {
        struct partition_guard *g = &guards[i];

        CHECK(!g->keys_reserved);
        futex_lock_take(&g->p->reservation);
        partition_set_paused(g->p, PAUSED_RESERVED, true);
        r->batches[i] = (struct own_batch){*g->fx.batch, g->fx.batch};
        *g->fx.batch = (struct batch_builder){0};
        g->fx.batch = &r->batches[i].builder;
    }
    if (guards[0].in_set) /* sync marks need it only around the appends */
        spanning_unlock_shared(guards[0].p->ps);
}

void reservation_suspend(struct reservation *r, struct partition_guard *guards, uint32_t count)
{
    partition_note_held(false);
    if (count == 0 || r->suspended)
        return;
    reserve(r, guards, count);
    for (uint32_t i = 0; i < count && !r->keeps_locks; i++)
        partition_unlock(guards[i].p);
    r->suspended = true;
}

static void reunite_keyspace(struct partition_guard *g)
{
    struct partition *p = g->p;

    if (p->isolation != NULL)
        kv_isolation_end(p->isolation);
    if (p->internal_kv != NULL)
        kv_join_internal(p->kv, p->internal_kv);
    p->isolation = NULL;
    p->internal_kv = NULL;
    g->kv.kv = p->kv;
}

void reservation_resume(struct reservation *r)
{
    if (!r->suspended)
        return;
    for (uint32_t i = 0; i < r->count; i++) {
        if (!r->keeps_locks)
            partition_lock_no_keys(r->guards[i].p);
        reunite_keyspace(&r->guards[i]);
    }
    if (!r->guards[0].in_set)
        partition_note_held(true);
    r->suspended = false;
}

/* ---- running without the locks ---- */

static bool belongs_to(const struct partition *p, struct slice key)
{
    return partitions_index_of_key(p->ps, key) == p->index;
}

static bool can_isolate(const struct partition_guard *g, const struct slice *keys, uint32_t key_count)
{
    for (uint32_t k = 0; k < key_count; k++)
        if (kv_key_is_awaited(g->p->kv, g->kv.db, keys[k]))
            return false;
    return kv_allows_isolation(g->p->kv);
}

static void isolate(struct partition_guard *g, const struct slice *keys, uint32_t key_count)
{
    struct partition *p = g->p;

    p->isolation = kv_isolation_new(p->kv, g->kv.db);
    for (uint32_t k = 0; k < key_count; k++)
        if (!g->in_set || belongs_to(p, keys[k]))
            kv_isolation_add(p->isolation, keys[k]);
    g->kv.kv = kv_isolation_keyspace(p->isolation);
}

static void needs_internal(void *reservation)
{
    CHECK(running == reservation);
    reservation_resume(running);
}

void reservation_continue_unlocked(void)
{
    struct reservation *r = running;

    if (r == NULL || r->suspended)
        return;
    for (uint32_t i = 0; i < r->count; i++)
        r->guards[i].p->internal_kv = kv_split_internal(r->guards[i].p->kv, needs_internal, r);
    reservation_suspend(r, r->guards, r->count);
}

void reservation_run_unlocked(struct reservation *r, struct partition_guard *guards, uint32_t count,
                              const struct slice *keys, uint32_t key_count)
{
    bool isolates = keys != NULL;

    CHECK(running == NULL && count != 0);
    running = r;
    reservation_resume(r);
    reserve(r, guards, count);
    for (uint32_t i = 0; i < count && isolates; i++)
        isolates = can_isolate(&guards[i], keys, key_count);
    if (!isolates) {
        reservation_continue_unlocked();
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        isolate(&guards[i], keys, key_count);
    reservation_suspend(r, guards, count);
}

void reservation_finish_unlocked(struct reservation *r)
{
    CHECK(running == r);
    reservation_resume(r);
    running = NULL;
}

/* Nothing is evicted from a reserved partition, so its writers would exceed the limit without bound. */
static bool eviction_is_behind(const struct partitions *ps, uint32_t db)
{
    enum { EXCESS_SHARE = 8 };
    const struct memory_pool *pool = &ps->pools[pool_of(ps, db)];

    return ALOADX(&pool->owed) > (int64_t)(ALOADX(&pool->limit) / EXCESS_SHARE);
}

/* Serving a blocked client may write to any key, so it has to wait too. */
bool partition_key_is_free(const struct partition *p, uint32_t db, struct slice key, bool writes)
{
    return !kv_isolation_has(p->isolation, key) &&
           !(writes && (kv_key_is_awaited(p->kv, db, key) || eviction_is_behind(p->ps, db)));
}

/* Only a caller with all keys may start a change capture. */
bool reservation_admits(const struct partition *p)
{
    const struct key_check *c = reservation_key_check;

    return c != NULL && p->isolation != NULL && p->pauses == PAUSED_RESERVED &&
           ALOAD(&p->ps->tapper) == NULL && c->keys_are_free(c->arg, p);
}

/* ---- the end of a reservation ---- */

/* Others have appended meanwhile, and timestamps never decrease within a log (rule 10, effects). The time
 * that the keyspace sees is unchanged. */
static void advance_batch_time(struct partition_guard *g)
{
    int64_t by_ms = MAX_OF(g->p->floor_ms - g->fx.now_ms, 0);

    g->fx.now_ms += by_ms;
    g->fx.batch->base_timestamp += by_ms;
    g->fx.batch->max_timestamp += by_ms;
}

void reservation_end(struct reservation *r) NO_THREAD_SAFETY_ANALYSIS
{
    if (r->count == 0)
        return;
    if (r->guards[0].in_set) {
        reservation_suspend(r, r->guards, r->count); /* the spanning lock is first in the lock order */
        spanning_wait_shared(r->guards[0].p->ps);
    }
    reservation_resume(r);
    for (uint32_t i = 0; i < r->count; i++) {
        struct partition *p = r->guards[i].p;

        batch_builder_fini(r->batches[i].home);
        *r->batches[i].home = r->batches[i].builder;
        r->guards[i].fx.batch = r->batches[i].home;
        advance_batch_time(&r->guards[i]);
        partition_set_paused(p, PAUSED_RESERVED, false);
        if (batch_is_empty(r->guards[i].fx.batch)) /* otherwise leaving does it */
            partition_note_counts(p);
        futex_lock_release(&p->reservation);
        parking_wake_all(&p->reserved_parking);
    }
    mem_free(r->batches);
    *r = (struct reservation){0};
}

bool partition_enter_within(struct partition *p, uint32_t db, uint32_t timeout_ms, struct partition_guard *g)
{
    uint64_t until_ns = clock_mono_ns() + (uint64_t)timeout_ms * 1000000;

    for (;;) {
        partition_enter_background(p, PARTITION_NO_KEYS, g);
        if (!g->keys_reserved)
            break;
        (void)partition_leave(g); /* its batch is empty */
        if (clock_mono_ns() >= until_ns || !futex_lock_take_until(&p->reservation, until_ns))
            return false;
        futex_lock_release(&p->reservation);
    }
    g->kv.db = db;
    return true;
}

bool partition_keys_are_awaited(const struct partition *p)
{
    return ALOADX(&p->reservation_waiters) != 0;
}
