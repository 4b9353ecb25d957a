#include "base/service_thread.h"

#include "base/clock.h"
#include "base/thread.h"

/* False: the time has passed, or the thread is stopping. */
static bool wait_for_change(struct service_thread *t, uint64_t until_us) REQUIRES(t->lock)
{
    if (service_thread_is_stopping(t) || clock_mono_us() >= until_us)
        return false;
    if (until_us == SERVICE_IDLE)
        (void)pthread_cond_wait(&t->changed, &t->lock.m);
    else
        (void)cond_wait_until(&t->changed, &t->lock, until_us);
    return true;
}

static void *run(void *arg)
{
    struct service_thread *t = arg;

    mutex_lock(&t->lock);
    while (!service_thread_is_stopping(t)) {
        uint64_t wakeups = t->wakeups, next_us;

        mutex_unlock(&t->lock);
        next_us = t->step(t->arg);
        mutex_lock(&t->lock);
        t->handled = wakeups;
        (void)pthread_cond_broadcast(&t->changed);
        while (t->handled == t->wakeups && wait_for_change(t, next_us))
            continue;
    }
    mutex_unlock(&t->lock);
    return NULL;
}

void service_thread_init(struct service_thread *t, const char *name, service_step_fn *step, void *arg)
{
    *t = (struct service_thread){.name = name, .step = step, .arg = arg};
    mutex_init(&t->lock);
    cond_init_monotonic(&t->changed);
}

void service_thread_stop(struct service_thread *t)
{
    bool running;

    mutex_lock(&t->lock);
    running = !__atomic_exchange_n(&t->stopping, true, __ATOMIC_ACQ_REL) && t->started;
    (void)pthread_cond_broadcast(&t->changed);
    mutex_unlock(&t->lock);
    if (running)
        CHECK(pthread_join(t->thread, NULL) == 0);
}

void service_thread_fini(struct service_thread *t)
{
    service_thread_stop(t);
    (void)pthread_cond_destroy(&t->changed);
    mutex_fini(&t->lock);
}

bool service_thread_wake(struct service_thread *t)
{
    bool ok = true;

    mutex_lock(&t->lock);
    if (!t->started && !service_thread_is_stopping(t))
        ok = t->started = thread_start(&t->thread, t->name, run, t) == 0;
    t->wakeups += ok;
    (void)pthread_cond_broadcast(&t->changed);
    mutex_unlock(&t->lock);
    return ok;
}

bool service_thread_flush(struct service_thread *t, uint64_t until_us)
{
    bool flushed;

    mutex_lock(&t->lock);
    while (t->handled != t->wakeups && wait_for_change(t, until_us))
        continue;
    flushed = t->handled == t->wakeups;
    mutex_unlock(&t->lock);
    return flushed;
}

bool service_thread_sleep(struct service_thread *t, uint64_t until_us)
{
    mutex_lock(&t->lock);
    while (wait_for_change(t, until_us))
        continue;
    mutex_unlock(&t->lock);
    return !service_thread_is_stopping(t);
}
