/*
 * Remote procedure calls through an AMQP 0-9-1 broker, over raw sockets in one thread. Each caller is a
 * connection that waits for every answer before its next step; one more connection answers the calls.
 *
 *   amqp_rpc HOST PORT [clients=1] [fresh=0] [call=1] [seconds=5] [phases=0]
 *
 * A caller declares an exclusive queue that the broker names, binds it to amq.direct, consumes from it, and
 * calls. fresh: it then deletes the queue and begins again, instead of calling again; call=0: it only declares,
 * binds and deletes. An operation is one such round. Output and `phases` are those of amqp_load.c.
 */
#include "tests/bench/amqp_wire.h"

enum { CLIENTS_MAX = 200, BODY_LEN = 16, NAME_SIZE = 256, SILENCE_MS = 30000 };

static double clients_o = 1, fresh_o = 0, call_o = 1, seconds_o = 5, phases_o = 0;
static const struct option_row rows[] = {
    {"clients", &clients_o}, {"fresh", &fresh_o},   {"call", &call_o},
    {"seconds", &seconds_o}, {"phases", &phases_o},
};

struct peer {
    struct in in;
    char reply_queue[NAME_SIZE]; /* of the answering connection: where the call at hand wants its answer */
    uint64_t began_ns;
};

static struct peer peers[1 + CLIENTS_MAX]; /* the first one answers */
static char requests[NAME_SIZE];
static uint64_t end_ns;
static unsigned busy;
static struct hist latency;

static void copy_short(char *to, const uint8_t *from)
{
    memcpy(to, from + 1, from[0]);
    to[from[0]] = '\0';
}

static void send_message(int fd, const char *exchange, const char *key, const char *reply_to)
{
    struct out o;

    begin_message(&o, exchange, key, false, reply_to, BODY_LEN);
    memset(o.b + o.n, 'x', BODY_LEN);
    o.n += BODY_LEN;
    put8(&o, 0xCE);
    send_all(fd, o.b, o.n);
}

static void answer(struct peer *p, const struct frame *f)
{
    if (f->type == 2) /* class, weight, size, flags and delivery-mode are in front of reply-to */
        copy_short(p->reply_queue, f->p + 15);
    else if (f->type == 3)
        send_message(p->in.fd, "amq.direct", p->reply_queue, NULL);
}

static void call(struct peer *p)
{
    if (fresh_o == 0)
        p->began_ns = clock_mono_ns();
    send_message(p->in.fd, "", requests, p->reply_queue);
}

static void declare(struct peer *p)
{
    p->began_ns = clock_mono_ns();
    send_declare(p->in.fd, "", DECLARE_EXCLUSIVE);
}

static void end_round(struct peer *p)
{
    uint64_t now = clock_mono_ns();

    hist_add(&latency, now - p->began_ns);
    if (now >= end_ns)
        busy--;
    else if (fresh_o != 0)
        declare(p);
    else
        call(p);
}

/* What came tells the next step. */
static void go_on(struct peer *p, const struct frame *f)
{
    bool bound = is_method(f, 50, 21), answered = f->type == 3;

    if (is_method(f, 50, 11)) {
        copy_short(p->reply_queue, f->p + 4);
        send_bind(p->in.fd, p->reply_queue, "amq.direct");
    } else if (bound && call_o != 0) {
        send_consume(p->in.fd, p->reply_queue, CONSUME_NO_ACK);
    } else if (is_method(f, 60, 21)) {
        call(p);
    } else if (bound || (answered && fresh_o != 0)) {
        send_delete(p->in.fd, p->reply_queue);
    } else if (answered || is_method(f, 50, 41)) {
        end_round(p);
    }
}

static void run(unsigned n_peers)
{
    struct pollfd polls[1 + CLIENTS_MAX];
    struct frame f;

    for (unsigned i = 0; i < n_peers; i++)
        polls[i] = (struct pollfd){.fd = peers[i].in.fd, .events = POLLIN};
    for (; busy + 1 < n_peers; busy++)
        declare(&peers[busy + 1]);
    while (busy > 0) {
        if (poll(polls, n_peers, SILENCE_MS) == 0)
            die("nothing came for %d s", SILENCE_MS / 1000);
        for (unsigned i = 0; i < n_peers; i++) {
            if (polls[i].revents == 0 || !in_fill(&peers[i].in, false))
                continue;
            while (in_frame(&peers[i].in, &f))
                (i == 0 ? answer : go_on)(&peers[i], &f);
        }
    }
}

int main(int argc, char **argv)
{
    uint64_t start = clock_mono_ns();
    struct in *answering = &peers[0].in;
    unsigned n_peers;

    if (argc < 3)
        die("usage: amqp_rpc HOST PORT [name=number]...");
    parse_options(argc, argv, 3, rows, sizeof(rows) / sizeof(rows[0]));
    if (clients_o < 1 || clients_o > CLIENTS_MAX || (call_o == 0 && fresh_o == 0))
        die("clients must be 1 to %d, and call=0 goes with fresh=1", CLIENTS_MAX);
    n_peers = 1 + (unsigned)clients_o;
    for (unsigned i = 0; i < n_peers; i++)
        open_connection(&peers[i].in, argv[1], (int)strtol(argv[2], NULL, 10));
    send_declare(answering->fd, "", DECLARE_EXCLUSIVE);
    copy_short(requests, expect(answering, 50, 11));
    send_consume(answering->fd, requests, CONSUME_NO_ACK);
    expect(answering, 60, 21);
    if (phases_o != 0)
        report("connect", n_peers, start, NULL, true);
    start = clock_mono_ns();
    end_ns = start + (uint64_t)(seconds_o * 1e9);
    run(n_peers);
    report("run", latency.n, start, &latency, phases_o != 0);
    return 0;
}
