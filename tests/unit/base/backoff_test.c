#include <criterion/criterion.h>

#include "base/backoff.h"
#include "base/clock.h"

Test(backoff, delays_double_up_to_the_maximum_and_vary)
{
    struct backoff b = {0};
    uint64_t bound = 1000, last = 0;
    unsigned repeated = 0;

    for (unsigned i = 0; i < 200; i++) {
        uint64_t delay = backoff_next_us(&b, 1000, 50000);

        cr_assert(delay >= bound / 2 && delay <= bound);
        repeated += delay == last;
        last = delay;
        bound = bound * 2 > 50000 ? 50000 : bound * 2;
    }
    cr_assert_lt(repeated, 100);
    backoff_reset(&b);
    cr_assert_eq(backoff_next_ms(&b, 1, 50), 1);
}

Test(backoff, no_delay_ends_after_the_deadline)
{
    struct backoff b = {.deadline_us = clock_mono_us() + 2000};

    cr_assert_leq(backoff_next_us(&b, 1000000, 1000000), 2000);
    while (backoff_sleep(&b, 100, 1000000))
        ;
    cr_assert_geq(clock_mono_us(), b.deadline_us);
}
