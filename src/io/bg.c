/* Background threads and deferred reclamation.
 *
 * Several classes of job threads (worker.h, blocking.h), started as jobs come and kept; one more thread waits for grace
 * periods. A grace period: remember every worker's quiescent counter; whoever was asleep (even) or whose
 * counter has moved since cannot still hold what was unpublished before. The calls that come in while one
 * period is waited for share the next one.
 *
 * The threads serve until the workers are freed. A job never runs on the thread that submits it, which may hold a
 * lock that the job takes.
 *
 * Lock: bg->mutex guards queues and counts; nothing is called under it. */
#include <pthread.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/thread.h"
#include "io/blocking.h"
#include "io/internal.h"

enum { BG_URGENT = BG_FREE + 1, BG_EXPEDITED, BG_QUERY, BG_CLASSES, BG_THREADS_MAX = 64 };

struct bg_queue {
    struct bg *bg;
    enum bg_class klass;
    struct list jobs;
    pthread_cond_t wake;
    pthread_t *threads; /* owned; `count` of them, which exceeds `max` once jobs have blocked */
    unsigned count, idle, blocked, max;
};

static __thread struct bg_queue *own_queue;

struct grace {
    struct grace *next;
    void (*fn)(void *arg);
    void *arg;
};

struct bg {
    struct workers *ws;
    struct mutex mutex;
    bool stopping;
    unsigned unfinished; /* jobs and graces, queued or running */
    pthread_cond_t finished;
    bool workers_ended;
    pthread_t ender; /* who stopped them */
    struct bg_queue queues[BG_CLASSES];
    struct grace *graces, **graces_end;
    pthread_cond_t grace_wake;
    pthread_t grace_thread;
    bool grace_started;
};

struct bg *bg_new(struct workers *ws)
{
    struct bg *bg = mem_zalloc(sizeof(*bg));

    bg->ws = ws;
    mutex_init(&bg->mutex);
    for (unsigned i = 0; i < BG_CLASSES; i++) {
        struct bg_queue *q = &bg->queues[i];

        q->bg = bg;
        q->klass = i == BG_DISK ? BG_DISK : BG_FREE;
        list_init(&q->jobs);
        pthread_cond_init(&q->wake, NULL);
        q->max = i == BG_DISK ? 4 : MIN_OF(MAX_OF(ws->client_count, 2u), (unsigned)BG_THREADS_MAX);
    }
    bg->graces_end = &bg->graces;
    pthread_cond_init(&bg->grace_wake, NULL);
    pthread_cond_init(&bg->finished, NULL);
    return bg;
}

static void finish(struct bg *bg, unsigned n) REQUIRES(bg->mutex)
{
    bg->unfinished -= n;
    if (bg->unfinished == 0)
        pthread_cond_broadcast(&bg->finished);
}

void bg_await(struct workers *ws)
{
    struct bg *bg = ws->bg;

    mutex_lock(&bg->mutex);
    while (bg->unfinished != 0)
        pthread_cond_wait(&bg->finished, &bg->mutex.m);
    mutex_unlock(&bg->mutex);
}

/* Who takes the node apart frees next what the work refers to. */
static bool must_await(const struct bg *bg) REQUIRES(bg->mutex)
{
    return bg->workers_ended && pthread_equal(bg->ender, pthread_self()) && worker_current() == NULL;
}

void bg_workers_ended(struct bg *bg)
{
    mutex_lock(&bg->mutex);
    bg->workers_ended = true;
    bg->ender = pthread_self();
    mutex_unlock(&bg->mutex);
}

static void run_job(struct bg_job *job)
{
    void (*done)(struct bg_job *) = job->done;
    struct worker *reply_to = job->reply_to;

    job->run(job);
    if (done == NULL)
        return;
    if (reply_to != NULL)
        worker_post(reply_to, &job->mail);
    else
        done(job);
}

static void deliver_done(struct worker *w, struct mail *m)
{
    struct bg_job *job = CONTAINER_OF(m, struct bg_job, mail);

    (void)w;
    job->done(job);
}

static void *job_main(void *arg) NO_THREAD_SAFETY_ANALYSIS /* waits on a condition */
{
    struct bg_queue *q = arg;
    struct bg *bg = q->bg;

    if (q->klass == BG_DISK)
        setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), 10);
    mem_thread_common_arena();
    own_queue = q;
    mutex_lock(&bg->mutex);
    for (;;) {
        struct list *n = q->count - q->idle - q->blocked <= q->max ? list_pop_front(&q->jobs) : NULL;

        if (n != NULL) {
            mutex_unlock(&bg->mutex);
            run_job(LIST_ENTRY(n, struct bg_job, node));
            mutex_lock(&bg->mutex);
            finish(bg, 1);
        } else if (bg->stopping) {
            break;
        } else {
            q->idle++;
            pthread_cond_wait(&q->wake, &bg->mutex.m);
            q->idle--;
        }
    }
    mutex_unlock(&bg->mutex);
    return NULL;
}

/* Under the mutex. */
static void wake_or_start_thread(struct bg_queue *q)
{
    if (q->idle > 0) {
        pthread_cond_signal(&q->wake);
    } else if (q->count - q->blocked < q->max) {
        q->threads = mem_realloc(q->threads, (q->count + 1) * sizeof(q->threads[0]));
        if (thread_start(&q->threads[q->count], q->klass == BG_DISK ? "bg-disk" : (int)q->klass == BG_QUERY ? "bg-query" : "bg-free", job_main, q) == 0)
            q->count++;
    }
}

void bg_set_blocked(bool blocked)
{
    struct bg_queue *q = own_queue;

    if (q == NULL)
        return;
    mutex_lock(&q->bg->mutex);
    q->blocked = blocked ? q->blocked + 1 : q->blocked - 1;
    if (blocked && !list_empty(&q->jobs))
        wake_or_start_thread(q);
    mutex_unlock(&q->bg->mutex);
}

static void submit(struct workers *ws, unsigned queue, struct bg_job *job)
{
    struct bg *bg = ws->bg;
    struct bg_queue *q = &bg->queues[queue];
    bool await;

    job->mail.deliver = deliver_done;
    job->node = (struct list){0};
    mutex_lock(&bg->mutex);
    bg->unfinished++;
    list_push_back(&q->jobs, &job->node);
    wake_or_start_thread(q);
    CHECK(q->count > 0);
    await = must_await(bg);
    mutex_unlock(&bg->mutex);
    if (await)
        bg_await(ws);
}

void bg_submit(struct workers *ws, enum bg_class klass, struct bg_job *job)
{
    submit(ws, klass, job);
}

void bg_submit_urgent(struct workers *ws, struct bg_job *job)
{
    submit(ws, BG_URGENT, job);
}

void bg_submit_query(struct workers *ws, struct bg_job *job)
{
    submit(ws, BG_QUERY, job);
}

void bg_expedite(struct workers *ws, struct bg_job *job)
{
    struct bg_queue *q = &ws->bg->queues[BG_EXPEDITED];

    mutex_lock(&ws->bg->mutex);
    if (list_linked(&job->node))
        wake_or_start_thread(q);
    if (list_linked(&job->node) && q->count > 0) {
        list_remove(&job->node);
        list_push_back(&q->jobs, &job->node);
    }
    mutex_unlock(&ws->bg->mutex);
}

/* ---- grace periods ---- */

static void wait_grace(struct workers *ws)
{
    uint64_t seen[WORKERS_ALL];

    atomic_thread_fence(memory_order_seq_cst);
    for (unsigned i = 0; i < ws->count; i++)
        seen[i] = atomic_load_explicit(&ws->list[i].quiescent, memory_order_acquire);
    for (unsigned i = 0; i < ws->count; i++) {
        unsigned us = 100;

        while (seen[i] % 2 == 1 &&
               atomic_load_explicit(&ws->list[i].quiescent, memory_order_acquire) == seen[i]) {
            thread_sleep_us(us);
            us = MIN_OF(us * 2, 5000u);
        }
    }
}

static void *grace_main(void *arg) NO_THREAD_SAFETY_ANALYSIS /* waits on a condition */
{
    struct bg *bg = arg;

    mutex_lock(&bg->mutex);
    for (;;) {
        struct grace *g = bg->graces;
        unsigned n = 0;

        if (g == NULL) {
            if (bg->stopping)
                break;
            pthread_cond_wait(&bg->grace_wake, &bg->mutex.m);
            continue;
        }
        bg->graces = NULL;
        bg->graces_end = &bg->graces;
        mutex_unlock(&bg->mutex);
        wait_grace(bg->ws);
        while (g != NULL) {
            struct grace *next = g->next;

            g->fn(g->arg);
            mem_free(g);
            g = next;
            n++;
        }
        mutex_lock(&bg->mutex);
        finish(bg, n);
    }
    mutex_unlock(&bg->mutex);
    return NULL;
}

void workers_after_grace(struct workers *ws, void (*fn)(void *arg), void *arg)
{
    struct bg *bg = ws->bg;
    struct grace *g = mem_alloc(sizeof(*g));
    bool await;

    *g = (struct grace){NULL, fn, arg};
    mutex_lock(&bg->mutex);
    bg->unfinished++;
    *bg->graces_end = g;
    bg->graces_end = &g->next;
    if (!bg->grace_started) {
        CHECK(thread_start(&bg->grace_thread, "bg-grace", grace_main, bg) == 0);
        bg->grace_started = true;
    }
    pthread_cond_signal(&bg->grace_wake);
    await = must_await(bg);
    mutex_unlock(&bg->mutex);
    if (await)
        bg_await(ws);
}

void bg_free(struct bg *bg)
{
    bg_await(bg->ws);
    mutex_lock(&bg->mutex);
    bg->stopping = true;
    for (unsigned i = 0; i < BG_CLASSES; i++)
        pthread_cond_broadcast(&bg->queues[i].wake);
    pthread_cond_broadcast(&bg->grace_wake);
    mutex_unlock(&bg->mutex);
    for (unsigned i = 0; i < BG_CLASSES; i++) {
        struct bg_queue *q = &bg->queues[i];

        for (unsigned t = 0; t < q->count; t++)
            pthread_join(q->threads[t], NULL);
        mem_free(q->threads);
        pthread_cond_destroy(&q->wake);
    }
    if (bg->grace_started)
        pthread_join(bg->grace_thread, NULL);
    pthread_cond_destroy(&bg->grace_wake);
    pthread_cond_destroy(&bg->finished);
    mutex_fini(&bg->mutex);
    mem_free(bg);
}
