#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/memory_budget.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "harness.h"
#include "io/internal.h"

Test(conn, lines_are_answered_whole_or_in_pieces)
{
    int fd;

    server_start(2, 0);
    fd = client_connect();
    client_say(fd, "one\ntwo\nthr");
    client_expect(fd, "one\ntwo\n");
    client_say(fd, "ee\n");
    client_expect(fd, "three\n");
    for (const char *p = "slow\n"; *p != '\0'; p++) {
        client_send(fd, p, 1);
        usleep(2000);
    }
    client_expect(fd, "slow\n");
    close(fd);
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_CLOSED);
    server_stop();
}

Test(conn, a_long_line_grows_with_what_arrives_and_a_longer_one_is_refused)
{
    size_t n = 900000;
    char *line = mem_alloc(n + 200000), *back = mem_alloc(n);
    int fd;

    server_start(1, 0);
    fd = client_connect();
    memset(line, 'y', n + 200000);
    line[n - 1] = '\n';
    client_send(fd, line, n);
    cr_assert_eq(client_read(fd, back, n), n);
    cr_assert_eq(memcmp(line, back, n), 0);
    line[n - 1] = 'y';
    for (size_t i = 0; i < n + 200000; i += 50000) {
        if (send(fd, line + i, 50000, MSG_NOSIGNAL) < 0)
            break;
    }
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_TOO_LARGE);
    close(fd);
    mem_free(line);
    mem_free(back);
    server_stop();
}

/* A line of 3 MiB, while there is no memory for one. */
static void send_without_memory(enum conn_protocol protocol)
{
    enum { LEN = 3 << 20 };
    char *line = mem_alloc(LEN);
    int fd;

    memset(line, 'x', LEN);
    line[LEN - 1] = '\n';
    server.ops.input_max = 2 * LEN;
    server.ops.protocol = protocol;
    server_start(1, 0);
    fd = client_connect();
    budget_set(1);
    for (size_t at = 0; at < LEN; at += 64 << 10)
        if (send(fd, line + at, 64 << 10, MSG_NOSIGNAL) < 0)
            break;
    if (protocol != CONN_BUS) {
        cr_assert(client_at_end(fd));
        cr_assert_eq(server.lines, 0);
    } else {
        cr_assert_eq(client_read(fd, line, LEN), LEN);
    }
    close(fd);
    server_stop();
    mem_free(line);
}

Test(conn, a_long_request_is_refused_when_memory_is_short)
{
    send_without_memory(CONN_RESP);
}

Test(conn, what_other_nodes_send_is_taken_when_memory_is_short)
{
    send_without_memory(CONN_BUS);
}

Test(conn, quit_flushes_and_an_error_flushes_and_both_close)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "a\nquit\nnot read\n");
    client_expect(fd, "a\nbye\n");
    cr_assert(client_at_end(fd));
    close(fd);
    fd = client_connect();
    client_say(fd, "bad\nnot read\n");
    client_expect(fd, "error\n");
    cr_assert(client_at_end(fd));
    close(fd);
    wait_for(&server.closed, 2);
    cr_assert_eq(server.last_reason, ERR_MALFORMED);
    fd = client_connect();
    client_say(fd, "die\n");
    cr_assert(client_at_end(fd));
    close(fd);
    server_stop();
}

Test(conn, a_half_closed_client_gets_its_replies)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "big 3000000\nlast\n");
    shutdown(fd, SHUT_WR);
    usleep(20000);
    for (unsigned i = 0; i < 3000000; i += 1000) {
        char part[1000];
        cr_assert_eq(client_read(fd, part, sizeof(part)), sizeof(part));
    }
    client_expect(fd, "last\n");
    cr_assert(client_at_end(fd));
    close(fd);
    server_stop();
}

static void resume(struct conn *c, void *arg)
{
    (void)arg;
    cr_assert_not_null(c);
    cr_assert(conn_input_paused(c));
    conn_resume_input(c);
}

Test(conn, paused_input_waits_and_comes_back_in_order)
{
    int fd;

    server_start(2, 0);
    fd = client_connect();
    client_say(fd, "1\npause\n2\n3\n");
    client_expect(fd, "1\n");
    usleep(10000);
    cr_assert_eq(server.lines, 2);
    client_say(fd, "4\npau");
    usleep(10000);
    cr_assert_eq(server.lines, 2);
    on_conn(resume, NULL);
    client_expect(fd, "2\n3\n4\n");
    client_say(fd, "se\n5\n");
    wait_for(&server.lines, 6);
    on_conn(resume, NULL);
    client_expect(fd, "5\n");
    close(fd);
    server_stop();
}

/* ---- reading ahead ---- */

enum { AHEAD_CLIENTS = 24 };
static struct {
    const uint8_t *data;
    size_t len;
    int calls;
} foreseen[64]; /* by connection; the one worker's */
static _Atomic int foreseen_given;
static ssize_t (*line_protocol)(struct conn *c, const uint8_t *data, size_t len);
static _Atomic bool worker_goes_on;

static void foresee(struct conn *c, const uint8_t *data, size_t len, enum conn_foresight which)
{
    size_t i = c->id % ARRAY_LEN(foreseen);

    if (which == FORESEE_FIRST) {
        cr_assert_eq(foreseen[i].calls, 0);
        foreseen[i].data = data;
        foreseen[i].len = len;
    } else {
        cr_assert(foreseen[i].data == data && foreseen[i].len == len);
    }
    foreseen[i].calls++;
}

static ssize_t foreseen_input(struct conn *c, const uint8_t *data, size_t len)
{
    size_t i = c->id % ARRAY_LEN(foreseen);

    if (foreseen[i].calls != 0) {
        cr_assert(foreseen[i].calls == 2 && foreseen[i].data == data && foreseen[i].len == len);
        foreseen[i].calls = 0;
        foreseen_given++;
    }
    return line_protocol(c, data, len);
}

static void stand_still(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
    for (int i = 0; i < 10000 && !worker_goes_on; i++)
        usleep(1000);
}

static void *hold_the_worker(void *arg)
{
    workers_run_each(server.ws, stand_still, arg);
    return NULL;
}

/* Many connections are ready in one turn, among them some that end, pause, or say more or less than one small message. */
Test(conn, who_is_read_ahead_of_others_gets_the_same_bytes_in_the_same_order)
{
    static char line[9001], back[9000];
    int fd[AHEAD_CLIENTS];
    pthread_t holder;

    server.ops.foresee = foresee;
    server_start(1, 0);
    line_protocol = server.ops.input;
    server.ops.input = foreseen_input;
    memset(line, 'z', 8999);
    line[8999] = '\n';
    for (int i = 0; i < AHEAD_CLIENTS; i++) {
        fd[i] = client_connect();
        client_say(fd[i], "in\n");
        client_expect(fd[i], "in\n");
    }
    for (int round = 0; round < 3; round++) {
        worker_goes_on = false;
        cr_assert_eq(pthread_create(&holder, NULL, hold_the_worker, NULL), 0);
        usleep(20000);
        for (int i = 0; i < AHEAD_CLIENTS; i++) {
            if (i == 5)
                client_send(fd[i], line, 9000); /* more than is read ahead */
            else if (i == 9)
                client_say(fd[i], "hal");
            else if (i == 11)
                client_say(fd[i], round == 0 ? "die\nnever\n" : "");
            else
                client_say(fd[i], "one\ntwo\n");
        }
        worker_goes_on = true;
        pthread_join(holder, NULL);
        client_say(fd[9], "f\n");
        for (int i = 0; i < AHEAD_CLIENTS; i++) {
            if (i == 5) {
                cr_assert_eq(client_read(fd[i], back, 9000), 9000);
                cr_assert_eq(memcmp(line, back, 9000), 0);
            } else if (i == 9) {
                client_expect(fd[i], "half\n");
            } else if (i == 11) {
                cr_assert(client_at_end(fd[i]));
            } else {
                client_expect(fd[i], "one\ntwo\n");
            }
        }
    }
    cr_assert_gt(foreseen_given, AHEAD_CLIENTS, "most of them were read ahead");
    for (int i = 0; i < AHEAD_CLIENTS; i++)
        close(fd[i]);
    wait_for(&server.closed, AHEAD_CLIENTS);
    server_stop();
}

Test(conn, who_hangs_up_while_paused_is_noticed)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "pause\n");
    wait_for(&server.lines, 1);
    close(fd);
    wait_for(&server.closed, 1);
    cr_assert_eq(server.hangups, 1);
    server_stop();
}

Test(conn, a_peer_that_resets_while_paused_with_unread_input_is_noticed_within_two_seconds)
{
    struct linger linger = {1, 0};
    int fd;

    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "pause\n");
    wait_for(&server.lines, 1);
    client_say(fd, "more\n");
    usleep(10000);
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    close(fd); /* a reset: what a peer's kernel sends when its process vanished */
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_CLOSED);
    server_stop();
}

static uint64_t holds[3];

static void write_with_holds(struct conn *c, void *arg)
{
    (void)arg;
    conn_write(c, "0\n", 2);
    for (int i = 0; i < 3; i++) {
        char text[3] = {(char)('1' + i), '\n', 0};

        holds[i] = conn_hold(c);
        conn_write(c, text, 2);
    }
    cr_assert(conn_held(c));
}

static void release_hold(struct conn *c, void *arg)
{
    conn_hold_release(c, *(uint64_t *)arg);
}

static void nothing_came(int fd)
{
    char byte;

    usleep(10000);
    cr_assert_eq(recv(fd, &byte, 1, MSG_DONTWAIT), -1);
    cr_assert_eq(errno, EAGAIN);
}

Test(conn, holds_open_in_any_order_and_output_leaves_in_its_own)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(write_with_holds, NULL);
    client_expect(fd, "0\n");
    nothing_came(fd);
    on_conn(release_hold, &holds[1]);
    nothing_came(fd);
    on_conn(release_hold, &holds[0]);
    client_expect(fd, "1\n2\n");
    nothing_came(fd);
    client_say(fd, "behind\n");
    nothing_came(fd);
    on_conn(release_hold, &holds[2]);
    client_expect(fd, "3\nbehind\n");
    close(fd);
    server_stop();
}

static void pause_held(struct conn *c, void *arg)
{
    (void)arg;
    conn_pause_held(c);
}

Test(conn, input_waits_until_no_hold_is_open)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(write_with_holds, NULL);
    on_conn(pause_held, NULL);
    client_say(fd, "behind\n");
    on_conn(release_hold, &holds[0]);
    on_conn(release_hold, &holds[2]);
    client_expect(fd, "0\n1\n");
    nothing_came(fd);
    cr_assert_eq(server.lines, 0);
    on_conn(release_hold, &holds[1]);
    client_expect(fd, "2\n3\nbehind\n");
    close(fd);
    server_stop();
}

static void many_holds(struct conn *c, void *arg)
{
    uint64_t h[1000];

    (void)arg;
    for (int i = 0; i < 1000; i++) {
        h[i] = conn_hold(c);
        conn_write(c, "z", 1);
    }
    for (int i = 999; i >= 0; i--)
        conn_hold_release(c, h[i]);
    cr_assert(!conn_held(c));
}

Test(conn, a_thousand_holds_released_backwards)
{
    char got[1000];
    int fd;

    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(many_holds, NULL);
    cr_assert_eq(client_read(fd, got, 1000), 1000);
    close(fd);
    server_stop();
}

static _Atomic int released;

static void count_release(void *arg)
{
    (void)arg;
    released++;
}

static char borrowed[300000];
static int file_fd;

static void write_mixed(struct conn *c, void *arg)
{
    (void)arg;
    memset(borrowed, 'r', sizeof(borrowed));
    for (int i = 0; i < 3; i++) {
        conn_write(c, "head", 4);
        conn_write_file(c, file_fd, 1000, 200000, count_release, NULL);
        conn_write(c, "mid", 3);
        conn_write_ref(c, borrowed, sizeof(borrowed), count_release, NULL);
    }
    conn_write_ref(c, borrowed, 0, count_release, NULL);
}

Test(conn, memory_borrowed_memory_and_files_leave_in_order)
{
    char path[] = "/tmp/gomsg-unit-XXXXXX";
    char *file = mem_alloc(300000), *got = mem_alloc(300000);
    int fd;

    file_fd = mkstemp(path);
    for (int i = 0; i < 300000; i++)
        file[i] = (char)(i * 31 >> 3);
    cr_assert_eq(file_pwrite_all(file_fd, file, 300000, 0), 0);
    unlink(path);
    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(write_mixed, NULL);
    for (int i = 0; i < 3; i++) {
        client_expect(fd, "head");
        cr_assert_eq(client_read(fd, got, 200000), 200000);
        cr_assert_eq(memcmp(got, file + 1000, 200000), 0);
        client_expect(fd, "mid");
        cr_assert_eq(client_read(fd, got, 300000), 300000);
        cr_assert_eq(memcmp(got, borrowed, 300000), 0);
    }
    wait_for(&released, 7);
    close(fd);
    server_stop();
    cr_assert_eq(released, 7);
    mem_free(file);
    mem_free(got);
    close(file_fd);
}

static void write_beyond_file(struct conn *c, void *arg)
{
    (void)arg;
    conn_write_file(c, file_fd, 0, 1000, count_release, NULL);
    conn_write_ref(c, borrowed, 10, count_release, NULL);
}

Test(conn, a_file_shorter_than_promised_ends_the_connection_and_everything_is_released)
{
    char path[] = "/tmp/gomsg-unit-XXXXXX";
    int fd;

    file_fd = mkstemp(path);
    cr_assert_eq(file_pwrite_all(file_fd, "short", 5, 0), 0);
    unlink(path);
    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(write_beyond_file, NULL);
    client_expect(fd, "short");
    cr_assert(client_at_end(fd));
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_IO);
    cr_assert_eq(released, 2);
    close(fd);
    server_stop();
}

static void check_full(struct conn *c, void *arg)
{
    *(bool *)arg = conn_output_full(c);
    if (conn_output_full(c))
        cr_assert(conn_output_pending(c) > 1 << 20);
}

Test(conn, a_client_that_does_not_read_is_full_then_writable_again)
{
    char *sink = mem_alloc(20000000);
    bool full = false;
    int fd;

    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "big 20000000\n");
    wait_for(&server.lines, 1);
    on_conn(check_full, &full);
    cr_assert(full);
    cr_assert_eq(client_read(fd, sink, 20000000), 20000000);
    wait_for(&server.writables, 1);
    on_conn(check_full, &full);
    cr_assert(!full);
    client_say(fd, "still here\n");
    client_expect(fd, "still here\n");
    close(fd);
    mem_free(sink);
    server_stop();
}

Test(conn, more_than_the_limit_is_not_pushed_to_who_does_not_read)
{
    size_t before;
    int fd;

    server.ops.output_hard_max = 8 << 20;
    server_start(1, 0);
    fd = client_connect();
    before = mem_rss();
    for (int i = 0; i < 200 && server.closed == 0; i++) {
        if (send(fd, "push 1000000\n", 13, MSG_NOSIGNAL) < 0)
            break;
        usleep(1000);
    }
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_LIMIT);
    cr_assert_lt(mem_rss() - before, 40 << 20);
    close(fd);
    server_stop();
}

Test(conn, who_reads_gets_more_than_the_limit)
{
    enum { SIZE = 30000000 };
    char *sink = mem_alloc(SIZE);
    int fd;

    server.ops.output_hard_max = 1 << 20;
    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "big 30000000\n");
    cr_assert_eq(client_read(fd, sink, SIZE), SIZE);
    client_say(fd, "push 30000000\npush 2\npush 2\n"); /* the long one is on its way when the others come */
    cr_assert_eq(client_read(fd, sink, SIZE), SIZE);
    client_expect(fd, "xxxx");
    close(fd);
    mem_free(sink);
    server_stop();
}

static void long_ago(struct conn *c, void *arg)
{
    (void)arg;
    if (c != NULL)
        conn_impl(c)->blocked_us = c->worker->now_us - UNREAD_US;
}

/* tier: slow */
Test(conn, who_takes_nothing_of_much_for_ten_seconds_is_closed)
{
    int fd;

    server.ops.output_hard_max = 1 << 20;
    server_start(1, 0);
    fd = client_connect();
    client_say(fd, "big 30000000\n");
    wait_for(&server.lines, 1);
    /* The timeout starts with the first blocked write, and again whenever the socket has taken more. */
    for (int i = 0; i < 1000 && server.closed == 0; i++) {
        on_conn(long_ago, NULL);
        usleep(10000);
    }
    cr_assert_eq(server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_LIMIT);
    close(fd);
    server_stop();
}

static void abort_it(struct conn *c, void *arg)
{
    (void)arg;
    conn_abort(c, ERR_TIMEOUT);
    conn_write(c, "into the void", 13);
    conn_write_ref(c, borrowed, 10, count_release, NULL);
    conn_pause_input(c);
    conn_resume_input(c);
    cr_assert(conn_closing(c));
    cr_assert_eq(conn_output_pending(c), 0);
    cr_assert_null(worker_find_conn(c->worker, c->id));
}

static void expect_none(struct conn *c, void *arg)
{
    (void)arg;
    cr_assert_null(c);
}

Test(conn, an_aborted_connection_takes_calls_until_the_turn_ends)
{
    int fd;

    server_start(2, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(abort_it, NULL);
    cr_assert(client_at_end(fd));
    wait_for(&server.closed, 1);
    cr_assert_eq(server.last_reason, ERR_TIMEOUT);
    cr_assert_eq(released, 1);
    on_conn(expect_none, NULL);
    close(fd);
    server_stop();
}

Test(conn, ticks_come_once_a_second)
{
    uint64_t began = clock_mono_us();
    int fd;

    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.ticks, 3);
    cr_assert_geq(clock_mono_us() - began, 1900000);
    close(fd);
    server_stop();
}

Test(conn, many_connections_get_their_ticks_in_steps)
{
    int fds[WHEEL_AT_ONCE + 1];
    uint64_t began = clock_mono_us();

    server_start(1, 0);
    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        fds[i] = client_connect();
    wait_for(&server.ticks, 2 * ARRAY_LEN(fds));
    cr_assert_geq(clock_mono_us() - began, 1900000);
    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        close(fds[i]);
    server_stop();
}

static void texts(struct conn *c, void *arg)
{
    char peer[64], local[64];

    (void)arg;
    conn_peer_text(c, peer, sizeof(peer));
    conn_local_text(c, local, sizeof(local));
    cr_assert_eq(strncmp(peer, "127.0.0.1:", 10), 0, "%s", peer);
    cr_assert_str_eq(local, listener_address(server.l));
    cr_assert(conn_peer_is_loopback(c));
    cr_assert_eq(listener_connections(server.l), 1);
}

Test(conn, it_knows_both_ends)
{
    int fd;

    server_start(1, 0);
    fd = client_connect();
    wait_for(&server.opened, 1);
    on_conn(texts, NULL);
    close(fd);
    wait_for(&server.closed, 1);
    server_stop();
}

static void adopt(struct worker *w, void *arg)
{
    cr_assert_eq(conn_adopt(w, *(int *)arg, &server.ops, NULL, NULL), 0);
}

Test(conn, a_socketpair_can_be_adopted)
{
    int pair[2];

    server_start(1, 0);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair), 0);
    workers_run_each(server.ws, adopt, &pair[0]);
    client_send(pair[1], "hello\n", 6);
    cr_assert_eq(poll(&(struct pollfd){.fd = pair[1], .events = POLLIN}, 1, 10000), 1);
    client_expect(pair[1], "hello\n");
    close(pair[1]);
    wait_for(&server.closed, 1);
    server_stop();
}

struct taken {
    int fd;
    _Atomic int done;
};

static void take_it(struct conn *c, void *arg)
{
    struct taken *t = arg;

    if (c == NULL)
        return;
    t->fd = conn_take_socket(c).fd;
    t->done = 1;
}

static void adopt_on_second(struct worker *w, void *arg)
{
    if (worker_index(w) == 1)
        adopt(w, arg);
}

Test(conn, its_socket_moves_to_another_worker_and_the_peer_notices_nothing)
{
    struct taken t = {.fd = -1};
    int fd;

    server_start(2, 0);
    fd = client_connect();
    client_say(fd, "here\n");
    client_expect(fd, "here\n");
    on_conn(take_it, &t);
    wait_for(&t.done, 1);
    cr_assert_geq(t.fd, 0);
    wait_for(&server.closed, 1); /* the connection ended, */
    cr_assert_eq(server.last_reason, ERR_CANCELLED);
    client_say(fd, "on the way\n"); /* the socket did not: what comes meanwhile waits in it */
    workers_run_each(server.ws, adopt_on_second, &t.fd);
    client_expect(fd, "on the way\n");
    client_say(fd, "there\n");
    client_expect(fd, "there\n");
    cr_assert_eq(server.opened, 2);
    close(fd);
    wait_for(&server.closed, 2);
    server_stop();
}

struct ended {
    int client;
    bool in_the_turn;
    _Atomic int done;
};

static void take_and_close(struct conn *c, void *arg)
{
    struct ended *e = arg;

    if (c == NULL)
        return;
    conn_socket_close(conn_take_socket(c));
    e->in_the_turn = poll(&(struct pollfd){.fd = e->client, .events = POLLRDHUP}, 1, 5000) == 1;
    e->done = 1;
}

Test(conn, a_socket_that_was_taken_ends_when_its_taker_closes_it)
{
    struct ended e = {0};

    server_start(1, 0);
    e.client = client_connect();
    client_say(e.client, "here\n");
    client_expect(e.client, "here\n");
    on_conn(take_and_close, &e);
    wait_for(&e.done, 1);
    cr_assert(e.in_the_turn, "the worker that gave it away has kept it open");
    wait_for(&server.closed, 1);
    close(e.client);
    server_stop();
}

enum { LONG_REQUEST = 100000 };
static _Atomic int long_requests;
static _Atomic size_t kept_at_input, unsent_at_turn_end;
static struct conn *long_conn;

static void note_unsent(struct worker *w, struct worker_hook *h)
{
    (void)w;
    (void)h;
    unsent_at_turn_end = conn_output_pending(long_conn);
    long_requests++;
}

static ssize_t long_input(struct conn *c, const uint8_t *data, size_t len)
{
    static struct worker_hook hook = {.run = note_unsent};
    size_t room;

    if (len < LONG_REQUEST) {
        conn_want_input(c, LONG_REQUEST);
        return 0;
    }
    long_conn = c;
    kept_at_input = conn_input_kept(c, &room);
    conn_write(c, data, 1);
    conn_write(c, data + LONG_REQUEST - 1, 1);
    worker_hook_once(c->worker, &hook);
    return LONG_REQUEST;
}

static void adopt_socket(struct worker *w, void *fd)
{
    cr_assert_eq(conn_adopt(w, *(int *)fd, &server.ops, NULL, NULL), 0);
}

Test(conn, a_long_redis_request_is_not_copied_and_is_answered_before_the_turn_ends)
{
    static char request[LONG_REQUEST] = {'a', [LONG_REQUEST - 1] = 'z'};
    int fds[2];

    server.ops.protocol = CONN_RESP;
    server.ops.input = long_input;
    server_start(1, 0);
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    client_send(fds[0], request, sizeof(request));
    worker_run(workers_get(server.ws, 0), adopt_socket, &fds[1]);
    wait_for(&long_requests, 1);
    cr_assert_eq(kept_at_input, 0);
    cr_assert_eq(unsent_at_turn_end, 0);
    client_expect(fds[0], "az");
    close(fds[0]);
    server_stop();
}
