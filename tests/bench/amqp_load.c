/*
 * Load for an AMQP 0-9-1 broker over raw sockets: publisher and consumer connections in pairs, one thread.
 *
 *   amqp_load HOST PORT [size=16] [write=1] [ack=1] [window=5000] [persistent=0] [confirm=0] [prefetch=500]
 * [rate=0] [seconds=5] [queues=1] [clients=1] [spread=1] [backlog=0] [warm=0] [name=PID] [keep=0]
 * [phases=0] [slide=0]
 *
 * write: messages in one send; ack: deliveries acknowledged by one basic.ack (multiple when above 1), each
 * ack a send of its own; window: most messages published and not yet delivered; confirm: publish so many,
 * then wait for all their confirms; rate: messages a second, latencies then count from the intended time of
 * sending; 0 is as fast as it goes; queues: a fan-out to so many, of which all but one keep ten messages and
 * have no consumer. Prints one line of JSON. A client library needs several sends a message
 * and would be what is measured.
 *
 * clients: so many publishers and as many consumers; spread: so many queues, load-NAME-000000 and so on, each
 * with a consumer. They are dealt out to the clients, and a publisher goes round its own. backlog: so many
 * messages are published before the consumers start, and no others; warm: so many go through each queue
 * before the run; keep: the queues are not deleted; phases: a line after each phase (connect, declare, fill,
 * consume, warm, run), and a pause until one comes on stdin; slide: each confirm makes room for a publish.
 */
#include "tests/bench/amqp_wire.h"

#define BURST 64 /* sends before the sockets are read again */
#define CLIENTS_MAX 100
#define DIGITS 6 /* of a queue's number */

static double size_o = 16, write_o = 1, ack_o = 1, window_o = 5000, persistent_o = 0, confirm_o = 0,
              prefetch_o = 500, rate_o = 0, seconds_o = 5, queues_o = 1, clients_o = 1, spread_o = 1,
              backlog_o = 0, warm_o = 0, name_o = 0, keep_o = 0, phases_o = 0, slide_o = 0;
static const struct option_row rows[] = {
    {"size", &size_o},
    {"write", &write_o},
    {"ack", &ack_o},
    {"window", &window_o},
    {"persistent", &persistent_o},
    {"confirm", &confirm_o},
    {"prefetch", &prefetch_o},
    {"rate", &rate_o},
    {"seconds", &seconds_o},
    {"queues", &queues_o},
    {"clients", &clients_o},
    {"spread", &spread_o},
    {"backlog", &backlog_o},
    {"warm", &warm_o},
    {"name", &name_o},
    {"keep", &keep_o},
    {"phases", &phases_o},
    {"slide", &slide_o},
};

/* A publisher and a consumer. */
struct client {
    struct in pub, con;
    unsigned next_queue;
    uint64_t published, confirmed, acked_to, last_tag;
    uint64_t *singles; /* owned: the numbers that were confirmed one by one, each at its place modulo open_max */
};

static struct client clients[CLIENTS_MAX];
static unsigned n_clients, n_queues;
static size_t open_max; /* unconfirmed messages of a publisher */
static uint64_t published, confirmed, delivered; /* by all */
static struct hist latency;

/* ---- queues ---- */

/* Valid until the next call. */
static const char *queue_name(unsigned number)
{
    static char name[64];

    snprintf(name, sizeof(name), "load-%d-%0*u", (int)name_o, DIGITS, number);
    return name;
}

/* Exclusive, so that it goes with the connection. */
static void declare_bystander(struct in *in)
{
    struct out o;

    begin_method(&o, 1, 50, 10);
    put16(&o, 0);
    put_short(&o, "");
    put8(&o, DECLARE_EXCLUSIVE);
    put32(&o, sizeof("x-max-length") + 5);
    put_short(&o, "x-max-length");
    put8(&o, 'I');
    put32(&o, 10);
    send_method(in->fd, &o);
    expect(in, 50, 11);
}

static void ask_declare(int fd, const char *queue)
{
    send_declare(fd, queue, persistent_o != 0 ? DECLARE_DURABLE : 0);
}

static void ask_consume(int fd, const char *queue)
{
    send_consume(fd, queue, 0);
}

/* Asks n times, going round the queues, and the consumers' connections, which ask side by side. */
static void ask_all(unsigned n, void (*ask)(int fd, const char *queue), unsigned class_id, unsigned answer_id)
{
    for (unsigned first = 0; first < n; first += n_clients) {
        for (unsigned i = 0; i < n_clients && first + i < n; i++)
            ask(clients[i].con.fd, queue_name((first + i) % n_queues));
        for (unsigned i = 0; i < n_clients && first + i < n; i++)
            expect(&clients[i].con, class_id, answer_id);
    }
}

static void declare_queues(void)
{
    struct in *in = &clients[0].con;

    ask_all(n_queues, ask_declare, 50, 11);
    for (unsigned i = 0; queues_o > 1 && i < queues_o; i++) {
        if (i > 0)
            declare_bystander(in);
        send_bind(in->fd, "", "amq.fanout");
        expect(in, 50, 21);
    }
}

static void connect_client(struct client *c, const char *host, int port)
{
    struct out o;

    c->singles = calloc(open_max, sizeof(*c->singles));
    open_connection(&c->pub, host, port);
    open_connection(&c->con, host, port);
    if (confirm_o > 0) {
        begin_method(&o, 1, 85, 10);
        put8(&o, 0);
        send_method(c->pub.fd, &o);
        expect(&c->pub, 85, 11);
    }
    begin_method(&o, 1, 60, 10);
    put32(&o, 0);
    put16(&o, (unsigned)prefetch_o);
    put8(&o, 0);
    send_method(c->con.fd, &o);
    expect(&c->con, 60, 11);
    c->next_queue = (unsigned)(c - clients) % n_queues;
}

/* ---- the messages ---- */

static uint8_t *unit; /* write_o messages, ready to send but for their times and queues */
static size_t message_len, body_at, number_at;

static void build_unit(void)
{
    struct out o;
    size_t body = (size_t)size_o, n = (size_t)write_o;

    begin_message(&o, queues_o > 1 ? "amq.fanout" : "", queue_name(0), persistent_o != 0, NULL,
                  (uint32_t)body);
    number_at = 7 + be32_get(o.b + 3) - 1 - DIGITS; /* only a byte of flags follows the routing key */
    body_at = o.n;
    message_len = o.n + body + 1;
    unit = malloc(message_len * n);
    for (size_t i = 0; i < n; i++) {
        uint8_t *m = unit + i * message_len;

        memcpy(m, o.b, o.n);
        memset(m + body_at, 'x', body);
        m[message_len - 1] = 0xCE;
    }
}

static void send_unit(struct client *c, uint64_t stamp)
{
    size_t n = (size_t)write_o;

    for (uint8_t *m = unit; m < unit + n * message_len; m += message_len) {
        be64_put(m + body_at, stamp);
        for (unsigned i = DIGITS, rest = c->next_queue; n_queues > 1 && i-- > 0; rest /= 10)
            m[number_at + i] = (uint8_t)('0' + rest % 10);
        c->next_queue += n_clients;
        if (c->next_queue >= n_queues)
            c->next_queue = (unsigned)(c - clients) % n_queues;
    }
    send_all(c->pub.fd, unit, message_len * n);
    c->published += n;
    published += n;
}

static void send_ack(struct client *c, bool multiple)
{
    struct out o;

    begin_method(&o, 1, 60, 80);
    put32(&o, (uint32_t)(c->last_tag >> 32));
    put32(&o, (uint32_t)c->last_tag);
    put8(&o, multiple);
    send_method(c->con.fd, &o);
    c->acked_to = c->last_tag;
}

/* A body is one frame. */
static void take_deliveries(struct client *c)
{
    struct frame f;

    while (in_frame(&c->con, &f)) {
        if (is_method(&f, 60, 60)) {
            c->last_tag = be64_get(f.p + 5 + f.p[4]);
        } else if (f.type == 3) {
            hist_add(&latency, clock_mono_ns() - be64_get(f.p));
            delivered++;
            if (c->last_tag - c->acked_to >= (uint64_t)ack_o)
                send_ack(c, ack_o > 1);
        }
    }
}

/* Confirms of different queues overtake each other; a message counts when all in front of it do. */
static void take_confirms(struct client *c)
{
    uint64_t before = c->confirmed;
    struct frame f;

    while (in_frame(&c->pub, &f)) {
        if (is_method(&f, 60, 120))
            die("a publish was refused (basic.nack)");
        if (!is_method(&f, 60, 80) || be64_get(f.p + 4) <= c->confirmed)
            continue;
        if (f.p[12] & 1)
            c->confirmed = be64_get(f.p + 4);
        else
            c->singles[be64_get(f.p + 4) % open_max] = be64_get(f.p + 4);
        while (c->singles[(c->confirmed + 1) % open_max] == c->confirmed + 1)
            c->confirmed++;
    }
    confirmed += c->confirmed - before;
}

/* Reads the sockets that have something, after a wait of at most wait_ns for the first. */
static void take_all(uint64_t wait_ns)
{
    struct pollfd p[2 * CLIENTS_MAX];

    for (unsigned i = 0; i < n_clients; i++) {
        p[i] = (struct pollfd){.fd = clients[i].con.fd, .events = POLLIN};
        p[n_clients + i] = (struct pollfd){.fd = clients[i].pub.fd, .events = POLLIN};
    }
    ppoll(p, 2 * n_clients, &(struct timespec){.tv_nsec = (long)wait_ns}, NULL);
    for (unsigned i = 0; i < n_clients; i++) {
        if (p[n_clients + i].revents != 0 && in_fill(&clients[i].pub, false))
            take_confirms(&clients[i]);
        if (p[i].revents != 0 && in_fill(&clients[i].con, false))
            take_deliveries(&clients[i]);
    }
}

/* The next publisher in turn that has not sent its share and does not wait for a batch of confirms, or NULL. */
static struct client *next_publisher(uint64_t share)
{
    static unsigned turn;
    uint64_t batch = (uint64_t)confirm_o;

    for (unsigned i = 0; i < n_clients; i++) {
        struct client *c = &clients[turn++ % n_clients];
        uint64_t open = c->published - c->confirmed;

        if (c->published < share &&
            (batch == 0 || open == 0 || (open < batch && (slide_o != 0 || c->published % batch != 0))))
            return c;
    }
    return NULL;
}

/* Publishes until `end` or `most` messages, then waits for the confirms and, if `consumed`, the deliveries. */
static void run(uint64_t start, uint64_t end, uint64_t most, bool consumed)
{
    uint64_t n_write = (uint64_t)write_o, now = start, last_progress = start;
    uint64_t step = rate_o > 0 ? (uint64_t)(1e9 * (double)n_write / rate_o) : 0;

    while ((now < end && published < most) || (consumed && delivered < published) ||
           (confirm_o > 0 && confirmed < published)) {
        uint64_t before = published + delivered + confirmed, wait_ns = 1000000;

        for (int i = 0; i < BURST && now < end && published < most; i++) {
            uint64_t due = start + published / n_write * step;
            struct client *c;

            if (consumed && published + n_write > delivered + (uint64_t)window_o)
                break;
            if (due > now) {
                wait_ns = due - now < wait_ns ? due - now : wait_ns;
                break;
            }
            c = next_publisher(most / n_clients + (most % n_clients != 0));
            if (c == NULL)
                break;
            if (step == 0)
                due = now = clock_mono_ns();
            send_unit(c, due);
            wait_ns = 0;
        }
        take_all(wait_ns);
        now = clock_mono_ns();
        if (published + delivered + confirmed != before)
            last_progress = now;
        if (now > last_progress + 30000000000ull)
            die("nothing came for 30 s: published %llu, delivered %llu, confirmed %llu",
                (unsigned long long)published, (unsigned long long)delivered, (unsigned long long)confirmed);
    }
}

/* Returns the start of the next. */
static uint64_t end_phase(const char *phase, uint64_t operations, uint64_t start)
{
    if (phases_o != 0)
        report(phase, operations, start, NULL, true);
    return clock_mono_ns();
}

int main(int argc, char **argv)
{
    uint64_t start = clock_mono_ns();
    unsigned n_consumers;

    if (argc < 3)
        die("usage: amqp_load HOST PORT [name=number]...");
    name_o = getpid();
    parse_options(argc, argv, 3, rows, sizeof(rows) / sizeof(rows[0]));
    if (size_o < 8 || size_o > FRAME_MAX - 8 || write_o < 1)
        die("size must be 8 to %d, write at least 1", FRAME_MAX - 8);
    if (clients_o < 1 || clients_o > CLIENTS_MAX || spread_o < 1 || spread_o > 1e6)
        die("clients must be 1 to %d, spread 1 to a million", CLIENTS_MAX);
    if (spread_o > 1 && (queues_o > 1 || backlog_o > 0))
        die("queues and backlog go with spread=1");
    n_clients = (unsigned)clients_o;
    n_queues = (unsigned)spread_o;
    open_max = (size_t)(confirm_o + write_o);
    n_consumers = n_queues > n_clients ? n_queues : n_clients;
    build_unit();
    for (unsigned i = 0; i < n_clients; i++)
        connect_client(&clients[i], argv[1], atoi(argv[2]));
    start = end_phase("connect", 2 * (uint64_t)n_clients, start);
    declare_queues();
    start = end_phase("declare", n_queues, start);
    if (backlog_o > 0) {
        run(start, UINT64_MAX, (uint64_t)backlog_o, false);
        start = end_phase("fill", published, start);
    }
    ask_all(n_consumers, ask_consume, 60, 21);
    start = end_phase("consume", n_consumers, start);
    for (unsigned i = 0; i < n_clients; i++)
        take_deliveries(&clients[i]); /* those that came with the answer */
    if (warm_o > 0) {
        run(start, UINT64_MAX, (uint64_t)warm_o * n_queues, true);
        start = end_phase("warm", delivered, start);
        published = confirmed = delivered = 0;
        memset(&latency, 0, sizeof(latency));
    }
    run(start, backlog_o > 0 ? start : start + (uint64_t)(seconds_o * 1e9), UINT64_MAX, true);
    for (unsigned i = 0; i < n_clients; i++)
        if (clients[i].last_tag > clients[i].acked_to)
            send_ack(&clients[i], true);
    /* Without a rate or confirms the time in the queue depends on `window` alone. */
    report("run", delivered, start, backlog_o == 0 && (rate_o > 0 || confirm_o > 0) ? &latency : NULL,
           phases_o != 0);
    if (keep_o == 0)
        ask_all(n_queues, send_delete, 50, 41);
    return 0;
}
