/* Periodic timers that share the wakeups of their worker.
 *
 * A timer is due at each multiple of its period, counted from the worker's creation, so timers with related
 * periods are due together. If the worker is awake shortly before that time, the timer fires then. It still
 * fires once per period; periods that a stalled worker missed are skipped.
 *
 * io_timer_stop and io_timer_start end the series. These functions run on the timer's worker, unless noted
 * otherwise. */
#ifndef GM_IO_PERIODIC_H
#define GM_IO_PERIODIC_H

#include "io/worker.h"

enum {
    PERIODIC_EARLY_MS = 35, /* just above the default interval of Raft heartbeats */
    PERIODIC_IDLE_MS = 1000,
};

/* Restarts the timer. It first fires within one period. */
void io_periodic_start(struct worker *w, struct io_timer *t, uint32_t period_ms);
/* An idle timer fires only every PERIODIC_IDLE_MS. Has no effect on a stopped timer. */
void io_periodic_set_idle(struct worker *w, struct io_timer *t, bool idle);
/* Any thread. State that idle timers check has changed, so they use their normal periods for a second. */
void workers_notify_idle_timers(struct workers *ws);

#endif
