/* The scheduler of background jobs. With two workers, a class of normal priority may use two threads. */
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "harness.h"
#include "io/blocking.h"

enum { PER_CLASS = 2, BURST = 4 * PER_CLASS + 1 };

struct job {
    struct bg_job bg;
    bool blocks;
    _Atomic bool may_end;
    _Atomic int rank; /* 1 for the first job that started; 0 until it starts */
    int nice;
};

static struct workers *ws;
static _Atomic int started;
static _Atomic bool all_may_end;

static void run(struct bg_job *bg)
{
    struct job *j = CONTAINER_OF(bg, struct job, bg);

    j->nice = getpriority(PRIO_PROCESS, (id_t)gettid());
    j->rank = ++started;
    if (j->blocks)
        bg_set_blocked(true);
    while (!j->may_end && !all_may_end)
        usleep(200);
    if (j->blocks)
        bg_set_blocked(false);
}

static void submit(enum bg_class klass, uint64_t flow, struct job *jobs, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        jobs[i].bg.run = run;
        bg_submit_in_flow(ws, klass, flow, &jobs[i].bg);
    }
}

static void start(void)
{
    clock_calibrate();
    cr_assert_eq(workers_new(&(struct workers_options){.count = PER_CLASS}, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
}

static void stop(void)
{
    all_may_end = true;
    workers_stop(ws);
    workers_free(ws);
}

TestSuite(bg, .init = start, .fini = stop, .timeout = 60);

Test(bg, every_class_starts_while_all_earlier_ones_have_a_backlog)
{
    static struct job jobs[BG_CLASSES][BURST];

    for (unsigned klass = 0; klass < BG_CLASSES; klass++) {
        submit(klass, 0, jobs[klass], BURST);
        wait_for(&jobs[klass][0].rank, 1);
    }
    wait_for(&jobs[BG_URGENT][PER_CLASS - 1].rank, 1);
    for (unsigned klass = 0; klass < BG_CLASSES; klass++)
        cr_assert_eq(jobs[klass][BURST - 1].rank, 0, "class %u has no limit", klass);
}

Test(bg, a_free_shared_slot_goes_to_the_class_that_has_waited_longest)
{
    static const enum bg_class busy[] = {BG_FREE, BG_LOGIN, BG_PRODUCE, BG_MESSAGE};
    static struct job jobs[ARRAY_LEN(busy)][BURST], late[2];

    for (unsigned i = 0; i < ARRAY_LEN(busy); i++)
        submit(busy[i], 0, jobs[i], BURST);
    wait_for(&started, ARRAY_LEN(busy) * PER_CLASS);
    submit(BG_OPEN, 0, late, 2);
    wait_for(&late[0].rank, 1);
    jobs[0][0].may_end = true;
    wait_for(&jobs[0][PER_CLASS].rank, 1);
    cr_assert_eq(late[1].rank, 0);
    jobs[0][1].may_end = true;
    wait_for(&late[1].rank, 1);
    cr_assert_eq(jobs[0][PER_CLASS + 1].rank, 0);
}

Test(bg, flows_of_a_class_take_turns)
{
    static struct job burst[BURST], other;

    submit(BG_LOGIN, 1, burst, BURST);
    submit(BG_LOGIN, 2, &other, 1);
    wait_for(&started, PER_CLASS);
    burst[0].may_end = burst[PER_CLASS].may_end = true;
    wait_for(&other.rank, 1);
    cr_assert_eq(other.rank, PER_CLASS + 2);
}

Test(bg, blocked_jobs_do_not_count)
{
    static struct job jobs[BURST];

    for (unsigned i = 0; i < BURST; i++)
        jobs[i].blocks = true;
    submit(BG_DOWNLOAD, 0, jobs, BURST);
    wait_for(&started, BURST);
}

Test(bg, an_expedited_job_passes_its_class)
{
    static struct job jobs[BURST];

    submit(BG_REPLICATE, 0, jobs, BURST);
    bg_expedite(ws, &jobs[0].bg); /* it has a thread already */
    bg_expedite(ws, &jobs[BURST - 1].bg);
    wait_for(&jobs[BURST - 1].rank, 1);
    cr_assert_eq(jobs[PER_CLASS].rank, 0);
}

Test(bg, only_disk_jobs_have_low_priority)
{
    static struct job disk = {.may_end = true}, other;

    submit(BG_DISK, 0, &disk, 1);
    wait_for(&disk.rank, 1);
    submit(BG_FREE, 0, &other, 1);
    wait_for(&other.rank, 1);
    cr_assert_geq(disk.nice, 10);
    cr_assert_eq(other.nice, getpriority(PRIO_PROCESS, 0));
}
