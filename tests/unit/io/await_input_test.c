/* Worker 0 writes to a socket of worker 1, whose input handler is slow. */
#include "io/await_input.h"

#include <unistd.h>

#include "base/clock.h"
#include "harness.h"
#include "io/inline_mail.h"

enum { LONG_US = 60000000, SHORT_US = 1000 };

static struct workers *ws;
static _Atomic int started, handled, may_finish;
static int peer;

static ssize_t handle(struct conn *c, const uint8_t *data, size_t len)
{
    (void)c;
    (void)data;
    started++;
    wait_for(&may_finish, 1);
    usleep(2000);
    handled++;
    return (ssize_t)len;
}

static void adopt_socket(struct worker *w, void *arg)
{
    static const struct conn_ops ops = {.name = "test", .input = handle};
    struct conn *conn;
    int fds[2];

    (void)arg;
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    cr_assert_eq(conn_adopt(w, fds[0], &ops, NULL, &conn), 0);
    peer = fds[1];
}

static void start(void)
{
    clock_calibrate();
    cr_assert_eq(workers_new(&(struct workers_options){.count = 2}, &ws), 0);
    worker_allow_inline_mail(workers_get(ws, 1));
    cr_assert_eq(workers_start(ws), 0);
    worker_run(workers_get(ws, 1), adopt_socket, NULL);
}

static void stop(void)
{
    may_finish = 1;
    workers_stop(ws);
    workers_free(ws);
}

TestSuite(await_input, .init = start, .fini = stop);

static void write_and_await(struct worker *w, void *await_start)
{
    (void)w;
    cr_assert_eq(write(peer, "x", 1), 1);
    wait_for(&started, await_start != NULL);
    may_finish = 1;
    worker_await_input(workers_get(ws, 1), LONG_US);
    cr_assert_eq(handled, 1);
}

Test(await_input, unread_input_is_handled_first)
{
    worker_run(workers_get(ws, 0), write_and_await, NULL);
}

Test(await_input, a_running_handler_finishes_first)
{
    worker_run(workers_get(ws, 0), write_and_await, &started);
}

static void await_blocked_worker(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
    worker_await_input(workers_get(ws, 1), SHORT_US);
    worker_await_input(workers_get(ws, 1), LONG_US);
    cr_assert_eq(handled, 0);
}

Test(await_input, a_blocked_worker_delays_an_iteration_only_once)
{
    cr_assert_eq(write(peer, "x", 1), 1);
    wait_for(&started, 1);
    worker_run(workers_get(ws, 0), await_blocked_worker, NULL);
}
