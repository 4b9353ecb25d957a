#include "base/backoff.h"

#include <limits.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/rand.h"
#include "base/thread.h"

static uint64_t time_left_us(const struct backoff *b)
{
    uint64_t now = clock_mono_us();

    return b->deadline_us == 0 ? UINT64_MAX : b->deadline_us - MIN_OF(now, b->deadline_us);
}

uint64_t backoff_next_us(struct backoff *b, uint64_t first_us, uint64_t max_us)
{
    uint64_t bound = first_us, left = time_left_us(b), jitter;

    CHECK(first_us > 0 && first_us <= max_us);
    for (unsigned i = 0; i < b->failures && bound < max_us; i++)
        bound *= 2;
    bound = MIN_OF(bound, max_us);
    b->failures += b->failures < UINT_MAX;
    rand_secure(&jitter, sizeof(jitter));
    return MIN_OF(bound - jitter % (bound / 2 + 1), left);
}

uint32_t backoff_next_ms(struct backoff *b, uint32_t first_ms, uint32_t max_ms)
{
    return (uint32_t)((backoff_next_us(b, first_ms * 1000ull, max_ms * 1000ull) + 999) / 1000);
}

bool backoff_sleep(struct backoff *b, uint64_t first_us, uint64_t max_us)
{
    uint64_t delay_us = backoff_next_us(b, first_us, max_us);

    if (delay_us != 0)
        thread_sleep_us(delay_us);
    return delay_us != 0;
}
