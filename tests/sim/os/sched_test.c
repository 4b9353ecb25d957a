/* The made-up operating system holds what it promises: a seed gives the same run twice, another seed
 * another one, time costs nothing, and a process that is killed or paused is out of the run.
 *
 *   sim_os_test              runs each seed twice and compares
 *   sim_os_test SEED TRACE   one run; prints its sum */
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/futex_lock.h"
#include "base/mem.h"
#include "sched.h"

enum { WORKERS = 5, ROUNDS = 200 };

#ifdef GM_SANITIZE /* whose own part in threads follows the real clock: on a busy machine some runs differ   \
                    */
enum { REPEATS = false };
#else
enum { REPEATS = true };
#endif

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t cond = PTHREAD_COND_INITIALIZER;
static struct futex_lock lock;
static sem_t done;
static unsigned inside, served, wanted;

/* Each takes its turns at everything that waits; the order in which they do is what the seed draws. */
static void *work(void *arg)
{
    unsigned own = (unsigned)(uintptr_t)arg;
    char name[16];

    snprintf(name, sizeof(name), "work-%u", own);
    pthread_setname_np(pthread_self(), name);
    for (unsigned i = 0; i < ROUNDS; i++) {
        void *memory = mem_alloc(100 + own);
        struct timespec nap = {0, (long)(clock_ticks() % 5000000)};

        futex_lock_take(&lock);
        CHECK(inside++ == 0);
        sched_note("%u in round %u, memory at %p", own, i, memory);
        sched_point("inside");
        inside--;
        futex_lock_release(&lock);
        mem_free(memory);
        nanosleep(&nap, NULL);
        pthread_mutex_lock(&mutex);
        wanted++;
        pthread_cond_signal(&cond);
        pthread_mutex_unlock(&mutex);
    }
    sem_post(&done);
    return NULL;
}

static void *serve(void *arg)
{
    (void)arg;
    pthread_mutex_lock(&mutex);
    while (served < WORKERS * ROUNDS) {
        while (wanted == 0)
            pthread_cond_wait(&cond, &mutex);
        served += wanted;
        wanted = 0;
    }
    pthread_mutex_unlock(&mutex);
    return NULL;
}

static void threads(void)
{
    pthread_t t[WORKERS], server;

    CHECK(sem_init(&done, 0, 0) == 0);
    CHECK(pthread_create(&server, NULL, serve, NULL) == 0);
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_create(&t[i], NULL, work, (void *)(uintptr_t)i) == 0);
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(sem_wait(&done) == 0);
    for (unsigned i = 0; i < WORKERS; i++)
        CHECK(pthread_join(t[i], NULL) == 0);
    CHECK(pthread_join(server, NULL) == 0);
}

/* A child counts up in shared memory, once a millisecond. */
static void processes(void)
{
    uint64_t *count = sched_shared(sizeof(*count)), before;
    struct timespec ms = {0, 1000000}, second = {1, 0};
    int status, child = sched_spawn("child", NULL);

    while (child == 0) {
        nanosleep(&ms, NULL);
        if (++*count == 3000)
            _exit(7);
    }
    nanosleep(&second, NULL);
    CHECK(*count > 500 && *count <= 1000);
    sched_pause(child, true);
    before = *count;
    nanosleep(&second, NULL);
    CHECK(*count == before);
    sched_pause(child, false);
    CHECK(sched_reap(child, SCHED_FOREVER, &status));
    CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 7 && *count == 3000);
    *count = 0;
    child = sched_spawn("child", NULL);
    if (child == 0) {
        for (;;) {
            nanosleep(&ms, NULL);
            ++*count;
        }
    }
    nanosleep(&second, NULL);
    sched_kill(child);
    before = *count;
    nanosleep(&second, NULL);
    CHECK(before > 500 && *count == before && !sched_alive(child));
}

static int one_run(uint64_t seed, const char *trace)
{
    sched_begin(&(struct sched_options){.seed = seed, .trace = trace, .shared_bytes = 4096});
    threads();
    processes();
    printf("%016llx %llu switches, %.3f s\n", (unsigned long long)sched_sum(),
           (unsigned long long)sched_switches(), (double)(sched_now_ns() - 1000000000000u) / 1e9);
    return 0;
}

/* What a run of its own prints. */
static void run_apart(const char *self, unsigned seed, char line[80])
{
    char command[512];
    FILE *f;

    snprintf(command, sizeof(command), "%s %u", self, seed);
    f = popen(command, "r");
    CHECK(f != NULL && fgets(line, 80, f) != NULL);
    CHECK(pclose(f) == 0);
}

int main(int argc, char **argv)
{
    char first[80], again[80], before[80] = "";

    if (argc > 1) {
        sched_steady(argv);
        return one_run(strtoull(argv[1], NULL, 10), argc > 2 ? argv[2] : NULL);
    }
    if (!sched_repeats()) {
        printf("skip all tests - personality(2) may not switch address randomisation off here\n");
        return 77;
    }
    for (unsigned seed = 1; seed <= 5; seed++) {
        run_apart(argv[0], seed, first);
        run_apart(argv[0], seed, again);
        printf("seed %u: %s", seed, first);
        if ((REPEATS && strcmp(first, again) != 0) || strcmp(first, before) == 0) {
            printf("again:  %s%s\n", again,
                   strcmp(first, before) == 0 ? "as with the seed before" : "it differs");
            return 1;
        }
        memcpy(before, first, sizeof(before));
    }
    return 0;
}
