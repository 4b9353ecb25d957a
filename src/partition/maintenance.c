/* One thread of the node's partitions: expiry (P22), eviction (evict.c), the queues' timers, clients that wait for time to pass, the start of snapshots, and the safety net under parked commands. It takes partition
 * locks, hence normal priority, and holds one for at most a millisecond (P1).
 *
 * It looks every 20 ms while a timer of a queue is about to end, a client's time to come or a command is parked, else every 100 ms: a look touches every partition, and fifty a second were most of
 * what an idle node did. A queue's timer that would end before the next look ends that rest. */
#include <time.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "partition/placement_marker.h"
#include "partition/private.h"
#include "partition/purpose.h"
#include "partition/replica_reads.h"

#define TICK_MS 20
#define IDLE_MS 100
#define EXPIRE_MS 100 /* as Redis' hz 10 */
#define SNAPSHOT_MS 1000
#define SNAPSHOT_SOON_MS 100 /* while there is little space left or the logs grow fast */
#define HOLD_US 1000
#define EXPIRE_STEP 100
#define EXPIRE_ALONG 64  /* keys that a writer removes at once */
#define EXPIRE_US 5000   /* for one partition, before the next has its turn */
#define EFFECT_ROOM (256u << 10) /* what a batch of deletions may take */

/* One hold of the lock: up to a millisecond, in steps of 100 keys, each with its own look at who waits. True: there are more. */
static bool expire_hold(struct partition *p, bool waits)
{
    struct partition_guard g;
    uint64_t begun;
    bool more;

    maintenance_enter(p, waits, &g);
    if (!partition_writes(p) || !partition_allows(p, KEYS_ACTIVE_EXPIRY)) {
        p->expiry_behind |= g.keys_reserved; /* under a series of scripts, they remove the expired keys */
        partition_leave(&g); /* it stopped leading meanwhile, or keys are to stay */
        return false;
    }
    begun = clock_mono_us();
    p->expiry_behind = false;
    /* Deletions may use the reserve of a full disk; beyond that the expired wait, unseen by readers. */
    more = log_append_prepare(p->main, EFFECT_ROOM) == 0;
    while (more && partition_state(p) == PARTITION_OPEN && clock_mono_us() - begun < HOLD_US && g.fx.batch->bytes.len < EFFECT_ROOM / 2) {
        more = kv_expire_cycle(&g.kv, EXPIRE_STEP) == EXPIRE_STEP;
        if (partition_is_wanted(p))
            break;
    }
    p->expiry_behind = more;
    return partition_leave(&g) == 0 && more;
}

/* Several holds, so that others get in between. What this thread does not get done, those who write do: each removes two expired keys for one that it
 * writes, so that there are never many more of them than of the others. */
static bool expire(struct partition *p, bool waits)
{
    uint64_t begun = clock_mono_us();
    bool more;

    do {
        more = partition_may(p, TO_MAINTAIN) && expire_hold(p, waits);
    } while (more && clock_mono_us() - begun < EXPIRE_US && !ALOAD(&p->ps->stopping));
    return more;
}

void partition_expire_along(struct partition_guard *g)
{
    struct partition *p = g->p;

    p->expiry_owed += 2 * (uint32_t)g->fx.batch->count;
    if (p->expiry_owed < EXPIRE_ALONG || !partition_allows(p, KEYS_EVICTION))
        return;
    p->expiry_owed = 0;
    p->expiry_behind = kv_expire_cycle(&g->kv, EXPIRE_ALONG) == EXPIRE_ALONG;
}

/* A reader must not fail for it, nor wait for replicas that are not there. */
void partition_expire_met(struct partition_guard *g, bool may_write)
{
    struct partition *p = g->p;

    kv_expire_met(&g->kv, may_write && partition_allows(p, KEYS_LAZY_EXPIRY) &&
                              partition_quorum_ok(p) && partition_guard_room(g) > EFFECT_ROOM &&
                              log_append_prepare(p->main, g->fx.batch->bytes.len + EFFECT_ROOM) == 0);
}

/* Clients that wait for time to pass, too, are asked whether it has brought them something. */
static void serve_due(struct partition *p, bool waits)
{
    struct partition_guard g;

    maintenance_enter(p, waits, &g);
    if (partition_writes(p) && partition_allows(p, KEYS_EVICTION) && log_append_prepare(p->main, EFFECT_ROOM) == 0)
        kv_blocked_come_due(&g.kv);
    partition_leave(&g);
}

struct catch_up_job {
    struct bg_job job;
    struct partitions *ps;
};

/* Under a series of long scripts the keys are free only for moments, which a timer would rarely hit. */
static void run_catch_up(struct bg_job *job)
{
    struct catch_up_job *c = CONTAINER_OF(job, struct catch_up_job, job);
    struct partitions *ps = c->ps;

    mem_free(c);
    for (uint32_t i = 0; i < ps->count && !ALOAD(&ps->stopping); i++) {
        struct partition *p = &ps->all[i];

        if (!__atomic_exchange_n(&p->maintenance_missed, false, __ATOMIC_RELAXED))
            continue;
        if ((ALOADX(&p->expires) | ALOADX(&p->timed)) != 0)
            (void)expire(p, true);
        if (kv_blocked_due(p->kv) <= clock_wall_ms())
            serve_due(p, true);
    }
    (void)partitions_evict_round(ps, true);
    ASTORE(&ps->catching_up, false);
    partitions_job_end(ps);
}

void maintenance_enter(struct partition *p, bool waits, struct partition_guard *g)
{
    struct catch_up_job *c;

    partition_enter_background(p, waits ? 0 : PARTITION_NO_KEYS, g);
    if (!g->keys_reserved)
        return;
    ASTOREX(&p->maintenance_missed, true);
    if (__atomic_exchange_n(&p->ps->catching_up, true, __ATOMIC_ACQ_REL))
        return;
    c = mem_alloc(sizeof(*c));
    *c = (struct catch_up_job){.job.run = run_catch_up, .ps = p->ps};
    partitions_job_begin(p->ps);
    bg_submit(p->ps->o.workers, BG_UPKEEP, &c->job);
}

void maintenance_due(struct partitions *ps, int64_t at_ms)
{
    if (at_ms >= ALOADX(&ps->rests_until_ms))
        return;
    mutex_lock(&ps->mutex);
    if (ALOADX(&ps->rests_until_ms) != 0)
        pthread_cond_broadcast(&ps->maintenance_wake);
    ASTOREX(&ps->rests_until_ms, 0);
    mutex_unlock(&ps->mutex);
}

/* Sleeps so long, or until the node stops. True: a timer has ended the rest. */
static bool doze(struct partitions *ps, unsigned ms)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)ms * 1000;
    bool roused;

    mutex_lock(&ps->mutex);
    roused = ms > TICK_MS && ALOADX(&ps->rests_until_ms) == 0; /* during the last look */
    ASTOREX(&ps->rests_until_ms, ms > TICK_MS && !roused ? clock_wall_ms() + ms - TICK_MS : 0);
    if (!ps->stopping && !roused && !ALOADX(&ps->evict_woken))
        cond_wait_until(&ps->maintenance_wake, &ps->mutex, until_us);
    roused = ms > TICK_MS && ALOADX(&ps->rests_until_ms) == 0;
    ASTOREX(&ps->rests_until_ms, 0);
    mutex_unlock(&ps->mutex);
    return roused;
}

/* One look at all partitions. True: something will be due soon. *ret_behind: there are expired keys left. */
static bool look(struct partitions *ps, bool expiry, bool *ret_behind)
{
    bool soon = parking_nudge(ps);
    int64_t now_ms = clock_wall_ms();
    uint64_t swept_us = 0;

    for (uint32_t i = 0; i < ps->count && !ALOAD(&ps->stopping); i++) {
        struct partition *p = &ps->all[i];

        if (partition_state(p) != PARTITION_OPEN)
            continue;
        cache_maintain(p);
        if (expiry && (ALOADX(&p->expires) | ALOADX(&p->timed)) != 0 && (ps->pauses & pauses_blocking(KEYS_ACTIVE_EXPIRY)) == 0) {
            uint64_t begun = clock_mono_us();

            *ret_behind = expire(p, false) || *ret_behind;
            swept_us += clock_mono_us() - begun;
        }
        if (partition_may(p, TO_WRITE)) { /* without a lease nobody's use of a queue is known here */
            placement_marker_maintain(p);
            partition_queues_tick(&p->queues, now_ms);
            /* Readers that blocked on the follower may have received entries while it opened. */
            if (__atomic_exchange_n(&p->has_blocked_readers, false, __ATOMIC_RELAXED) || kv_blocked_due(p->kv) <= now_ms)
                serve_due(p, false);
            soon = soon || kv_blocked_due(p->kv) <= now_ms + IDLE_MS;
        } else if (partition_role(p) <= PARTITION_FOLLOWER) {
            partition_maintain_readers(p);
            partition_queues_tick(&p->queues, now_ms); /* exclusive queues live here whoever leads (rule 18) */
        }
        soon = soon || partition_queues_due_soon(&p->queues, now_ms);
    }
    if (swept_us != 0 && ps->o.swept != NULL)
        ps->o.swept(ps->o.swept_arg, swept_us);
    return soon;
}

static void *maintenance_main(void *arg)
{
    struct partitions *ps = arg;
    uint64_t expired_us = 0, snapshots_us = 0;
    bool soon = true, little = false, behind = false, evicting = false;

    while (!ALOAD(&ps->stopping)) {
        uint64_t now_us;
        bool expiry;

        if (doze(ps, soon || behind || evicting ? TICK_MS : MAX_OF(ALOADX(&ps->idle_ms), (unsigned)IDLE_MS)))
            (void)doze(ps, TICK_MS); /* however many timers are set, there are fifty looks a second at most */
        now_us = clock_mono_us();
        expiry = behind || now_us - expired_us >= EXPIRE_MS * 1000;
        if (expiry) {
            expired_us = now_us;
            behind = false;
        }
        ASTORE(&ps->rests_until_ms, INT64_MAX); /* a timer may be set where the look has been already */
        soon = look(ps, expiry, &behind);
        evicting = partitions_evict_round(ps, false);
        if (now_us - snapshots_us >= (little ? SNAPSHOT_SOON_MS : SNAPSHOT_MS) * 1000) {
            snapshots_us = now_us;
            little = snapshots_start_due(ps, now_us);
        }
    }
    return NULL;
}

void maintenance_start(struct partitions *ps)
{
    cond_init_monotonic(&ps->maintenance_wake);
    CHECK(thread_start(&ps->maintenance, "partitions", maintenance_main, ps) == 0);
    mutex_lock(&ps->mutex);
    ps->maintenance_started = true;
    mutex_unlock(&ps->mutex);
}

void maintenance_stop(struct partitions *ps)
{
    mutex_lock(&ps->mutex);
    /* Recovery, which starts it, is a job too. */
    while (!ps->maintenance_started && ps->jobs != 0)
        pthread_cond_wait(&ps->idle, &ps->mutex.m);
    if (!ps->maintenance_started) {
        mutex_unlock(&ps->mutex);
        return;
    }
    pthread_cond_broadcast(&ps->maintenance_wake);
    mutex_unlock(&ps->mutex);
    pthread_join(ps->maintenance, NULL);
    mutex_lock(&ps->mutex);
    ASTOREX(&ps->rests_until_ms, 0); /* there is nobody to wake any more */
    mutex_unlock(&ps->mutex);
    pthread_cond_destroy(&ps->maintenance_wake);
    ps->maintenance_started = false;
}
