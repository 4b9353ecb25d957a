/* A change of policies reaches the queues. One that is opened later reads the view then; those that are
 * open are given their new limits by a thread that goes through all queues, a partition's lock for each.
 * The change is answered when that is done, or after WAIT_MS: many queues delay nobody. */
#include <pthread.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/policy.h"
#include "queue/queue.h"
#include "server/internal.h"

enum { WAIT_MS = 100, OPENING_PAUSE_US = 10000 };

struct server_policies {
    struct server *server; /* borrowed */
    struct mutex lock;
    pthread_cond_t news;
    uint64_t wanted GUARDED_BY(lock), done GUARDED_BY(lock); /* changes */
    bool runs GUARDED_BY(lock);
    bool stop; /* atomic */
    pthread_t thread;
    uint64_t applied; /* the thread's: the index of the view with which its last pass began */
};

static bool is_stopped(const struct server_policies *p)
{
    return __atomic_load_n(&p->stop, __ATOMIC_ACQUIRE);
}

/* ERR_AGAIN: it is being opened, perhaps with its former limits. */
static int apply(struct server *s, const struct topology *v, const struct topo_queue *declared)
{
    struct partition *p = partitions_get(s->partitions, declared->partition);
    struct buf space = {0};
    struct topo_queue effective = amqp_queue_effective(v, declared, &space);
    struct partition_guard g;
    struct queue_spec spec;
    struct queue *q;
    int err = 0;

    amqp_queue_spec(&effective, &spec);
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    q = queue_find(partition_queues(p), declared->id);
    if (q != NULL)
        queue_respec(q, &spec, clock_wall_ms());
    else if (queue_is_opening(partition_queues(p), declared->id))
        err = ERR_AGAIN;
    else if (queue_spec_acts_alone(&spec) && !declared->exclusive)
        server_open_expiring(s, p, declared->id);
    (void)partition_leave(&g);
    buf_fini(&space);
    return err;
}

/* The queue with the lowest id from *id on; false: there is none. */
static bool apply_next(struct server *s, uint64_t *id, struct buf *again)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_queue *q = topo_queue_from(v, *id);

    if (q != NULL) {
        *id = q->id + 1;
        if (apply(s, v, q) == ERR_AGAIN)
            buf_put_be64(again, q->id);
    }
    topology_unpin(s->topology);
    return q != NULL;
}

static void apply_all(struct server_policies *p)
{
    struct buf again = {0};
    uint64_t id = 0, index = topology_pin(p->server->topology)->index;

    topology_unpin(p->server->topology);
    if (index == p->applied) /* an import's many policies come in one view, and are told one by one */
        return;
    p->applied = index;
    while (!is_stopped(p) && apply_next(p->server, &id, &again))
        continue;
    while (again.len != 0 && !is_stopped(p)) {
        struct buf ids = again;

        again = (struct buf){0};
        (void)usleep(OPENING_PAUSE_US);
        for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;) {
            id = reader_be64(&r);
            (void)apply_next(p->server, &id, &again);
        }
        buf_fini(&ids);
    }
    buf_fini(&again);
}

static void *run(void *arg)
{
    struct server_policies *p = arg;

    mutex_lock(&p->lock);
    while (!is_stopped(p)) {
        uint64_t wanted = p->wanted;

        if (wanted == p->done) {
            (void)pthread_cond_wait(&p->news, &p->lock.m);
            continue;
        }
        mutex_unlock(&p->lock);
        apply_all(p);
        mutex_lock(&p->lock);
        p->done = wanted;
        (void)pthread_cond_broadcast(&p->news);
    }
    mutex_unlock(&p->lock);
    return NULL;
}

void server_policies_changed(struct server_policies *p)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)WAIT_MS * 1000;
    bool behind;

    mutex_lock(&p->lock);
    behind = p->wanted++ != p->done;
    if (!p->runs && !is_stopped(p)) {
        p->runs = thread_start(&p->thread, "policies", run, p) == 0;
        if (!p->runs)
            diag_error("open queues keep their previous policies", "reason=\"no thread can be started\"");
    }
    (void)pthread_cond_broadcast(&p->news);
    while (p->runs && !behind && p->done != p->wanted && cond_wait_until(&p->news, &p->lock, until_us))
        continue;
    mutex_unlock(&p->lock);
}

struct server_policies *server_policies_new(struct server *s)
{
    struct server_policies *p = mem_zalloc(sizeof(*p));

    p->server = s;
    mutex_init(&p->lock);
    cond_init_monotonic(&p->news);
    return p;
}

void server_policies_stop(struct server_policies *p)
{
    bool ran;

    mutex_lock(&p->lock);
    __atomic_store_n(&p->stop, true, __ATOMIC_RELEASE);
    ran = p->runs;
    p->runs = false;
    (void)pthread_cond_broadcast(&p->news);
    mutex_unlock(&p->lock);
    if (ran)
        CHECK(pthread_join(p->thread, NULL) == 0);
}

void server_policies_free(struct server_policies *p)
{
    (void)pthread_cond_destroy(&p->news);
    mutex_fini(&p->lock);
    mem_free(p);
}
