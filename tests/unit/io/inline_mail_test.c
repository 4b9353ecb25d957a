/* Worker 0 posts to worker 1. Inline delivery needs a sleeping receiver and a short iteration, so tests post
 * until it happens. */
#include "io/inline_mail.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "harness.h"

enum { ATTEMPTS = 5000, SAMPLES = 50, LARGE_BYTES = 900 << 10 };

static struct workers *ws;
static pthread_t poster;
static _Atomic int delivered, delivered_inline, ordinary_delivered, fired;
static void (*before_post)(void), (*when_inline)(struct worker *w);
static struct conn *conn;
static int peer, unread;

static void deliver(struct worker *w, struct mail *m)
{
    (void)m;
    cr_assert(worker_current() == w && worker_index(w) == 1);
    if (pthread_equal(pthread_self(), poster)) {
        if (when_inline != NULL)
            when_inline(w);
        delivered_inline++;
    }
    delivered++;
}

static void post(struct worker *w, void *arg)
{
    static struct mail mail = {.deliver = deliver};

    (void)w;
    (void)arg;
    poster = pthread_self();
    if (before_post != NULL)
        before_post();
    worker_post_inline(workers_get(ws, 1), &mail);
}

static ssize_t ignore_input(struct conn *c, const uint8_t *data, size_t len)
{
    (void)c;
    (void)data;
    return (ssize_t)len;
}

static void adopt_socket(struct worker *w, void *arg)
{
    static const struct conn_ops ops = {.name = "test", .input = ignore_input};
    int fds[2];

    (void)arg;
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    cr_assert_eq(conn_adopt(w, fds[0], &ops, NULL, &conn), 0);
    peer = fds[1];
}

/* `allowed` has a bit for each worker. */
static void start(unsigned allowed)
{
    clock_calibrate();
    cr_assert_eq(workers_new(&(struct workers_options){.count = 2}, &ws), 0);
    for (unsigned i = 0; i < 2; i++)
        if (allowed >> i & 1)
            worker_allow_inline_mail(workers_get(ws, i));
    cr_assert_eq(workers_start(ws), 0);
}

static void stop(void)
{
    workers_stop(ws);
    workers_free(ws);
}

static bool is_delivered_inline_within(int attempts)
{
    for (int i = 1; i <= attempts && delivered_inline == 0; i++) {
        usleep(500);
        worker_run(workers_get(ws, 0), post, NULL);
        wait_for(&delivered, i);
    }
    return delivered_inline != 0;
}

TestSuite(inline_mail, .fini = stop);

static void fire(struct worker *w, struct io_timer *t)
{
    (void)w;
    (void)t;
    cr_assert_not(pthread_equal(pthread_self(), poster));
    fired++;
}

static void start_timer(struct worker *w)
{
    static struct io_timer timer;

    io_timer_init(&timer, fire);
    io_timer_start(w, &timer, 1, 0);
}

Test(inline_mail, a_timer_that_it_starts_fires_on_the_sleeping_thread)
{
    start(3);
    when_inline = start_timer;
    cr_assert(is_delivered_inline_within(ATTEMPTS));
    wait_for(&fired, 1);
}

static void write_large(struct worker *w)
{
    static const char bytes[LARGE_BYTES];

    (void)w;
    conn_write(conn, bytes, sizeof(bytes));
}

Test(inline_mail, output_that_fills_the_socket_is_completed)
{
    static char received[LARGE_BYTES];

    start(3);
    worker_run(workers_get(ws, 1), adopt_socket, NULL);
    when_inline = write_large;
    cr_assert(is_delivered_inline_within(ATTEMPTS));
    cr_assert_eq(client_read(peer, received, sizeof(received)), sizeof(received));
}

static void deliver_ordinary(struct worker *w, struct mail *m)
{
    (void)w;
    (void)m;
    cr_assert_not(pthread_equal(pthread_self(), poster));
    cr_assert_eq(ordinary_delivered, delivered);
    ordinary_delivered++;
}

static void post_ordinary(void)
{
    static struct mail mail = {.deliver = deliver_ordinary};

    worker_post(workers_get(ws, 1), &mail);
}

Test(inline_mail, it_does_not_overtake_ordinary_mail)
{
    start(3);
    before_post = post_ordinary;
    (void)is_delivered_inline_within(SAMPLES);
    cr_assert_eq(ordinary_delivered, delivered);
}

Test(inline_mail, the_receiver_must_allow_it)
{
    start(1);
    cr_assert_not(is_delivered_inline_within(SAMPLES));
}

Test(inline_mail, the_poster_must_allow_it)
{
    start(2);
    cr_assert_not(is_delivered_inline_within(SAMPLES));
}

static void forbid(void)
{
    worker_request_inline_timing(INLINE_NEVER);
    worker_request_inline_timing(INLINE_BEFORE_OUTPUT);
}

Test(inline_mail, an_iteration_can_forbid_it)
{
    start(3);
    before_post = forbid;
    cr_assert_not(is_delivered_inline_within(SAMPLES));
}

static void reply(void)
{
    conn_write(conn, "x", 1);
}

static void reply_after_mail(void)
{
    worker_request_inline_timing(INLINE_BEFORE_OUTPUT);
    reply();
    usleep(1000); /* even after a long iteration */
}

static void count_replies(struct worker *w)
{
    (void)w;
    cr_assert_eq(ioctl(peer, FIONREAD, &unread), 0);
}

static int replies_unsent_at_delivery(void (*write_reply)(void))
{
    start(3);
    worker_run(workers_get(ws, 0), adopt_socket, NULL);
    before_post = write_reply;
    when_inline = count_replies;
    cr_assert(is_delivered_inline_within(ATTEMPTS));
    return delivered - unread;
}

Test(inline_mail, it_follows_the_posters_output)
{
    cr_assert_eq(replies_unsent_at_delivery(reply), 0);
}

Test(inline_mail, it_precedes_the_posters_output_on_request)
{
    cr_assert_eq(replies_unsent_at_delivery(reply_after_mail), 1);
}

static bool is_delivered_by_guest_within(int attempts, bool may_deliver)
{
    for (int i = 1; i <= attempts && delivered_inline == 0; i++) {
        usleep(500);
        inline_mail_collect();
        post(NULL, NULL);
        inline_mail_dispatch(may_deliver);
        wait_for(&delivered, i);
    }
    return delivered_inline != 0;
}

Test(inline_mail, another_thread_only_wakes_the_receiver_unless_it_may_deliver)
{
    start(3);
    cr_assert_not(is_delivered_by_guest_within(SAMPLES, false));
}

static void note_grace(void *arg)
{
    (void)arg;
    fired++;
}

static void outlast_a_grace_period(struct worker *w)
{
    (void)w;
    workers_after_grace(ws, note_grace, NULL);
    usleep(30000);
    cr_assert_eq(fired, 0);
}

Test(inline_mail, a_delivery_by_another_thread_delays_a_grace_period)
{
    start(3);
    when_inline = outlast_a_grace_period;
    cr_assert(is_delivered_by_guest_within(ATTEMPTS, true));
    wait_for(&fired, 1);
}

static void count_delivery(struct worker *w, struct mail *m)
{
    (void)m;
    cr_assert(worker_index(w) == 0 && !pthread_equal(pthread_self(), poster));
    ordinary_delivered++;
}

static void post_to_worker_0(struct worker *w)
{
    static struct mail mail = {.deliver = count_delivery};

    (void)w;
    worker_post(workers_get(ws, 0), &mail);
}

Test(inline_mail, mail_that_such_a_delivery_posts_arrives)
{
    start(3);
    when_inline = post_to_worker_0;
    cr_assert(is_delivered_by_guest_within(ATTEMPTS, true));
    wait_for(&ordinary_delivered, 1);
}
