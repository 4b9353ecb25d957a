/* The partition lock (P1, P2).
 *
 * A worker tries; failing that it announces itself in `waiters`, spins 5 us, waits until 500 us have passed, then parks: its session leaves a struct partition_park and
 * goes on with other work. Whoever unlocks wakes one of those parked, by a mail to its worker.
 *
 * Nobody is forgotten: a worker enters the parking's list first and then tries the lock once more, an unlocker unlocks first and then looks at the count. Either the
 * last try succeeds or the unlocker sees the count: neither the exchange that unlocks nor the try that locks lets a load pass. Maintenance nudges nevertheless
 * (parking_nudge), for the spanning lock, which promises no such thing.
 *
 * A background holder looks at partition_is_wanted after every key or 16 elements; when it has given the lock up it waits until no worker waits before it takes it
 * again, since a released lock goes to whoever is running, and that is the one who released it.
 *
 * Clang's analysis cannot follow sets of locks taken in order: the functions here that take or give them are exempt. */
#include <sched.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "io/blocking.h"
#include "io/conn.h"
#include "partition/private.h"
#include "partition/suspend_with_locked_keys.h"

#define SPIN_NS 5000
#define SPANNING_SPINS 512
#define WAIT_NS 500000
#define POLITE_MAX_US 100000 /* a background holder waits no longer for workers to be done */

static void deliver_woken(struct worker *w, struct mail *m);

void parking_init(struct parking *k, struct partitions *ps, struct partition *p)
{
    k->ps = ps;
    k->p = p;
    list_init(&k->list);
    k->count = 0;
}

void wakers_init(struct partitions *ps)
{
    ps->waker_count = workers_count(ps->o.workers);
    ps->wakers = mem_calloc(ps->waker_count, sizeof(ps->wakers[0]));
    for (unsigned i = 0; i < ps->waker_count; i++) {
        ps->wakers[i].mail.deliver = deliver_woken;
        ps->wakers[i].ps = ps;
        list_init(&ps->wakers[i].woken);
    }
}

/* ---- parking ----------------------------------------------------------------------------------------------------------- */

static void park_add(struct parking *k, struct partition_park *park)
{
    struct partitions *ps = k->ps;

    CHECK(!list_linked(&park->node));
    mutex_lock(&ps->park_mutex);
    park->at = park->from = k;
    list_push_back(&k->list, &park->node);
    __atomic_fetch_add(&k->count, 1, __ATOMIC_SEQ_CST);
    mutex_unlock(&ps->park_mutex);
    __atomic_fetch_add(&k->total, 1, __ATOMIC_RELAXED);
}

/* Wherever it is; under park_mutex. */
static void park_take(struct partition_park *park)
{
    if (park->at != NULL)
        __atomic_fetch_sub(&park->at->count, 1, __ATOMIC_SEQ_CST);
    park->at = NULL;
    list_remove(&park->node);
}

/* It is in a parking's list, for certain. */
static int now_waits(struct partition_park *park)
{
    park->waits = true;
    if (park->conn != NULL)
        conn_pause_input(park->conn);
    return ERR_PARKED;
}

static void waits_no_more(struct partition_park *park)
{
    park->waits = false;
    if (park->conn != NULL)
        conn_resume_input(park->conn);
}

/* The lock was free after all. */
static void park_undo(struct partitions *ps, struct partition_park *park)
{
    mutex_lock(&ps->park_mutex);
    park_take(park);
    mutex_unlock(&ps->park_mutex);
}

/* Who waits for the end of a handover is not woken by an unlock: it would only park again. */
static bool hands_over(const struct parking *k)
{
    return !k->for_opening && k->p != NULL && ALOADX(&k->p->role) == PARTITION_PARKED && partition_still_leased(k->p) == 0;
}

static void wake_one(struct parking *k)
{
    struct partitions *ps = k->ps;
    struct waker *waker;
    bool post = false;

    mutex_lock(&ps->park_mutex);
    if (!list_empty(&k->list) && !hands_over(k)) {
        struct partition_park *park = LIST_ENTRY(k->list.next, struct partition_park, node);

        park_take(park);
        waker = &ps->wakers[worker_index(park->worker)];
        list_push_back(&waker->woken, &park->node);
        post = !waker->posted;
        waker->posted = true;
        if (post)
            worker_post(park->worker, &waker->mail);
    }
    mutex_unlock(&ps->park_mutex);
}

static bool is_free(struct parking *k) NO_THREAD_SAFETY_ANALYSIS
{
    if (k->for_opening)
        return false;
    if (k->p == NULL)
        return ALOAD(&k->ps->spanning.word) == 0;
    if (hands_over(k) || !futex_lock_try(&k->p->lock))
        return false;
    futex_lock_release(&k->p->lock);
    return true;
}

static void deliver_woken(struct worker *w, struct mail *m)
{
    struct waker *waker = CONTAINER_OF(m, struct waker, mail);
    struct partitions *ps = waker->ps;
    unsigned n = 0;

    for (;;) {
        struct partition_park *park;
        struct parking *from;

        mutex_lock(&ps->park_mutex);
        if (n == 0)
            waker->posted = false; /* who is woken from here on gets a mail of its own */
        if (list_empty(&waker->woken) || n++ == 64) {
            /* A command that parks again and is woken at once must not keep the loop from its other work. */
            if (!list_empty(&waker->woken) && !waker->posted) {
                waker->posted = true;
                worker_post(w, &waker->mail);
            }
            mutex_unlock(&ps->park_mutex);
            return;
        }
        park = LIST_ENTRY(waker->woken.next, struct partition_park, node);
        from = park->from;
        park_take(park);
        mutex_unlock(&ps->park_mutex);
        waits_no_more(park);
        if (park->retry != NULL)
            park->retry(w, park);
        /* Had it no more business here, the next must not wait for somebody else's unlock. */
        if (__atomic_load_n(&from->count, __ATOMIC_SEQ_CST) != 0 && is_free(from))
            wake_one(from);
    }
}

void partition_park_cancel(struct partition_park *park)
{
    struct parking *from = park->from;

    if (!park->waits)
        return;
    park_undo(from->ps, park);
    waits_no_more(park);
    if (__atomic_load_n(&from->count, __ATOMIC_SEQ_CST) != 0 && is_free(from))
        wake_one(from);
}

static bool nudge(struct parking *k)
{
    if (ALOADX(&k->count) == 0)
        return false;
    if (is_free(k))
        wake_one(k);
    return true;
}

bool parking_nudge(struct partitions *ps)
{
    bool any = nudge(&ps->spanning_parking);

    for (uint32_t i = 0; i < ps->count; i++)
        any = nudge(&ps->all[i].parking) || any;
    return any;
}

int partition_park_here(struct partition *p, struct partition_park *park)
{
    park_add(&p->parking, park);
    return now_waits(park);
}

void partition_park_opening(struct partition_guard *g, struct partition_park *park)
{
    park_add(&g->p->opening, park);
    (void)now_waits(park);
}

int partition_park_reserved(struct partition *p, struct partition_park *park)
{
    if (reservation_admits(p))
        return 0;
    if (park != NULL)
        park_add(&p->reserved_parking, park);
    partition_unlock(p);
    return park != NULL ? now_waits(park) : ERR_BUSY;
}

void parking_wake_all(struct parking *k)
{
    for (uint32_t n = ALOAD(&k->count); n > 0; n--)
        wake_one(k);
}

void partition_unpark_opened(struct partition *p)
{
    parking_wake_all(&p->opening);
}

void partition_unpark_all(struct partition *p)
{
    parking_wake_all(&p->parking);
}

/* ---- the lock of one ------------------------------------------------------------------------------------------------------ */

static void relax(void)
{
#if defined(__x86_64__)
    __builtin_ia32_pause();
#endif
}

int partition_lock_slow(struct partition *p, struct partition_park *park) NO_THREAD_SAFETY_ANALYSIS
{
    uint64_t begun = clock_mono_ns();
    int err = 0;

    __atomic_fetch_add(&p->waiters, 1, __ATOMIC_SEQ_CST);
    do {
        for (int i = 0; i < 32; i++)
            relax();
        if (futex_lock_try(&p->lock))
            goto done;
    } while (clock_mono_ns() - begun < SPIN_NS);
    if (futex_lock_take_until(&p->lock, clock_mono_ns() + WAIT_NS))
        goto done;
    if (park == NULL) {
        err = ERR_BUSY;
        goto done;
    }
    park_add(&p->parking, park);
    if (futex_lock_try(&p->lock))
        park_undo(p->ps, park);
    else
        err = now_waits(park);
done:
    __atomic_fetch_sub(&p->waiters, 1, __ATOMIC_SEQ_CST);
    return err;
}

void partition_wake_parked(struct partition *p)
{
    wake_one(&p->parking);
}

struct kv *partition_peek(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    if (__atomic_load_n(&p->state, __ATOMIC_ACQUIRE) != PARTITION_OPEN || ALOADX(&p->role) != PARTITION_LEADER || !futex_lock_try(&p->lock))
        return NULL;
    return partition_internal_kv(p); /* a slow command may be changing the other databases */
}

void partition_unpeek(struct partition *p)
{
    partition_unlock(p);
}

bool partition_is_wanted(const struct partition *p)
{
    return ALOADX(&p->waiters) != 0 || ALOADX(&p->parking.count) != 0;
}

void partition_lock_no_keys(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    if (ALOAD(&p->waiters) != 0) {
        uint64_t begun = clock_mono_us();

        for (unsigned i = 0; ALOAD(&p->waiters) != 0 && clock_mono_us() - begun < POLITE_MAX_US; i++) {
            if (i < 50) {
                sched_yield();
            } else {
                thread_sleep_us(20);
            }
        }
    }
    if (GM_LIKELY(!keys_are_reserved(p))) {
        futex_lock_take(&p->lock);
        return;
    }
    /* A long command releases the lock only for a moment, unless it sees a waiter. */
    __atomic_fetch_add(&p->waiters, 1, __ATOMIC_SEQ_CST);
    futex_lock_take(&p->lock);
    __atomic_fetch_sub(&p->waiters, 1, __ATOMIC_SEQ_CST);
}

void partition_lock_background(struct partition *p) NO_THREAD_SAFETY_ANALYSIS
{
    partition_lock_no_keys(p);
    if (GM_LIKELY(!keys_are_reserved(p)))
        return;
    __atomic_fetch_add(&p->reservation_waiters, 1, __ATOMIC_SEQ_CST);
    do {
        partition_unlock(p);
        bg_set_blocked(true);
        futex_lock_take(&p->reservation);
        futex_lock_release(&p->reservation);
        bg_set_blocked(false);
        futex_lock_take(&p->lock);
    } while (keys_are_reserved(p));
    __atomic_fetch_sub(&p->reservation_waiters, 1, __ATOMIC_SEQ_CST);
}

/* ---- the spanning lock ------------------------------------------------------------------------------------------------------- */

/* Not a pthread rwlock: a script's watchdog thread releases what the script's thread has taken. */
static bool spanning_try_shared(struct partitions *ps)
{
    if (__atomic_load_n(&ps->spanning.word, __ATOMIC_SEQ_CST) != 0)
        return false;
    __atomic_fetch_add(&ps->spanning_shared, 1, __ATOMIC_SEQ_CST);
    if (GM_LIKELY(__atomic_load_n(&ps->spanning.word, __ATOMIC_SEQ_CST) == 0))
        return true;
    spanning_unlock_shared(ps);
    return false;
}

static bool spanning_share_until(struct partitions *ps, uint64_t until_ns) NO_THREAD_SAFETY_ANALYSIS
{
    if (!futex_lock_take_until(&ps->spanning, until_ns))
        return false;
    __atomic_fetch_add(&ps->spanning_shared, 1, __ATOMIC_SEQ_CST);
    spanning_unlock_exclusive(ps);
    return true;
}

int spanning_lock_shared(struct partitions *ps, struct partition_park *park)
{
    uint64_t begun;

    if (spanning_try_shared(ps))
        return 0;
    begun = clock_mono_ns();
    do {
        for (int i = 0; i < 32; i++)
            relax();
        if (spanning_try_shared(ps))
            return 0;
    } while (clock_mono_ns() - begun < SPIN_NS);
    if (spanning_share_until(ps, clock_mono_ns() + WAIT_NS))
        return 0;
    if (park == NULL)
        return ERR_BUSY;
    park_add(&ps->spanning_parking, park);
    if (!spanning_try_shared(ps))
        return now_waits(park);
    park_undo(ps, park);
    return 0;
}

void spanning_wait_shared(struct partitions *ps)
{
    if (!spanning_try_shared(ps))
        (void)spanning_share_until(ps, 0);
}

void spanning_unlock_shared(struct partitions *ps)
{
    CHECK(__atomic_fetch_sub(&ps->spanning_shared, 1, __ATOMIC_SEQ_CST) != 0);
}

void spanning_lock_exclusive(struct partitions *ps) NO_THREAD_SAFETY_ANALYSIS
{
    futex_lock_take(&ps->spanning);
    for (unsigned i = 0; __atomic_load_n(&ps->spanning_shared, __ATOMIC_SEQ_CST) != 0; i++) {
        if (i < SPANNING_SPINS)
            relax();
        else
            thread_sleep_us(20);
    }
}

void spanning_unlock_exclusive(struct partitions *ps) NO_THREAD_SAFETY_ANALYSIS
{
    futex_lock_release(&ps->spanning);
    for (uint32_t n = __atomic_load_n(&ps->spanning_parking.count, __ATOMIC_SEQ_CST); n > 0; n--)
        wake_one(&ps->spanning_parking);
}
