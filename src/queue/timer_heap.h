/* A min-heap of 16-byte timers, ordered by time and then by `what`. Not thread-safe. */
#ifndef GM_QUEUE_TIMER_HEAP_H
#define GM_QUEUE_TIMER_HEAP_H

#include <stddef.h>
#include <stdint.h>

struct queue_timer {
    int64_t at_ms;
    uint64_t what;
};

struct queue_timers {
    struct queue_timer *all; /* owned; all[0] is next */
    size_t count, cap;
};

void queue_timers_push(struct queue_timers *h, struct queue_timer t);
struct queue_timer queue_timers_pop(struct queue_timers *h); /* h must not be empty */
void queue_timers_fini(struct queue_timers *h);

static inline int64_t queue_timers_next(const struct queue_timers *h)
{
    return h->count == 0 ? INT64_MAX : h->all[0].at_ms;
}

#endif
