/* What threads wait for, on the real objects: each is tried, and who does not get it sleeps in
 * sched_wait on its address. So objects made before a run, or by nobody at all, just work. */
#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "clock.h"
#include "real.h"
#include "sched.h"

/* ---- mutexes, locks for readers and writers, semaphores ---- */

int __real_pthread_mutex_lock(pthread_mutex_t *m);
int __real_pthread_mutex_unlock(pthread_mutex_t *m);
int __real_pthread_rwlock_rdlock(pthread_rwlock_t *l);
int __real_pthread_rwlock_wrlock(pthread_rwlock_t *l);
int __real_pthread_rwlock_clockrdlock(pthread_rwlock_t *l, clockid_t c, const struct timespec *at);
int __real_pthread_rwlock_unlock(pthread_rwlock_t *l);
int __real_sem_wait(sem_t *s);
int __real_sem_post(sem_t *s);

/* Tries until it succeeds or the time is over. The first try is a point, where others may go first. */
#define TAKE(object, try, until, what)                                                                       \
    ({                                                                                                       \
        uint64_t until_ = (until);                                                                           \
        int err_;                                                                                            \
                                                                                                             \
        sched_point(what);                                                                                   \
        while ((err_ = (try)) == EBUSY && sched_now_ns() < until_)                                           \
            sched_wait(object, until_, what);                                                                \
        err_;                                                                                                \
    })

int __wrap_pthread_mutex_lock(pthread_mutex_t *m)
{
    if (!sched_on())
        return __real_pthread_mutex_lock(m);
    return TAKE(m, pthread_mutex_trylock(m), SCHED_FOREVER, "mutex_lock");
}

int __wrap_pthread_mutex_unlock(pthread_mutex_t *m)
{
    int err = __real_pthread_mutex_unlock(m);

    if (sched_on())
        sched_wake(m, 1);
    return err;
}

int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *l)
{
    if (!sched_on())
        return __real_pthread_rwlock_rdlock(l);
    return TAKE(l, pthread_rwlock_tryrdlock(l), SCHED_FOREVER, "rwlock_rdlock");
}

int __wrap_pthread_rwlock_clockrdlock(pthread_rwlock_t *l, clockid_t c, const struct timespec *at)
{
    int err;

    if (!sched_on())
        return __real_pthread_rwlock_clockrdlock(l, c, at);
    err = TAKE(l, pthread_rwlock_tryrdlock(l), clock_deadline(at), "rwlock_clockrdlock");
    return err == EBUSY ? ETIMEDOUT : err;
}

int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *l)
{
    if (!sched_on())
        return __real_pthread_rwlock_wrlock(l);
    return TAKE(l, pthread_rwlock_trywrlock(l), SCHED_FOREVER, "rwlock_wrlock");
}

int __wrap_pthread_rwlock_unlock(pthread_rwlock_t *l)
{
    int err = __real_pthread_rwlock_unlock(l);

    if (sched_on())
        sched_wake(l, UINT32_MAX);
    return err;
}

int __wrap_sem_wait(sem_t *s)
{
    if (!sched_on())
        return __real_sem_wait(s);
    sched_point("sem_wait");
    while (sem_trywait(s) < 0)
        sched_wait(s, SCHED_FOREVER, "sem_wait");
    return 0;
}

int __wrap_sem_post(sem_t *s)
{
    int err;

    /* Its owner may free it as soon as another thread runs: the point comes first. */
    if (sched_on())
        sched_point("sem_post");
    err = __real_sem_post(s);
    if (sched_on())
        sched_wake(s, 1);
    return err;
}

/* ---- conditions: nothing of the real object is used ---- */

int __real_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m);
int __real_pthread_cond_timedwait(pthread_cond_t *c, pthread_mutex_t *m, const struct timespec *at);
int __real_pthread_cond_signal(pthread_cond_t *c);
int __real_pthread_cond_broadcast(pthread_cond_t *c);

static int wait_cond(pthread_cond_t *c, pthread_mutex_t *m, uint64_t until, const char *what)
{
    bool woken;

    __real_pthread_mutex_unlock(m);
    sched_wake(m, 1);
    woken = sched_wait(c, until, what);
    while (pthread_mutex_trylock(m) == EBUSY)
        sched_wait(m, SCHED_FOREVER, what);
    return woken ? 0 : ETIMEDOUT;
}

int __wrap_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m)
{
    return sched_on() ? wait_cond(c, m, SCHED_FOREVER, "cond_wait") : __real_pthread_cond_wait(c, m);
}

int __wrap_pthread_cond_timedwait(pthread_cond_t *c, pthread_mutex_t *m, const struct timespec *at)
{
    return sched_on() ? wait_cond(c, m, clock_deadline(at), "cond_timedwait")
                      : __real_pthread_cond_timedwait(c, m, at);
}

int __wrap_pthread_cond_signal(pthread_cond_t *c)
{
    if (!sched_on())
        return __real_pthread_cond_signal(c);
    sched_wake(c, 1);
    return 0;
}

int __wrap_pthread_cond_broadcast(pthread_cond_t *c)
{
    if (!sched_on())
        return __real_pthread_cond_broadcast(c);
    sched_wake(c, UINT32_MAX);
    return 0;
}

/* ---- once ---- */

int __real_pthread_once(pthread_once_t *once, void (*fn)(void));

/* The C library's states: 0 not begun, 2 done. */
int __wrap_pthread_once(pthread_once_t *once, void (*fn)(void))
{
    if (!sched_on())
        return __real_pthread_once(once, fn);
    while (*once != 2) {
        if (*once != 0) {
            sched_wait(once, SCHED_FOREVER, "once");
            continue;
        }
        *once = 1;
        fn();
        *once = 2;
        sched_wake(once, UINT32_MAX);
    }
    return 0;
}

/* ---- threads ---- */

struct start {
    struct sched_thread *place;
    void *(*fn)(void *);
    void *arg;
    struct ended *ended;
};

/* Which threads have ended, for who joins them. */
struct ended {
    pthread_t thread;
    bool over;
    struct ended *next;
};

static struct ended *threads;
static pthread_key_t last_key;
static pthread_once_t last_once = PTHREAD_ONCE_INIT;

int __real_pthread_create(pthread_t *t, const pthread_attr_t *attr, void *(*fn)(void *), void *arg);
int __real_pthread_join(pthread_t t, void **ret);
int __real_pthread_setname_np(pthread_t t, const char *name);

/* Runs among the destructors of thread-local values, which are the program's code, too: the baton
 * goes when all others have had their turn. */
static void leave_last(void *value)
{
    struct start *s = value;
    static __thread int rounds;

    if (++rounds < 3) {
        pthread_setspecific(last_key, s);
        return;
    }
    s->ended->over = true;
    sched_wake(s->ended, UINT32_MAX);
    free(s);
    sched_thread_leave();
}

static void make_key(void)
{
    if (pthread_key_create(&last_key, leave_last) != 0)
        abort();
}

static void *run_thread(void *arg)
{
    struct start *s = arg;

    sched_thread_enter(s->place);
    pthread_setspecific(last_key, s);
    return s->fn(s->arg);
}

int __wrap_pthread_create(pthread_t *t, const pthread_attr_t *attr, void *(*fn)(void *), void *arg)
{
    struct start *s;
    int err;

    if (!sched_on())
        return __real_pthread_create(t, attr, fn, arg);
    __real_pthread_once(&last_once, make_key);
    s = malloc(sizeof(*s));
    *s = (struct start){sched_thread_new(), fn, arg, calloc(1, sizeof(*s->ended))};
    err = __real_pthread_create(t, attr, run_thread, s);
    if (err != 0)
        abort();
    s->ended->thread = *t;
    s->ended->next = threads;
    threads = s->ended;
    sched_point("pthread_create");
    return 0;
}

int __wrap_pthread_join(pthread_t t, void **ret)
{
    struct ended **at = &threads, *e;
    int err;

    if (!sched_on())
        return __real_pthread_join(t, ret);
    while (*at != NULL && !pthread_equal((*at)->thread, t))
        at = &(*at)->next;
    e = *at;
    if (e != NULL) {
        while (!e->over)
            sched_wait(e, SCHED_FOREVER, "pthread_join");
        for (at = &threads; *at != e; at = &(*at)->next)
            ;
        *at = e->next;
        free(e);
    }
    err = __real_pthread_join(t, ret);
    return err;
}

int __wrap_pthread_setname_np(pthread_t t, const char *name)
{
    if (!sched_on())
        return __real_pthread_setname_np(t, name);
    if (pthread_equal(t, pthread_self()))
        sched_thread_name(name);
    return 0; /* another thread's name goes through /proc, which makes its end dear */
}

int __real_pthread_sigmask(int how, const sigset_t *set, sigset_t *old);

/* The processor's counter comes by a signal (clock.c): it is never blocked. */
int __wrap_pthread_sigmask(int how, const sigset_t *set, sigset_t *old)
{
    sigset_t less;

    if (!sched_on() || set == NULL || how == SIG_UNBLOCK)
        return __real_pthread_sigmask(how, set, old);
    less = *set;
    sigdelset(&less, SIGSEGV);
    return __real_pthread_sigmask(how, &less, old);
}

int __real_sched_yield(void);

int __wrap_sched_yield(void)
{
    if (!sched_on())
        return __real_sched_yield();
    sched_wait(NULL, sched_now_ns() + 1000, "sched_yield");
    return 0;
}

/* ---- syscall(2) ---- */

/* Sockets, when a network is linked (net.c). */
ssize_t __wrap_recv(int fd, void *data, size_t n, int flags) __attribute__((weak));
ssize_t __wrap_send(int fd, const void *data, size_t n, int flags) __attribute__((weak));

static long futex(uint32_t *word, int op, uint32_t value, const struct timespec *timeout)
{
    switch (op & ~(FUTEX_PRIVATE_FLAG | FUTEX_CLOCK_REALTIME)) {
    case FUTEX_WAKE:
        return (long)sched_wake(word, value);
    case FUTEX_WAIT:
    case FUTEX_WAIT_BITSET:
        sched_point("futex");
        if (__atomic_load_n(word, __ATOMIC_SEQ_CST) != value) {
            errno = EAGAIN;
            return -1;
        }
        if (!sched_wait(word,
                        timeout == NULL                                   ? SCHED_FOREVER
                        : (op & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET ? clock_deadline(timeout)
                                                                          : clock_in(timeout),
                        "futex")) {
            errno = ETIMEDOUT;
            return -1;
        }
        return 0;
    default:
        errno = ENOSYS;
        return -1;
    }
}

/* As the C library does, it takes six arguments, whatever the caller gave: the last may be any word of
 * the stack. */
__attribute__((no_sanitize_address)) long __wrap_syscall(long number, ...)
{
    va_list ap;
    long a[6];

    va_start(ap, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(ap, long);
    va_end(ap);
    if (sched_on()) {
        if (number == SYS_futex)
            return futex((uint32_t *)a[0], (int)a[1], (uint32_t)a[2], (const struct timespec *)a[3]);
        if (number == SYS_recvfrom && __wrap_recv != NULL)
            return __wrap_recv((int)a[0], (void *)a[1], (size_t)a[2], (int)a[3]);
        if (number == SYS_sendto && __wrap_send != NULL)
            return __wrap_send((int)a[0], (const void *)a[1], (size_t)a[2], (int)a[3]);
    }
    return __real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
