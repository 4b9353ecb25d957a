/* Exponential backoff with jitter and an optional deadline, for every operation that is retried. The jitter
 * keeps callers that failed together from retrying together. Not synchronized. */
#ifndef GM_BASE_BACKOFF_H
#define GM_BASE_BACKOFF_H

#include <stdbool.h>
#include <stdint.h>

/* A zeroed struct has no failures and no deadline. */
struct backoff {
    unsigned failures;
    uint64_t deadline_us; /* by clock_mono_us; 0: none */
};

/* Counts a failure and returns the delay before the next attempt. The upper bound doubles from `first_us` to
 * `max_us`, and the delay is between half and all of it. It never ends after the deadline. */
uint64_t backoff_next_us(struct backoff *b, uint64_t first_us, uint64_t max_us);
/* The same for timers, rounded up. */
uint32_t backoff_next_ms(struct backoff *b, uint32_t first_ms, uint32_t max_ms);
/* Sleeps for the next delay. Returns false at once if the deadline has passed. Not on a worker. */
bool backoff_sleep(struct backoff *b, uint64_t first_us, uint64_t max_us);

/* Call after a success. */
static inline void backoff_reset(struct backoff *b)
{
    b->failures = 0;
}

#endif
