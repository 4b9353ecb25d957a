/* The scheduler of background jobs, and deferred reclamation.
 *
 * Every class of jobs (bg_classes.def) has a queue, and all classes of one priority use the same threads. A
 * running job cannot be preempted, so fairness is decided when a job starts:
 *
 * - A class runs at most `max` jobs at once: as many as there are workers, or four at low priority.
 * - Its first `guaranteed` jobs start at once, whatever the other classes do.
 * - Further jobs need one of the shared slots. A free slot goes to the class that runs the fewest jobs.
 * - Within a class, flows take turns, and the jobs of one flow start in order.
 *
 * Threads start on demand and serve until the workers are freed. A thread keeps its priority, because an
 * unprivileged process cannot raise it again. A job never runs on the thread that submits it, which may hold a
 * lock that the job takes.
 *
 * One more thread waits for grace periods. It notes every worker's quiescent counter; a worker that was asleep
 * (even) or whose counter has changed since cannot hold what was unpublished before. The calls that arrive
 * during one period share the next one.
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

enum { CLASS_THREADS_MAX = 64, LOW_PRIORITY_THREADS = 4, FLOWS = 64 };
enum priority { NORMAL, LOW, PRIORITIES };
enum guarantee { SHARED, RESERVED };

static const struct {
    enum priority priority;
    enum guarantee guarantee;
} classes[BG_CLASSES] = {
#define X(name, priority, guarantee) [BG_##name] = {priority, guarantee},
#include "io/bg_classes.def"
#undef X
};

struct flow {
    struct list jobs;
    struct list turn; /* in bg_queue.turns */
};

struct bg_queue {
    enum priority priority;
    unsigned guaranteed, max;
    unsigned running;    /* without blocked jobs; exceeds `max` when these continue */
    uint64_t last_start; /* bg.starts when it last started a job */
    struct list turns;   /* flows; bg_expedite may leave an empty one here */
    struct flow flows[FLOWS];
};

struct bg_thread {
    struct bg *bg;
    struct list all, idle;
    pthread_t id;
    pthread_cond_t wake;
    enum priority priority;
    struct bg_job *job;     /* borrowed; NULL while the thread is idle */
    struct bg_queue *queue; /* of that job */
    unsigned blocked;       /* nesting depth of bg_set_blocked */
};

static __thread struct bg_thread *own_thread;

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
    unsigned shared_slots;
    uint64_t starts;
    struct list threads;          /* owned */
    struct list idle[PRIORITIES]; /* the most recently used thread is last */
    unsigned thread_count[PRIORITIES];
    struct grace *graces, **graces_end;
    pthread_cond_t grace_wake;
    pthread_t grace_thread;
    bool grace_started;
};

struct bg *bg_new(struct workers *ws)
{
    struct bg *bg = mem_zalloc(sizeof(*bg));
    unsigned per_class = MIN_OF(MAX_OF(ws->client_count, 2u), (unsigned)CLASS_THREADS_MAX);

    bg->ws = ws;
    mutex_init(&bg->mutex);
    for (unsigned i = 0; i < BG_CLASSES; i++) {
        struct bg_queue *q = &bg->queues[i];

        q->priority = classes[i].priority;
        q->max = q->priority == LOW ? LOW_PRIORITY_THREADS : per_class;
        q->guaranteed = classes[i].guarantee == RESERVED ? q->max : 1;
        list_init(&q->turns);
        for (unsigned f = 0; f < FLOWS; f++)
            list_init(&q->flows[f].jobs);
    }
    bg->shared_slots = 2 * per_class;
    list_init(&bg->threads);
    for (unsigned i = 0; i < PRIORITIES; i++)
        list_init(&bg->idle[i]);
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

/* The thread that stopped the workers is about to free what the jobs refer to. */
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

/* ---- scheduling ---- */

static void enqueue(struct bg_queue *q, uint64_t flow, struct bg_job *job)
{
    struct flow *f = &q->flows[flow % FLOWS];

    list_push_back(&f->jobs, &job->node);
    if (!list_linked(&f->turn))
        list_push_back(&q->turns, &f->turn);
}

/* NULL if no job waits. */
static struct flow *next_flow(struct bg_queue *q)
{
    while (!list_empty(&q->turns)) {
        struct flow *f = LIST_ENTRY(q->turns.next, struct flow, turn);

        if (!list_empty(&f->jobs))
            return f;
        list_remove(&f->turn);
    }
    return NULL;
}

static struct bg_job *dequeue(struct bg_queue *q)
{
    struct flow *f = next_flow(q);
    struct list *node = list_pop_front(&f->jobs);

    list_remove(&f->turn);
    if (!list_empty(&f->jobs))
        list_push_back(&q->turns, &f->turn);
    return LIST_ENTRY(node, struct bg_job, node);
}

/* The class that starts the next job of this priority, or NULL. */
static struct bg_queue *next_queue(struct bg *bg, enum priority priority) REQUIRES(bg->mutex)
{
    struct bg_queue *best = NULL;
    unsigned shared_in_use = 0;

    for (struct bg_queue *q = bg->queues; q < bg->queues + BG_CLASSES; q++)
        shared_in_use += q->guaranteed < q->max && q->running > q->guaranteed ? q->running - q->guaranteed : 0;
    for (struct bg_queue *q = bg->queues; q < bg->queues + BG_CLASSES; q++) {
        unsigned limit = shared_in_use < bg->shared_slots ? q->max : q->guaranteed;

        if (q->priority != priority || q->running >= limit || next_flow(q) == NULL)
            continue;
        if (best == NULL || q->running < best->running ||
            (q->running == best->running && q->last_start < best->last_start))
            best = q;
    }
    return best;
}

static void *thread_main(void *arg);

/* Returns an idle or a new thread, or NULL if the system refuses one. */
static struct bg_thread *take_thread(struct bg *bg, enum priority priority) REQUIRES(bg->mutex)
{
    struct bg_thread *t;

    if (!list_empty(&bg->idle[priority])) {
        t = LIST_ENTRY(bg->idle[priority].prev, struct bg_thread, idle);
        list_remove(&t->idle);
        return t;
    }
    t = mem_alloc(sizeof(*t));
    *t = (struct bg_thread){.bg = bg, .priority = priority};
    pthread_cond_init(&t->wake, NULL);
    if (thread_start(&t->id, priority == LOW ? "bg-disk" : "bg", thread_main, t) != 0) {
        CHECK(bg->thread_count[priority] > 0); /* the job starts when one of these is free */
        pthread_cond_destroy(&t->wake);
        mem_free(t);
        return NULL;
    }
    list_push_back(&bg->threads, &t->all);
    bg->thread_count[priority]++;
    return t;
}

/* Gives a thread to every job that may start. */
static void schedule(struct bg *bg, enum priority priority) REQUIRES(bg->mutex)
{
    struct bg_queue *q;
    struct bg_thread *t;

    while ((q = next_queue(bg, priority)) != NULL && (t = take_thread(bg, priority)) != NULL) {
        t->job = dequeue(q);
        t->queue = q;
        q->running++;
        q->last_start = ++bg->starts;
        pthread_cond_signal(&t->wake);
    }
}

static void *thread_main(void *arg) NO_THREAD_SAFETY_ANALYSIS /* waits on a condition */
{
    struct bg_thread *t = arg;
    struct bg *bg = t->bg;

    if (t->priority == LOW)
        setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), 10);
    mem_thread_common_arena();
    own_thread = t;
    mutex_lock(&bg->mutex);
    for (;;) {
        while (t->job == NULL && !bg->stopping)
            pthread_cond_wait(&t->wake, &bg->mutex.m);
        if (t->job == NULL)
            break;
        mutex_unlock(&bg->mutex);
        run_job(t->job);
        CHECK(t->blocked == 0);
        mutex_lock(&bg->mutex);
        t->job = NULL;
        t->queue->running--;
        list_push_back(&bg->idle[t->priority], &t->idle);
        schedule(bg, t->priority);
        finish(bg, 1);
    }
    mutex_unlock(&bg->mutex);
    return NULL;
}

void bg_set_blocked(bool blocked)
{
    struct bg_thread *t = own_thread;

    if (t == NULL || (blocked ? t->blocked++ : --t->blocked) != 0)
        return;
    mutex_lock(&t->bg->mutex);
    if (blocked) {
        t->queue->running--;
        schedule(t->bg, t->priority);
    } else {
        t->queue->running++;
    }
    mutex_unlock(&t->bg->mutex);
}

void bg_submit_in_flow(struct workers *ws, enum bg_class klass, uint64_t flow, struct bg_job *job)
{
    struct bg *bg = ws->bg;
    bool await;

    job->mail.deliver = deliver_done;
    job->node = (struct list){0};
    mutex_lock(&bg->mutex);
    bg->unfinished++;
    enqueue(&bg->queues[klass], flow, job);
    schedule(bg, classes[klass].priority);
    await = must_await(bg);
    mutex_unlock(&bg->mutex);
    if (await)
        bg_await(ws);
}

void bg_submit(struct workers *ws, enum bg_class klass, struct bg_job *job)
{
    bg_submit_in_flow(ws, klass, 0, job);
}

void bg_expedite(struct workers *ws, struct bg_job *job)
{
    struct bg *bg = ws->bg;

    mutex_lock(&bg->mutex);
    if (list_linked(&job->node)) {
        list_remove(&job->node);
        enqueue(&bg->queues[BG_EXPEDITED], 0, job);
        schedule(bg, classes[BG_EXPEDITED].priority);
    }
    mutex_unlock(&bg->mutex);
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
    LIST_FOREACH (node, &bg->threads)
        pthread_cond_signal(&LIST_ENTRY(node, struct bg_thread, all)->wake);
    pthread_cond_broadcast(&bg->grace_wake);
    mutex_unlock(&bg->mutex);
    LIST_FOREACH_SAFE (node, &bg->threads) {
        struct bg_thread *t = LIST_ENTRY(node, struct bg_thread, all);

        pthread_join(t->id, NULL);
        pthread_cond_destroy(&t->wake);
        mem_free(t);
    }
    if (bg->grace_started)
        pthread_join(bg->grace_thread, NULL);
    pthread_cond_destroy(&bg->grace_wake);
    pthread_cond_destroy(&bg->finished);
    mutex_fini(&bg->mutex);
    mem_free(bg);
}
