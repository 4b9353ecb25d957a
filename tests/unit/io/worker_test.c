#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "harness.h"
#include "io/internal.h"

static struct workers *start(unsigned count)
{
    struct workers_options options = {.count = count};
    struct workers *ws;

    clock_calibrate();
    cr_assert_eq(workers_new(&options, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
    return ws;
}

static void finish(struct workers *ws)
{
    workers_stop(ws);
    workers_free(ws);
}

struct numbered {
    struct mail mail;
    unsigned from, n;
};
static unsigned next_from[4];
static _Atomic int delivered;

static void deliver_numbered(struct worker *w, struct mail *m)
{
    struct numbered *x = CONTAINER_OF(m, struct numbered, mail);

    cr_assert_eq(worker_current(), w);
    cr_assert_eq(next_from[x->from], x->n);
    next_from[x->from]++;
    mem_free(x);
    delivered++;
}

static struct workers *mail_ws;

static void *post_many(void *arg)
{
    unsigned from = (unsigned)(uintptr_t)arg;

    for (unsigned i = 0; i < 5000; i++) {
        struct numbered *x = mem_zalloc(sizeof(*x));

        x->mail.deliver = deliver_numbered;
        x->from = from;
        x->n = i;
        worker_post(workers_get(mail_ws, 0), &x->mail);
    }
    return NULL;
}

Test(worker, mails_from_one_thread_arrive_in_order)
{
    pthread_t threads[4];

    mail_ws = start(1);
    for (uintptr_t i = 0; i < 4; i++)
        pthread_create(&threads[i], NULL, post_many, (void *)i);
    for (unsigned i = 0; i < 4; i++)
        pthread_join(threads[i], NULL);
    wait_for(&delivered, 20000);
    finish(mail_ws);
}

/* A mail that goes round between two workers, and then round on one. */
static _Atomic int hops;
static bool to_self;

static void deliver_ball(struct worker *w, struct mail *m)
{
    struct workers *ws = worker_set(w);

    if (++hops < 1000)
        worker_post(to_self ? w : workers_get(ws, 1 - worker_index(w)), m);
}

Test(worker, workers_wake_each_other_and_themselves)
{
    struct workers *ws = start(2);
    struct mail ball = {.deliver = deliver_ball};

    worker_post(workers_get(ws, 0), &ball);
    wait_for(&hops, 1000);
    hops = 0;
    to_self = true;
    worker_post(workers_get(ws, 1), &ball);
    wait_for(&hops, 1000);
    finish(ws);
}

/* Its thread never starts, so mail stays in the box until workers_stop delivers it. */
static struct worker *idle_worker(void)
{
    struct workers *ws;

    cr_assert_eq(workers_new(&(struct workers_options){.count = 1}, &ws), 0);
    return workers_get(ws, 0);
}

static void deliver_counted(struct worker *w, struct mail *m)
{
    (void)w;
    (void)m;
    delivered++;
}

Test(worker, second_post_of_a_mail_in_the_box_asserts, .signal = SIGABRT)
{
    struct worker *w = idle_worker();
    struct mail mail = {.deliver = deliver_counted};

    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    worker_post(w, &mail);
    worker_post(w, &mail);
}

Test(worker, copy_of_a_mail_in_the_box_may_be_posted)
{
    struct worker *w = idle_worker();
    struct mail mail = {.deliver = deliver_counted}, copy;

    worker_post(w, &mail);
    copy = mail;
    worker_post(w, &copy);
    finish(worker_set(w));
    cr_assert_eq(delivered, 2);
}

Test(worker, mail_may_be_posted_again_from_its_delivery)
{
    struct worker *w = idle_worker();
    struct mail ball = {.deliver = deliver_ball}, behind = {.deliver = deliver_counted};

    to_self = true;
    worker_post(w, &ball);
    worker_post(w, &behind);
    finish(worker_set(w));
    cr_assert_eq(hops, 1000);
    cr_assert_eq(delivered, 1);
}

struct timed {
    struct io_timer timer;
    _Atomic int fired;
    uint64_t started_us, fired_us;
};

static void timed_fire(struct worker *w, struct io_timer *t)
{
    struct timed *x = CONTAINER_OF(t, struct timed, timer);

    x->fired_us = clock_mono_us();
    if (++x->fired == 3)
        io_timer_stop(w, t);
}

Test(worker, timers_fire_repeat_and_stop)
{
    struct workers_options options = {.count = 1};
    struct workers *ws;
    struct timed once = {0}, repeated = {0}, stopped = {0};

    cr_assert_eq(workers_new(&options, &ws), 0);
    io_timer_init(&once.timer, timed_fire);
    io_timer_init(&repeated.timer, timed_fire);
    io_timer_init(&stopped.timer, timed_fire);
    once.started_us = clock_mono_us();
    io_timer_start(workers_get(ws, 0), &once.timer, 50, 0);
    io_timer_start(workers_get(ws, 0), &repeated.timer, 1, 5);
    io_timer_start(workers_get(ws, 0), &stopped.timer, 20, 0);
    io_timer_stop(workers_get(ws, 0), &stopped.timer);
    cr_assert(!io_timer_active(&stopped.timer));
    cr_assert(io_timer_active(&once.timer));
    cr_assert_eq(workers_start(ws), 0);
    wait_for(&once.fired, 1);
    wait_for(&repeated.fired, 3);
    usleep(20000);
    finish(ws);
    cr_assert_eq(once.fired, 1);
    cr_assert_geq(once.fired_us - once.started_us, 49000);
    cr_assert_eq(repeated.fired, 3);
    cr_assert_eq(stopped.fired, 0);
}

static _Atomic int once_runs;

static void count_once(struct worker *w, struct worker_hook *h)
{
    if (++once_runs < 5)
        worker_hook_once(w, h);
}

static void add_once_twice(struct worker *w, void *arg)
{
    worker_hook_once(w, arg);
    worker_hook_once(w, arg);
}

Test(worker, hooks_run_at_the_end_of_the_turn)
{
    struct workers *ws;
    struct workers_options options = {.count = 1};
    struct worker_hook once = {.run = count_once};

    cr_assert_eq(workers_new(&options, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
    workers_run_each(ws, add_once_twice, &once);
    wait_for(&once_runs, 5);
    usleep(5000);
    finish(ws);
    cr_assert_eq(once_runs, 5, "each of five turns ran it once");
}

struct job {
    struct bg_job job;
    _Atomic int ran, done;
    struct worker *on;
};

static void job_run(struct bg_job *j)
{
    cr_assert_null(worker_current());
    CONTAINER_OF(j, struct job, job)->ran++;
}

static void job_done(struct bg_job *j)
{
    struct job *x = CONTAINER_OF(j, struct job, job);

    x->on = worker_current();
    x->done++;
}

Test(worker, jobs_run_in_the_background_and_report_where_asked)
{
    struct workers *ws = start(2);
    struct job a = {.job = {.run = job_run, .done = job_done, .reply_to = workers_get(ws, 1)}};
    struct job b = {.job = {.run = job_run, .done = job_done}};
    struct job c = {.job = {.run = job_run}};

    bg_submit(ws, BG_DISK, &a.job);
    bg_submit(ws, BG_FREE, &b.job);
    bg_submit(ws, BG_FREE, &c.job);
    wait_for(&a.done, 1);
    wait_for(&b.done, 1);
    wait_for(&c.ran, 1);
    cr_assert_eq(a.on, workers_get(ws, 1));
    cr_assert_null(b.on);
    finish(ws);
}

static struct workers *stopped;
static pthread_mutex_t engine = PTHREAD_MUTEX_INITIALIZER;
static _Atomic int entered;

static void enter_engine(struct bg_job *j)
{
    pthread_mutex_lock(&engine);
    entered++;
    pthread_mutex_unlock(&engine);
    mem_free(j);
}

static void submit_entering(void)
{
    struct bg_job *j = mem_zalloc(sizeof(*j));

    j->run = enter_engine;
    bg_submit(stopped, BG_FREE, j);
}

static void *submit_under_lock(void *arg)
{
    pthread_mutex_lock(&engine);
    submit_entering();
    pthread_mutex_unlock(&engine);
    return arg;
}

static void submit_while_stopping(struct bg_job *j)
{
    (void)j;
    usleep(100000);
    submit_under_lock(NULL);
}

static void submit_by_late_mail(struct bg_job *j)
{
    (void)j;
    submit_under_lock(NULL);
}

Test(worker, a_job_that_comes_with_the_stop_may_take_a_lock_that_its_submitter_holds, .timeout = 60)
{
    struct bg_job slow = {.run = submit_while_stopping, .done = submit_by_late_mail};
    pthread_t other;

    stopped = start(2);
    slow.reply_to = workers_get(stopped, 1);
    bg_submit(stopped, BG_FREE, &slow);
    workers_stop(stopped);
    cr_assert_eq(entered, 2, "of a job, and of its mail");
    cr_assert_eq(pthread_create(&other, NULL, submit_under_lock, NULL), 0);
    pthread_join(other, NULL);
    bg_await(stopped);
    cr_assert_eq(entered, 3, "of another thread");
    submit_entering();
    cr_assert_eq(entered, 4, "who stopped them waits for his own");
    workers_free(stopped);
}

static _Atomic int grace_ran, busy, let_go;

static void grace_over(void *arg)
{
    (void)arg;
    grace_ran++;
}

static void be_busy(struct worker *w, struct mail *m)
{
    (void)w;
    (void)m;
    busy = 1;
    while (!let_go)
        usleep(100);
}

Test(worker, a_grace_period_waits_for_who_is_inside_a_turn_and_not_for_sleepers)
{
    struct workers *ws = start(2);
    struct mail m = {.deliver = be_busy};

    usleep(10000);
    workers_after_grace(ws, grace_over, NULL);
    wait_for(&grace_ran, 1); /* both asleep */
    worker_post(workers_get(ws, 1), &m);
    wait_for(&busy, 1);
    workers_after_grace(ws, grace_over, NULL);
    usleep(50000);
    cr_assert_eq(grace_ran, 1);
    let_go = 1;
    wait_for(&grace_ran, 2);
    finish(ws);
}

struct moment {
    uint64_t mono_us;
    int64_t wall_ms;
};

static void check_clock(struct worker *w, void *arg)
{
    const struct moment *before = arg;

    cr_assert_geq(worker_now_us(w), before->mono_us);
    cr_assert_leq(worker_now_us(w), clock_mono_us());
    cr_assert_geq(worker_wall_ms(w), before->wall_ms - 1); /* rounding */
    cr_assert_leq(worker_wall_ms(w), clock_wall_ms() + 1);
}

Test(worker, the_clock_of_a_turn_is_right)
{
    struct moment before = {clock_mono_us(), clock_wall_ms()};
    struct workers *ws = start(3);

    workers_run_each(ws, check_clock, &before);
    finish(ws);
}

/* P5: bytes are one-way messages, 'r' asks for a reply. */
static ssize_t oneway_input(struct conn *c, const uint8_t *data, size_t len)
{
    if (memchr(data, 'r', len) != NULL)
        worker_note_reply(c->worker);
    else
        worker_note_oneway(c->worker, (unsigned)len);
    server.lines += (int)len;
    return (ssize_t)len;
}

/* Three thousand of them, one every 10 us or so: how many turns ended with a pause? */
static uint64_t naps_after(int fd, char what)
{
    struct worker_stats before, after;
    int goal = server.lines + 3000;

    worker_get_stats(workers_get(server.ws, 0), &before);
    for (int i = 0; i < 3000; i++) {
        uint64_t next = clock_mono_ns() + 10000;

        client_send(fd, &what, 1);
        while (clock_mono_ns() < next)
            ;
    }
    for (int i = 0; i < 5000 && server.lines < goal; i++)
        usleep(1000);
    cr_assert_eq(server.lines, goal);
    worker_get_stats(workers_get(server.ws, 0), &after);
    return after.naps - before.naps;
}

Test(worker, dense_one_way_traffic_is_gathered_and_what_waits_for_a_reply_is_not)
{
    uint64_t naps = 0;
    int fd;

    server.ops.input = oneway_input;
    server.coalesce_us = 100;
    server_start(1, 0);
    fd = client_connect();
    cr_assert_eq(naps_after(fd, 'r'), 0);
    /* On a busy machine the bytes may come in heaps by themselves, which needs no pause: then again. */
    for (int i = 0; i < 50 && naps == 0; i++)
        naps = naps_after(fd, 'o');
    cr_assert_gt(naps, 0);
    cr_assert_leq(naps_after(fd, 'r'), 1); /* the pause the last of them left behind */
    close(fd);
    server_stop();
}

static ssize_t hundred_a_read(struct conn *c, const uint8_t *data, size_t len)
{
    worker_note_oneway(c->worker, 100);
    return oneway_input(c, data, len);
}

Test(worker, a_short_turn_is_followed_by_a_pause_however_many_messages_it_had)
{
    uint64_t naps = 0;
    int fd;

    server.ops.input = hundred_a_read;
    server.coalesce_us = 10000;
    server_start(1, 0);
    fd = client_connect();
    for (int i = 0; i < 50 && naps == 0; i++)
        naps = naps_after(fd, 'o');
    cr_assert_gt(naps, 0);
    close(fd);
    server_stop();
}

static ssize_t echo_oneway(struct conn *c, const uint8_t *data, size_t len)
{
    worker_note_oneway(c->worker, (unsigned)len);
    conn_write(c, data, len);
    return (ssize_t)len;
}

Test(worker, a_client_that_waits_for_what_its_message_causes_is_seldom_kept_waiting)
{
    struct worker_stats stats;
    char byte = 'o';
    int fd;

    server.ops.input = echo_oneway;
    server.coalesce_us = 10000;
    server_start(1, 0);
    fd = client_connect();
    for (int i = 0; i < 1000; i++) {
        client_send(fd, &byte, 1);
        cr_assert_eq(read(fd, &byte, 1), 1);
    }
    worker_get_stats(workers_get(server.ws, 0), &stats);
    cr_assert_leq(stats.naps, 12);
    close(fd);
    server_stop();
}

/* Behind a turn with so many reads, messages and bytes; in usual naps. */
static unsigned nap_behind(unsigned reads, unsigned messages, unsigned bytes, void (*note)(struct worker *w))
{
    struct workers set = {.coalesce_us = 100000000}; /* every turn is short */
    static struct worker w;

    w = (struct worker){.set = &set, .now_us = clock_mono_us(), .stats = {.reads = reads, .bytes_in = bytes}};
    w.nap = (struct nap){.dense = true, .gathered_us = set.coalesce_us * 3 / 2};
    list_init(&w.nap.lull);
    worker_note_oneway(&w, messages);
    if (note != NULL)
        note(&w);
    return nap_plan(&w) / set.coalesce_us;
}

static void be_in_a_torrent(struct worker *w)
{
    w->nap.torrent_until_us = w->now_us + 1;
}

static void expect_in_a_hurry(struct worker *w)
{
    worker_expect_burst(w);
    worker_note_hurry(w);
}

Test(worker, naps_are_long_only_in_a_torrent_that_nobody_waits_beside)
{
    cr_assert_eq(nap_behind(2, 30, 3000, NULL), 4);
    cr_assert_eq(nap_behind(1, 20, 1000, NULL), 1, "too slow");
    cr_assert_eq(nap_behind(30, 30, 3000, NULL), 1, "many clients with a message each");
    cr_assert_eq(nap_behind(2, 1000, 100000, NULL), 1, "batched by the client");
    cr_assert_eq(nap_behind(2, 30, 300000, NULL), 1, "long messages");
    cr_assert_eq(nap_behind(2, 30, 3000, worker_note_hurry), 1);
    cr_assert_eq(nap_behind(2, 30, 3000, worker_note_reply), 0);
    cr_assert_eq(nap_behind(1, 5, 300, be_in_a_torrent), 4, "slow for a turn");
    cr_assert_eq(nap_behind(2, 1000, 100000, be_in_a_torrent), 1);
    cr_assert_eq(nap_behind(0, 0, 0, worker_expect_burst), 4);
    cr_assert_eq(nap_behind(0, 0, 0, expect_in_a_hurry), 0);
}

static void expect_a_burst(struct worker *w, void *arg)
{
    (void)arg;
    worker_expect_burst(w);
}

static void tell_if_woken(struct worker *w, void *arg)
{
    *(bool *)arg = !w->nap.napped;
}

Test(worker, mail_of_another_thread_ends_a_nap)
{
    struct workers *ws;
    struct worker *w;
    bool ended = false;

    cr_assert_eq(workers_new(&(struct workers_options){.count = 1, .coalesce_us = 100000}, &ws), 0);
    cr_assert_eq(workers_start(ws), 0);
    w = workers_get(ws, 0);
    for (int i = 0; i < 20 && !ended; i++) { /* on a busy machine the nap may be over before the mail */
        worker_run(w, expect_a_burst, NULL);
        for (int ms = 0; ms < 400 && !w->nap.asleep; ms++)
            usleep(1000);
        usleep(1000);
        if (w->nap.asleep)
            worker_run(w, tell_if_woken, &ended);
    }
    cr_assert(ended);
    finish(ws);
}
