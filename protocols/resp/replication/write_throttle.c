#include "protocols/resp/replication/write_throttle.h"

#include "base/mem.h"
#include "metrics/metrics.h"
#include "partition/replica_lag_throttle.h"
#include "protocols/resp/session.h"

enum { POLL_MS = 1, STALL_US = 250000 };

struct write_throttle {
    struct io_timer timer;
    struct session *session;     /* borrowed */
    struct partition *partition; /* borrowed */
    int64_t target, committed;
    uint64_t progress_us; /* when `committed` last changed */
};

void write_throttle_cancel(struct session *s)
{
    if (s->throttle == NULL)
        return;
    io_timer_stop(s->w->worker, &s->throttle->timer);
    mem_free(s->throttle);
    s->throttle = NULL;
}

static void poll_replicas(struct worker *w, struct io_timer *timer)
{
    struct write_throttle *t = CONTAINER_OF(timer, struct write_throttle, timer);
    struct session *s = t->session;
    int64_t committed = partition_flow_committed(t->partition);

    if (committed != t->committed) {
        t->committed = committed;
        t->progress_us = worker_now_us(w);
    } else if (worker_now_us(w) > t->progress_us + STALL_US) {
        partition_flow_stalled(t->partition);
    }
    if (committed < t->target && partition_flow_target(t->partition) != 0)
        return;
    write_throttle_cancel(s);
    conn_resume_input(s->c);
}

void write_throttle_check(struct session *s, struct partition *p)
{
    int64_t target = partition_flow_target(p);

    if (GM_LIKELY(target == 0) || s->throttle != NULL)
        return;
    s->throttle = mem_alloc(sizeof(*s->throttle));
    *s->throttle = (struct write_throttle){.session = s, .partition = p, .target = target, .committed = -1};
    io_timer_init(&s->throttle->timer, poll_replicas);
    io_timer_start(s->w->worker, &s->throttle->timer, POLL_MS, POLL_MS);
    conn_pause_input(s->c);
    metrics_add(METRIC_WRITERS_THROTTLED, 1);
}
