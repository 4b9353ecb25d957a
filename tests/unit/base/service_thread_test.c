#include "base/service_thread.h"

#include <criterion/criterion.h>
#include <semaphore.h>

#include "base/clock.h"

static struct service_thread thread;
static sem_t entered, proceed;
static unsigned steps;

static void setup(void)
{
    cr_assert(sem_init(&entered, 0, 0) == 0 && sem_init(&proceed, 0, 0) == 0);
}

TestSuite(service_thread, .init = setup);

static uint64_t block_first_step(void *arg)
{
    (void)arg;
    if (steps++ == 0) {
        sem_post(&entered);
        sem_wait(&proceed);
    }
    return SERVICE_IDLE;
}

Test(service_thread, wakeups_during_a_step_cause_one_more_step)
{
    service_thread_init(&thread, "test", block_first_step, NULL);
    cr_assert(service_thread_flush(&thread, 0));
    cr_assert(service_thread_wake(&thread));
    sem_wait(&entered);
    cr_assert(service_thread_wake(&thread) && service_thread_wake(&thread));
    cr_assert_not(service_thread_flush(&thread, clock_mono_us() + 1000));
    sem_post(&proceed);
    cr_assert(service_thread_flush(&thread, SERVICE_IDLE));
    service_thread_fini(&thread);
    cr_assert_eq(steps, 2);
}

Test(service_thread, a_wakeup_after_a_stop_starts_nothing)
{
    service_thread_init(&thread, "test", block_first_step, NULL);
    service_thread_stop(&thread);
    cr_assert(service_thread_wake(&thread));
    cr_assert_not(service_thread_flush(&thread, SERVICE_IDLE));
    service_thread_fini(&thread);
    cr_assert_eq(steps, 0);
}

static uint64_t sleep_in_third_step(void *ret_slept)
{
    if (++steps == 3) {
        sem_post(&entered);
        *(bool *)ret_slept = service_thread_sleep(&thread, SERVICE_IDLE);
    }
    return steps == 1 ? clock_mono_us() + 1000 : SERVICE_AGAIN;
}

Test(service_thread, steps_repeat_without_wakeups_and_only_a_stop_ends_a_sleep)
{
    bool slept = true;

    service_thread_init(&thread, "test", sleep_in_third_step, &slept);
    cr_assert(service_thread_wake(&thread));
    sem_wait(&entered);
    cr_assert(service_thread_wake(&thread));
    cr_assert_not(service_thread_flush(&thread, clock_mono_us() + 1000));
    service_thread_fini(&thread);
    cr_assert_not(slept);
    cr_assert_eq(steps, 3);
}
