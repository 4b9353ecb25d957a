/* Periodic timers on a worker that is not started, with a clock that the test sets. */
#include <criterion/criterion.h>

#include "io/internal.h"
#include "io/periodic.h"

struct counted {
    struct io_timer timer;
    unsigned fired;
};

static struct workers *workers;
static struct worker *worker;
static struct counted fast, slow;

static void count(struct worker *w, struct io_timer *t)
{
    (void)w;
    CONTAINER_OF(t, struct counted, timer)->fired++;
}

static void set_up(void)
{
    cr_assert_eq(workers_new(&(struct workers_options){.count = 1}, &workers), 0);
    worker = workers_get(workers, 0);
    io_timer_init(&fast.timer, count);
    io_timer_init(&slow.timer, count);
    io_periodic_start(worker, &fast.timer, 100);
}

static void tear_down(void)
{
    workers_free(workers);
}

TestSuite(periodic, .init = set_up, .fini = tear_down);

static void wake_at(uint64_t ms)
{
    worker->now_us = worker->periodic.origin_us + ms * 1000;
    if (worker->now_us >= worker->periodic.earliest_us)
        periodic_fire_due(worker);
}

static void run_turns(uint64_t first_ms, uint64_t last_ms)
{
    for (uint64_t ms = first_ms; ms <= last_ms; ms++) {
        wake_at(ms);
        ev_invoke_pending(worker->loop);
    }
}

Test(periodic, timers_fire_early_and_together_but_once_per_period)
{
    run_turns(0, 140);
    io_periodic_start(worker, &slow.timer, 200);
    run_turns(141, 199 - PERIODIC_EARLY_MS);
    cr_assert(fast.fired == 1 && slow.fired == 0);
    run_turns(200 - PERIODIC_EARLY_MS, 200 - PERIODIC_EARLY_MS);
    cr_assert(fast.fired == 2 && slow.fired == 1);
    run_turns(201 - PERIODIC_EARLY_MS, 1000);
    cr_assert(fast.fired == 10 && slow.fired == 5);
}

Test(periodic, missed_periods_are_skipped)
{
    run_turns(5010, 5050);
    cr_assert_eq(fast.fired, 1);
}

Test(periodic, an_idle_timer_is_slow_except_after_a_notification)
{
    io_periodic_set_idle(worker, &fast.timer, true);
    run_turns(0, 2000);
    cr_assert_eq(fast.fired, 2);
    workers_notify_idle_timers(workers);
    cr_assert(ev_async_pending(&worker->periodic.notification));
    ev_invoke(worker->loop, &worker->periodic.notification, EV_ASYNC);
    run_turns(2001, 3500);
    cr_assert_eq(fast.fired, 12);
    io_periodic_set_idle(worker, &fast.timer, false);
    run_turns(3501, 3501);
    cr_assert_eq(fast.fired, 13);
}

Test(periodic, stopping_cancels_a_pending_call)
{
    wake_at(100);
    cr_assert(io_timer_active(&fast.timer));
    io_timer_stop(worker, &fast.timer);
    run_turns(100, 300);
    cr_assert(fast.fired == 0 && !io_timer_active(&fast.timer));
}
