/* Suspends and resumes commands that reserve keys; see suspend_with_locked_keys.h. The thread-safety analysis cannot
 * follow a set of locks. */
#include "partition/suspend_with_locked_keys.h"

#include "base/clock.h"
#include "partition/private.h"

/* A single guard uses its thread's batch builder, which other callers need meanwhile. The partition's own
 * builder is free, because only multi-partition commands use it and they cannot enter. */
static void exchange_builders(struct partition_guard *g)
{
    struct batch_builder own = g->p->builder;

    g->p->builder = *g->fx.batch;
    *g->fx.batch = own;
}

static void reserve(struct reservation *r, struct partition_guard *guards,
                    uint32_t count) NO_THREAD_SAFETY_ANALYSIS
{
    *r = (struct reservation){.guards = guards, .count = count, .keeps_locks = r->keeps_locks};
    for (uint32_t i = 0; i < count; i++) {
        futex_lock_take(&guards[i].p->reservation);
        partition_set_paused(guards[i].p, PAUSED_RESERVED, true);
    }
    if (guards[0].in_set) /* sync marks need it only around the appends */
        spanning_unlock_shared(guards[0].p->ps);
}

void reservation_suspend(struct reservation *r, struct partition_guard *guards, uint32_t count)
{
    partition_note_held(false);
    if (r->suspended || count == 0)
        return;
    if (r->count == 0)
        reserve(r, guards, count);
    CHECK(r->guards == guards && r->count == count);
    if (!guards[0].in_set)
        exchange_builders(guards);
    for (uint32_t i = 0; i < count && !r->keeps_locks; i++)
        partition_unlock(guards[i].p);
    r->suspended = true;
}

void reservation_resume(struct reservation *r)
{
    if (!r->suspended)
        return;
    for (uint32_t i = 0; i < r->count && !r->keeps_locks; i++)
        partition_lock_no_keys(r->guards[i].p);
    if (!r->guards[0].in_set) {
        exchange_builders(r->guards);
        partition_note_held(true);
    }
    r->suspended = false;
}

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

        advance_batch_time(&r->guards[i]);
        partition_set_paused(p, PAUSED_RESERVED, false);
        futex_lock_release(&p->reservation);
        parking_wake_all(&p->reserved_parking);
    }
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
