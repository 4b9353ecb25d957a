/* bench-hiccups: when the machine itself stood still.
 *
 * A thread a core sleeps for a millisecond at a time, ahead of all other threads where that is allowed
 * (SCHED_FIFO), and remembers by how much it woke too late: what a virtual machine is not given, no server
 * can use. For each line read from stdin it prints the longest such time since the line before, in
 * milliseconds, and ends with stdin. */
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define SLEEP_NS 1000000

static _Atomic int64_t worst_ns;

static int64_t now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * INT64_C(1000000000) + t.tv_nsec;
}

static void *watch(void *arg)
{
    static const struct timespec nap = {0, SLEEP_NS};
    const struct sched_param first = {1};
    cpu_set_t core;

    CPU_ZERO(&core);
    CPU_SET((size_t)(intptr_t)arg, &core);
    pthread_setaffinity_np(pthread_self(), sizeof(core), &core);
    pthread_setschedparam(pthread_self(), SCHED_FIFO, &first); /* without the right to it: less exact */
    for (;;) {
        int64_t begun = now_ns(), late, known = worst_ns;

        nanosleep(&nap, NULL);
        late = now_ns() - begun - SLEEP_NS;
        while (late > known && !atomic_compare_exchange_weak(&worst_ns, &known, late))
            ;
    }
    return NULL;
}

int main(void)
{
    long cores = sysconf(_SC_NPROCESSORS_ONLN);
    int c;

    for (long i = 0; i < cores; i++) {
        pthread_t t;
        int err = pthread_create(&t, NULL, watch, (void *)(intptr_t)i);

        if (err != 0) {
            errno = err;
            perror("bench-hiccups");
            return 1;
        }
    }
    while ((c = getchar()) != EOF) {
        if (c == '\n') {
            printf("%.1f\n", (double)atomic_exchange(&worst_ns, 0) / 1e6);
            fflush(stdout);
        }
    }
    return 0;
}
