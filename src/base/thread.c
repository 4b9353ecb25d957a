#include "base/thread.h"

#include <signal.h>

#include "base/err.h"

int thread_start(pthread_t *ret, const char *name, void *(*run)(void *), void *arg)
{
    sigset_t all, old;
    int err;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    err = pthread_create(ret, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (err != 0)
        return ERR_LIMIT;
    pthread_setname_np(*ret, name);
    return 0;
}
