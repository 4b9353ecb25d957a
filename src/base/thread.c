#include "base/thread.h"

#include <signal.h>
#include <time.h>

#include "base/err.h"

int thread_start(pthread_t *ret, const char *name, void *(*run)(void *), void *arg)
{
    sigset_t all, old;
    int err;

    sigfillset(&all);
    sigdelset(&all, SIGSEGV); /* blocked, it would end the process without a sanitizer's report */
    pthread_sigmask(SIG_SETMASK, &all, &old);
    err = pthread_create(ret, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (err != 0)
        return ERR_LIMIT;
    pthread_setname_np(*ret, name);
    return 0;
}

void thread_sleep_us(uint64_t us)
{
    nanosleep(&(struct timespec){(time_t)(us / 1000000), (long)(us % 1000000 * 1000)}, NULL);
}
