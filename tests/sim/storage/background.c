/* Background threads for parts that want workers: one thread runs the jobs in order. The workers
 * themselves are tests/unit/log/fake_workers.c's, and nobody is on one. */
#include <pthread.h>
#include <stddef.h>

#include "base/clock.h"
#include "fake_workers.h"
#include "io/conn.h"

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t news = PTHREAD_COND_INITIALIZER;
static pthread_cond_t finished = PTHREAD_COND_INITIALIZER;
static struct list jobs;
static unsigned unfinished;
static bool started;

static void *run_jobs(void *arg)
{
    (void)arg;
    pthread_mutex_lock(&mutex);
    for (;;) {
        struct list *n = list_pop_front(&jobs);
        struct bg_job *job = n == NULL ? NULL : LIST_ENTRY(n, struct bg_job, node);

        if (job == NULL) {
            pthread_cond_wait(&news, &mutex);
            continue;
        }
        pthread_mutex_unlock(&mutex);
        if (job->done != NULL) {
            job->run(job);
            job->done(job);
        } else {
            job->run(job);
        }
        pthread_mutex_lock(&mutex);
        if (--unfinished == 0)
            pthread_cond_broadcast(&finished);
    }
    return NULL;
}

/* The simulator has no thread pool to grow. */
void bg_set_blocked(bool blocked)
{
    (void)blocked;
}

void bg_submit(struct workers *ws, enum bg_class klass, struct bg_job *job)
{
    pthread_t thread;

    (void)ws;
    (void)klass;
    pthread_mutex_lock(&mutex);
    if (!started) {
        list_init(&jobs);
        pthread_create(&thread, NULL, run_jobs, NULL);
        started = true;
    }
    list_push_back(&jobs, &job->node);
    unfinished++;
    pthread_cond_signal(&news);
    pthread_mutex_unlock(&mutex);
}

void bg_await(struct workers *ws)
{
    (void)ws;
    pthread_mutex_lock(&mutex);
    while (unfinished != 0)
        pthread_cond_wait(&finished, &mutex);
    pthread_mutex_unlock(&mutex);
}

struct worker *worker_current(void)
{
    return NULL;
}

int64_t worker_wall_left_ms(const struct worker *w)
{
    (void)w;
    return 0;
}

int64_t worker_wall_ms(const struct worker *w)
{
    (void)w;
    return clock_wall_ms();
}

unsigned workers_client_count(const struct workers *ws)
{
    (void)ws;
    return 1;
}

/* No connection ever waits for a partition here. */
void conn_pause_input(struct conn *c)
{
    (void)c;
}

void conn_resume_input(struct conn *c)
{
    (void)c;
}
