#include "protocols/resp/scripting/script_watchdog.h"

#include "base/diag.h"
#include "base/futex_lock.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "base/thread.h"
#include "io/blocking.h"
#include "metrics/metrics.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/scripting/lua_sandbox.h"

enum { TICK_MS = 1, IDLE_TICKS = 5 };

struct script_watchdog {
    struct futex_lock worker;     /* held by the thread that acts as the worker */
    bool released;                /* used only by the script's thread */
    bool wanted;                  /* atomic: the script's thread waits for the worker */
    bool asleep;                  /* atomic: the watchdog needs a wakeup */
    unsigned idle_ticks;          /* of the watchdog thread */
    uint64_t releases;            /* atomic: shows that scripts make progress */
    struct lua_vm *home;          /* borrowed: its owner */
    struct metrics_slot *metrics; /* borrowed: the worker's */
    struct service_thread thread;
};

/* False: the worker is not released. */
static bool serve(struct script_watchdog *d)
{
    if (!futex_lock_try(&d->worker))
        return false;
    while (!__atomic_load_n(&d->wanted, __ATOMIC_ACQUIRE))
        busy_serve(d->home, TICK_MS);
    futex_lock_release(&d->worker);
    return true;
}

static uint64_t tick(void *arg)
{
    struct script_watchdog *d = arg;
    uint64_t releases = __atomic_load_n(&d->releases, __ATOMIC_RELAXED);

    worker_set_current(d->home->w->worker);
    metrics_here = d->metrics;
    thread_sleep_ms(TICK_MS);
    if (releases != __atomic_load_n(&d->releases, __ATOMIC_RELAXED) || serve(d)) {
        d->idle_ticks = 0;
    } else if (++d->idle_ticks >= IDLE_TICKS) {
        /* A script releases the worker and then reads `asleep`; this does the reverse, so one sees
         * the other. */
        __atomic_store_n(&d->asleep, true, __ATOMIC_SEQ_CST);
        if (__atomic_load_n(&d->worker.word, __ATOMIC_SEQ_CST) != 0)
            return SERVICE_IDLE;
    }
    return SERVICE_AGAIN;
}

static struct script_watchdog *watchdog_new(struct lua_vm *h) NO_THREAD_SAFETY_ANALYSIS
{
    struct script_watchdog *d = mem_zalloc(sizeof(*d));

    d->home = h;
    d->metrics = metrics_here;
    futex_lock_take(&d->worker);
    service_thread_init(&d->thread, "script-watchdog", tick, d);
    if (!service_thread_wake(&d->thread))
        DIAG_EVERY(DIAG_WARN, "cannot start a thread: long Lua library calls will stall a worker",
                   "worker=%u", worker_index(h->w->worker));
    return d;
}

void script_release_worker(struct lua_vm *h) NO_THREAD_SAFETY_ANALYSIS
{
    struct script_watchdog *d = h->watchdog;

    if (GM_UNLIKELY(h->debugger != NULL))
        return; /* it uses the connection at any line, and may have forked */
    if (GM_UNLIKELY(d == NULL))
        d = h->watchdog = watchdog_new(h);
    if (d->released)
        return;
    d->released = true;
    __atomic_store_n(&d->releases, d->releases + 1, __ATOMIC_RELAXED);
    futex_lock_release(&d->worker);
    if (GM_UNLIKELY(__atomic_load_n(&d->asleep, __ATOMIC_SEQ_CST))) {
        __atomic_store_n(&d->asleep, false, __ATOMIC_SEQ_CST);
        (void)service_thread_wake(&d->thread);
    }
}

void script_acquire_worker(struct lua_vm *h) NO_THREAD_SAFETY_ANALYSIS
{
    struct script_watchdog *d = h->watchdog;

    if (d == NULL || !d->released)
        return;
    d->released = false;
    if (GM_LIKELY(futex_lock_try(&d->worker)))
        return;
    __atomic_store_n(&d->wanted, true, __ATOMIC_RELEASE);
    worker_interrupt_poll(h->w->worker);
    futex_lock_take(&d->worker);
    __atomic_store_n(&d->wanted, false, __ATOMIC_RELEASE);
}

void script_watchdog_free(struct script_watchdog *d)
{
    if (d == NULL)
        return;
    service_thread_fini(&d->thread);
    mem_free(d);
}
