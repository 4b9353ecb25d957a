/* Applies policy changes to open queues; queues opened later read the current view. A thread iterates over
 * all queues and takes the partition lock for each. The change is acknowledged when the pass ends, or after
 * WAIT_MS, so that a large number of queues delays no client. */
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/service_thread.h"
#include "protocols/amqp/amqp.h"
#include "protocols/amqp/policy.h"
#include "queue/queue.h"
#include "server/internal.h"

enum { WAIT_MS = 100, OPENING_PAUSE_US = 10000 };

struct server_policies {
    struct server *server; /* borrowed */
    struct service_thread thread;
    uint64_t applied; /* thread only: view index at the start of the last pass */
};

/* Returns ERR_AGAIN if the queue is being opened, possibly with its old limits. */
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
    buf_fini(&space);
    /* Changes are also replayed at startup, when neither the main log nor any queue is open. */
    if (!partitions_ready(s->partitions) && partition_state(p) < PARTITION_OPEN)
        return 0;
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    q = queue_find(partition_queues(p), declared->id);
    if (q != NULL)
        queue_respec(q, &spec, clock_wall_ms());
    else if (queue_is_opening(partition_queues(p), declared->id))
        err = ERR_AGAIN;
    else if (queue_spec_acts_alone(&spec) && !declared->exclusive)
        server_open_expiring(s, p, declared->id);
    (void)partition_leave(&g);
    return err;
}

/* Updates the queue with the lowest id >= *id. Returns false if there is none. */
static bool apply_next(struct server *s, uint64_t *id, struct buf *retry)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_queue *q = topo_queue_from(v, *id);

    if (q != NULL) {
        *id = q->id + 1;
        if (apply(s, v, q) == ERR_AGAIN)
            buf_put_be64(retry, q->id);
    }
    topology_unpin(s->topology);
    return q != NULL;
}

static uint64_t apply_all(void *arg)
{
    struct server_policies *p = arg;
    struct buf retry = {0};
    uint64_t id = 0, index = topology_pin(p->server->topology)->index;

    topology_unpin(p->server->topology);
    if (index == p->applied) /* an import signals many changes for one view */
        return SERVICE_IDLE;
    p->applied = index;
    while (!service_thread_is_stopping(&p->thread) && apply_next(p->server, &id, &retry))
        continue;
    while (retry.len != 0 && !service_thread_is_stopping(&p->thread)) {
        struct buf ids = retry;

        retry = (struct buf){0};
        (void)usleep(OPENING_PAUSE_US);
        for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;) {
            id = reader_be64(&r);
            (void)apply_next(p->server, &id, &retry);
        }
        buf_fini(&ids);
    }
    buf_fini(&retry);
    return SERVICE_IDLE;
}

static bool wake(struct server_policies *p)
{
    bool woken = service_thread_wake(&p->thread);

    if (!woken)
        diag_error("open queues keep their previous policies", "reason=\"no thread can be started\"");
    return woken;
}

void server_policies_wake(struct server_policies *p)
{
    (void)wake(p);
}

void server_policies_changed(struct server_policies *p)
{
    bool up_to_date = service_thread_flush(&p->thread, 0);

    if (wake(p) && up_to_date)
        (void)service_thread_flush(&p->thread, clock_mono_us() + (uint64_t)WAIT_MS * 1000);
}

struct server_policies *server_policies_new(struct server *s)
{
    struct server_policies *p = mem_zalloc(sizeof(*p));

    p->server = s;
    service_thread_init(&p->thread, "policies", apply_all, p);
    return p;
}

void server_policies_stop(struct server_policies *p)
{
    service_thread_stop(&p->thread);
}

void server_policies_free(struct server_policies *p)
{
    service_thread_fini(&p->thread);
    mem_free(p);
}
