/* LD_PRELOAD for fault tests: whoever starts a thread is held up behind it, as on a busy machine, so that the
 * threads that run already meet what is not set up yet. The threads stay without names. */
#define _GNU_SOURCE
#include <pthread.h>
#include <unistd.h>

int pthread_setname_np(pthread_t thread, const char *name)
{
    (void)thread;
    (void)name;
    usleep(300000);
    return 0;
}
