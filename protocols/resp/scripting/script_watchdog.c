#include "protocols/resp/scripting/script_watchdog.h"

#include <errno.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/futex_lock.h"
#include "base/mem.h"
#include "base/thread.h"
#include "io/blocking.h"
#include "metrics/metrics.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/scripting/lua_sandbox.h"

enum {
    TIMEOUT_NS = 2000000,
    RESTART_NS = TIMEOUT_NS / 2, /* a release restarts a timer of this age */
    SERVE_MS = 1,                /* how often the script's time limits are checked after a takeover */
};

struct script_watchdog {
    struct futex_lock worker;     /* held by the thread that acts as the worker */
    bool released;                /* used only by the script's thread */
    bool wanted;                  /* atomic: the script's thread waits for the worker */
    bool stopping;                /* atomic */
    int timer;                    /* an owned timerfd; -1: there is no thread */
    uint64_t restarted_ticks;     /* used only by the script's thread */
    struct lua_vm *home;          /* borrowed: its owner */
    struct metrics_slot *metrics; /* borrowed: the worker's */
    pthread_t thread;
};

static void serve_if_released(struct script_watchdog *d)
{
    if (!futex_lock_try(&d->worker))
        return;
    while (!__atomic_load_n(&d->wanted, __ATOMIC_ACQUIRE))
        busy_serve(d->home, SERVE_MS);
    futex_lock_release(&d->worker);
}

static void *run(void *arg)
{
    struct script_watchdog *d = arg;

    worker_set_current(d->home->w->worker);
    metrics_here = d->metrics;
    while (!__atomic_load_n(&d->stopping, __ATOMIC_SEQ_CST)) {
        uint64_t expirations;

        if (read(d->timer, &expirations, sizeof(expirations)) > 0)
            serve_if_released(d);
        else
            CHECK(errno == EINTR);
    }
    return NULL;
}

static bool start_thread(struct script_watchdog *d)
{
    d->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC);
    if (d->timer >= 0 && thread_start(&d->thread, "script-watchdog", run, d) == 0)
        return true;
    if (d->timer >= 0)
        close(d->timer);
    d->timer = -1;
    DIAG_EVERY(DIAG_WARN, "cannot start a thread: long Lua library calls will stall a worker", "worker=%u",
               worker_index(d->home->w->worker));
    return false;
}

static void set_timer(const struct script_watchdog *d, long ns)
{
    CHECK(timerfd_settime(d->timer, 0, &(struct itimerspec){.it_value.tv_nsec = ns}, NULL) == 0);
}

static struct script_watchdog *watchdog_new(struct lua_vm *h) NO_THREAD_SAFETY_ANALYSIS
{
    struct script_watchdog *d = mem_zalloc(sizeof(*d));

    d->timer = -1;
    d->home = h;
    d->metrics = metrics_here;
    futex_lock_take(&d->worker);
    return d;
}

void script_release_worker(struct lua_vm *h) NO_THREAD_SAFETY_ANALYSIS
{
    struct script_watchdog *d = h->watchdog;
    uint64_t now;

    if (GM_UNLIKELY(h->debugger != NULL))
        return; /* it uses the connection at any line, and may have forked */
    if (GM_UNLIKELY(d == NULL))
        d = h->watchdog = watchdog_new(h);
    if (d->released)
        return;
    d->released = true;
    futex_lock_release(&d->worker);
    /* The clock is read after the release, so that an expiration always follows the release. The difference is
     * unsigned, so a counter that steps back also restarts the timer. */
    now = clock_ticks();
    if (GM_LIKELY((double)(now - d->restarted_ticks) * clock_ns_per_tick < RESTART_NS))
        return;
    d->restarted_ticks = now;
    if (d->timer >= 0 || start_thread(d))
        set_timer(d, TIMEOUT_NS);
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
    if (d->timer >= 0) {
        __atomic_store_n(&d->stopping, true, __ATOMIC_SEQ_CST);
        set_timer(d, 1);
        CHECK(pthread_join(d->thread, NULL) == 0);
        close(d->timer);
    }
    mem_free(d);
}
