/* Who finds a partition taken waits, is parked and woken. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "io/listener.h"
#include "partition/private.h"
#include "rig.h"

struct client {
    struct mail mail;
    struct partition_park park;
    struct rig *r;
    bool set;    /* enters all partitions */
    bool cancel; /* goes away while it is parked */
    int first;   /* what the first try said */
    int entered; /* atomic */
    int retried; /* atomic */
};

static void try_enter(struct client *c)
{
    struct partition_guard guards[4];
    uint32_t all[4] = {0, 1, 2, 3};
    int err;

    c->park.worker = worker_current();
    err = c->set ? partition_enter_set(c->r->ps, all, 4, 0, &c->park, guards)
                 : partition_enter(partitions_get(c->r->ps, 2), 0, &c->park, &guards[0]);
    if (c->first == 1)
        c->first = err;
    if (err == ERR_PARKED && c->cancel) {
        partition_park_cancel(&c->park);
        partition_park_cancel(&c->park);
    }
    if (err != 0)
        return;
    if (c->set)
        cr_assert_eq(partition_leave_set(c->r->ps, guards, 4), 0);
    else
        cr_assert_eq(partition_leave(&guards[0]), 0);
    __atomic_add_fetch(&c->entered, 1, __ATOMIC_RELEASE);
}

static void retry(struct worker *w, struct partition_park *park)
{
    struct client *c = CONTAINER_OF(park, struct client, park);

    cr_assert_eq(w, park->worker);
    __atomic_add_fetch(&c->retried, 1, __ATOMIC_RELEASE);
    try_enter(c);
}

static void deliver(struct worker *w, struct mail *m)
{
    struct client *c = CONTAINER_OF(m, struct client, mail);

    (void)w;
    c->first = 1;
    c->park.retry = retry;
    try_enter(c);
}

static void do_nothing(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
}

static void park_and_wake(bool set)
{
    struct rig r;
    struct client c[4];
    struct partition_guard g;

    memset(c, 0, sizeof(c));
    rig_init(&r, 4);
    rig_open(&r);
    partition_enter_background(partitions_get(r.ps, 2), 0, &g);
    for (int i = 0; i < 4; i++) {
        c[i].r = &r;
        c[i].set = set;
        c[i].cancel = i == 1;
        c[i].mail.deliver = deliver;
        worker_post(workers_get(r.ws, (unsigned)i % 2), &c[i].mail);
    }
    workers_run_each(r.ws, do_nothing, NULL); /* mail is delivered in order */
    cr_assert(partition_is_wanted(partitions_get(r.ps, 2)));
    for (int i = 0; i < 4; i++)
        cr_assert_eq(__atomic_load_n(&c[i].entered, __ATOMIC_ACQUIRE), 0);
    cr_assert_eq(partition_leave(&g), 0);
    for (int n = 0; n < 5000; n++) {
        int entered = 0;

        for (int i = 0; i < 4; i++)
            entered += __atomic_load_n(&c[i].entered, __ATOMIC_ACQUIRE);
        if (entered == 3)
            break;
        usleep(1000);
    }
    workers_stop(r.ws);
    for (int i = 0; i < 4; i++) {
        cr_assert_eq(c[i].entered, i == 1 ? 0 : 1, "client %d", i);
        cr_assert_eq(c[i].first, ERR_PARKED);
        cr_assert(i != 1 || c[i].retried == 0);
        cr_assert_not(partition_is_parked(&c[i].park));
    }
    cr_assert_not(partition_is_wanted(partitions_get(r.ps, 2)));
    partitions_free(r.ps);
    log_store_close(r.store);
    workers_free(r.ws);
    rig_fini(&r);
}

Test(parking, who_waits_too_long_is_parked_and_woken, .timeout = 60)
{
    park_and_wake(false);
}

Test(parking, the_same_for_sets, .timeout = 60)
{
    park_and_wake(true);
}

/* ---- connections: each is sent back what it says, by way of a partition ---- */

struct echo {
    struct rig *r;
    int fd; /* the client's */
    int served_fd;
    struct conn *c;
    struct partition_park park;
    _Atomic int tries;
};

static int echo_open(struct conn *c)
{
    struct echo *e = c->session = conn_listener_arg(c);

    e->c = c;
    e->park = (struct partition_park){.worker = c->worker, .conn = c};
    return 0;
}

static ssize_t echo_input(struct conn *c, const uint8_t *data, size_t len)
{
    struct echo *e = c->session;
    struct partition_guard g;

    e->tries++;
    if (partition_enter(partitions_get(e->r->ps, 0), 0, &e->park, &g) == ERR_PARKED)
        return 0;
    cr_assert_eq(partition_leave(&g), 0);
    conn_write(c, data, len);
    return (ssize_t)len;
}

static void echo_closed(struct conn *c, int reason)
{
    struct echo *e = c->session;

    (void)reason;
    partition_park_cancel(&e->park);
    e->c = NULL;
}

static const struct conn_ops echo_ops = {
    .name = "echo", .open = echo_open, .input = echo_input, .closed = echo_closed, .input_max = 100};

static void adopt(struct worker *w, void *arg)
{
    struct echo *e = arg;

    cr_assert_eq(conn_adopt(w, e->served_fd, &echo_ops, e, NULL), 0);
}

static void look_parked(struct worker *w, void *arg)
{
    struct echo *e = arg;

    (void)w;
    cr_assert(partition_is_parked(&e->park));
    cr_assert(conn_input_paused(e->c));
}

static void cancel(struct worker *w, void *arg)
{
    struct echo *e = arg;

    (void)w;
    partition_park_cancel(&e->park);
    cr_assert_not(partition_is_parked(&e->park));
    cr_assert_not(conn_input_paused(e->c));
}

static void end(struct worker *w, void *arg)
{
    (void)w;
    conn_abort(((struct echo *)arg)->c, ERR_CLOSED);
}

static void await_tries(struct echo *e, int n)
{
    for (int i = 0; e->tries < n && i < 10000; i++)
        usleep(1000);
    worker_run(workers_get(e->r->ws, 0), look_parked, e);
    cr_assert_eq(e->tries, n);
}

Test(parking, a_connection_takes_no_input_until_the_lock_is_free, .timeout = 60)
{
    struct rig r;
    struct echo e[2] = {{.r = &r}, {.r = &r}};
    struct partition_guard g;
    char said[8] = "";
    size_t n = 0;

    rig_init(&r, 1);
    rig_open(&r);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    for (int i = 0; i < 2; i++) {
        int fds[2];

        cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
        e[i].fd = fds[0];
        e[i].served_fd = fds[1];
        worker_run(workers_get(r.ws, 0), adopt, &e[i]);
        cr_assert_eq(write(fds[0], "one ", 4), 4);
        await_tries(&e[i], 1);
    }
    cr_assert_eq(write(e[0].fd, "two", 3), 3);
    usleep(20000);
    await_tries(&e[0], 1);
    /* What it did not consume comes at once, and is parked again. */
    worker_run(workers_get(r.ws, 0), cancel, &e[0]);
    await_tries(&e[0], 2);
    worker_run(workers_get(r.ws, 0), end, &e[1]);
    cr_assert_eq(partition_leave(&g), 0);
    for (int i = 0; n < 7 && i < 10000; i++) {
        ssize_t got = read(e[0].fd, said + n, 7 - n);

        n += got > 0 ? (size_t)got : 0;
        usleep(1000);
    }
    cr_assert_str_eq(said, "one two");
    cr_assert_not(partition_is_wanted(partitions_get(r.ps, 0)));
    rig_close(&r);
    cr_assert_null(e[1].c);
    cr_assert_eq(e[1].tries, 1);
    rig_fini(&r);
}

Test(parking, without_a_park_it_is_busy)
{
    struct rig r;
    struct partition_guard g, h;

    rig_init(&r, 1);
    rig_open(&r);
    partition_enter_background(partitions_get(r.ps, 0), 0, &g);
    cr_assert_eq(partition_enter(partitions_get(r.ps, 0), 0, NULL, &h), ERR_BUSY);
    cr_assert_eq(partition_leave(&g), 0);
    cr_assert_eq(rig_enter(partitions_get(r.ps, 0), &h), 0);
    cr_assert_eq(partition_leave(&h), 0);
    rig_close(&r);
    rig_fini(&r);
}

/* Neither sleeps nor writes. tests/bench/partition_engine.c measures the time. */
Test(enter, without_contention_it_costs_next_to_nothing)
{
    enum { N = 200000 };
    struct rig r;
    struct partition_guard g;
    struct rusage before, after;
    int64_t end;

    rig_init(&r, 1);
    rig_open(&r);
    end = log_end(partition_main_log(partitions_get(r.ps, 0)));
    getrusage(RUSAGE_THREAD, &before);
    for (int i = 0; i < N; i++) {
        cr_assert_eq(rig_enter(partitions_get(r.ps, 0), &g), 0);
        cr_assert_eq(partition_leave(&g), 0);
    }
    getrusage(RUSAGE_THREAD, &after);
    cr_assert_lt(after.ru_nvcsw - before.ru_nvcsw, N / 100); /* maintenance takes the lock now and then */
    cr_assert_eq(log_end(partition_main_log(partitions_get(r.ps, 0))), end);
    rig_close(&r);
    rig_fini(&r);
}
