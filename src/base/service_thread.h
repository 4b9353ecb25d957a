/* A thread that runs one step function, when it is woken and at the time that the last step returned.
 * The first wakeup starts it. A wakeup during a step causes another step; several cause only one.
 *
 * Any thread may call these functions, also with locks held, unless noted otherwise. Times are those
 * of clock_mono_us. */
#ifndef GM_BASE_SERVICE_THREAD_H
#define GM_BASE_SERVICE_THREAD_H

#include "base/mutex.h"

#define SERVICE_AGAIN ((uint64_t)0) /* the next step follows immediately */
#define SERVICE_IDLE UINT64_MAX     /* no step until the next wakeup */

typedef uint64_t service_step_fn(void *arg); /* returns the time of the next step */

/* Embedded in its owner. The members are private. */
struct service_thread {
    const char *name; /* borrowed */
    service_step_fn *step;
    void *arg;
    pthread_t thread;
    struct mutex lock;
    pthread_cond_t changed;
    uint64_t wakeups GUARDED_BY(lock), handled GUARDED_BY(lock);
    bool started GUARDED_BY(lock);
    bool stopping; /* atomic; set under the lock */
};

void service_thread_init(struct service_thread *t, const char *name, service_step_fn *step, void *arg);
/* Waits for the current step. No step follows, even if a wakeup is pending. Only for the owner. */
void service_thread_stop(struct service_thread *t);
void service_thread_fini(struct service_thread *t); /* stops it if necessary */

/* False: the thread cannot be created; the next wakeup retries. Has no effect after a stop. */
bool service_thread_wake(struct service_thread *t);
/* Waits until a complete step has followed every wakeup. False: not by that time; 0 only checks. */
bool service_thread_flush(struct service_thread *t, uint64_t until_us);
/* For long steps. Wakeups do not end the sleep. False: the thread is stopping. */
bool service_thread_sleep(struct service_thread *t, uint64_t until_us);

static inline bool service_thread_is_stopping(const struct service_thread *t)
{
    return __atomic_load_n(&t->stopping, __ATOMIC_ACQUIRE);
}

#endif
