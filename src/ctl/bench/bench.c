/* Runs a benchmark and prints its report. See bench.h. */
#include "ctl/bench/bench.h"

#include <hiredis/hiredis.h>
#include <poll.h>
#include <signal.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/rand.h"
#include "ctl/client/admin_client.h"
#include "ctl/subcommand_options.h"
#include "ctl/progress.h"

enum {
    BATCH_BYTES = 1000000,
    IN_FLIGHT_BYTES = 256 << 20,
    OVERHEAD = 64,
    TIMEOUT_MS = 30000,
    POLL_NS = 100000000
};

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
}

struct run {
    struct bench *b;
    const struct bench_protocol *protocol;
    char *address;        /* owned; as reported by the node */
    uint64_t sent, limit; /* requests */
    uint64_t began_ns, end_ns, last_reply_ns;
    unsigned next_lane;
};

/* ---- target address ---- */

/* Also limits the number of requests, so that the run cannot fill a disk that others write to. */
static bool query_node(struct run *r)
{
    struct bench *b = r->b;
    json_t *status = client_status(&b->options, &b->code);
    char key[16];
    json_int_t disk_free =
        json_integer_value(json_object_get(json_object_get(status, "log"), "disk_free_bytes"));

    snprintf(key, sizeof(key), "%s%s", r->protocol->name, b->options.tls ? "_tls" : "");
    b->address = r->address = client_listener(status, key, &b->options);
    if (disk_free > 0)
        r->limit = (uint64_t)disk_free / 4 / ((uint64_t)(b->size + OVERHEAD) * (uint64_t)b->batch);
    json_decref(status);
    return b->code == EXIT_DONE &&
           (b->address != NULL ||
            bench_fail(b, "the node has no listener for %s; specify one with --address", key));
}

/* ---- the run ---- */

static uint64_t in_flight(const struct bench_lane *lane)
{
    return lane->sent - (lane->reader.c == NULL ? lane->answered : MIN_OF(lane->answered, lane->received));
}

static bool should_send(const struct run *r, uint64_t now_ns)
{
    return !interrupted && r->b->first_error == NULL && now_ns < r->end_ns && r->sent < r->limit;
}

/* Returns the time until the next request is due. */
static uint64_t send_due(struct run *r, uint64_t now_ns)
{
    struct bench *b = r->b;

    for (unsigned full = 0; full < b->lane_count && should_send(r, now_ns); r->next_lane++) {
        struct bench_lane *lane = &b->lanes[r->next_lane % b->lane_count];
        uint64_t due_ns =
            b->rate == 0 ? now_ns : r->began_ns + (uint64_t)((double)r->sent * b->batch * 1e9 / b->rate);

        if (due_ns > now_ns)
            return MIN_OF(due_ns - now_ns, (uint64_t)POLL_NS);
        full = in_flight(lane) >= (uint64_t)b->depth ? full + 1 : 0;
        if (full != 0)
            continue;
        lane->due_ns[lane->sent % (uint64_t)b->depth] = due_ns;
        r->protocol->send(b, lane);
        lane->sent++;
        r->sent++;
    }
    return POLL_NS;
}

static struct wire *link_at(struct bench *b, unsigned i)
{
    return i % 2 == 0 ? &b->lanes[i / 2].writer : &b->lanes[i / 2].reader;
}

static void poll_io(struct run *r, uint64_t wait_ns)
{
    struct pollfd fds[2 * BENCH_LANES_MAX];
    struct bench *b = r->b;
    unsigned count = 2 * b->lane_count;

    for (unsigned i = 0; i < count; i++) {
        struct wire *link = link_at(b, i);

        if (link->c != NULL && !bench_transfer(b, link, false))
            return;
        fds[i] = (struct pollfd){.fd = link->c == NULL ? -1 : link->fd,
                                 .events = (short)(POLLIN | (link->out.len != 0 ? POLLOUT : 0))};
    }
    (void)ppoll(fds, count, &(struct timespec){.tv_nsec = (long)wait_ns}, NULL);
    for (unsigned i = 0; i < count && b->code == EXIT_DONE; i++) {
        struct bench_lane *lane = &b->lanes[i / 2];
        struct wire *link = link_at(b, i);
        uint64_t before = in_flight(lane);

        if ((fds[i].revents & ~POLLOUT) != 0 && bench_transfer(b, link, true))
            buf_consume(&link->in, r->protocol->take(b, lane, link));
        if (in_flight(lane) != before)
            r->last_reply_ns = clock_mono_ns();
    }
}

static bool is_idle(const struct bench *b)
{
    for (unsigned i = 0; i < b->lane_count; i++)
        if (in_flight(&b->lanes[i]) != 0)
            return false;
    return true;
}

/* Returns the elapsed seconds. */
static double run(struct run *r)
{
    struct bench *b = r->b;
    uint64_t now_ns = r->began_ns = r->last_reply_ns = clock_mono_ns();
    struct progress progress;

    r->end_ns = now_ns + (uint64_t)b->time_ms * 1000000;
    for (unsigned i = 0; i < b->lane_count; i++)
        b->lanes[i].due_ns = mem_calloc((size_t)b->depth, sizeof(uint64_t));
    progress_begin(&progress, "bench", r->end_ns - now_ns);
    for (; b->code == EXIT_DONE && b->first_error == NULL && (should_send(r, now_ns) || !is_idle(b));
         now_ns = clock_mono_ns()) {
        if (is_idle(b))
            r->last_reply_ns = now_ns;
        if (now_ns > r->last_reply_ns + (interrupted ? 1000 : (uint64_t)b->options.timeout_ms) * 1000000)
            (void)bench_fail(b, "requests timed out; see gomsgctl why");
        poll_io(r, send_due(r, now_ns));
        progress_update(&progress, now_ns - r->began_ns, 0);
    }
    progress_end(&progress);
    if (r->sent >= r->limit)
        fprintf(stderr, "gomsgctl: stopped early after writing a quarter of the node's free disk space\n");
    return (double)(now_ns - r->began_ns) / 1e9;
}

static void report(const struct run *r, const struct verb *v, double seconds)
{
    const struct bench *b = r->b;
    json_t *rows = json_array();

    for (unsigned i = 0; i < ARRAY_LEN(b->measures); i++) {
        const struct hist *h = &b->measures[i].latency;
        double per_second = (double)hist_count(h) / seconds;

        json_array_append_new(rows, json_pack("{s:s, s:I, s:f, s:I, s:I, s:f, s:f, s:f, s:f, s:I}", "what",
                                              r->protocol->measures[i], "count", (json_int_t)hist_count(h),
                                              "seconds", seconds, "rate", (json_int_t)(per_second + 0.5),
                                              "bytes", (json_int_t)(per_second * b->size), "p50_us",
                                              (double)hist_quantile_ns(h, 0.5) / 1000, "p99_us",
                                              (double)hist_quantile_ns(h, 0.99) / 1000, "p999_us",
                                              (double)hist_quantile_ns(h, 0.999) / 1000, "max_us",
                                              (double)h->max_ns / 1000, "errors",
                                              (json_int_t)b->measures[i].errors));
    }
    if (b->options.json)
        render_as_json(rows);
    else
        render_table(rows, v->columns, b->options.style);
    fflush(stdout);
    json_decref(rows);
}

/* ---- the subcommand ---- */

static bool parse_args(const struct ctl_line *l, const struct verb *v, struct run *r)
{
    struct bench *b = r->b;
    const struct flag flags[] = {
        {"--time", FLAG_TIME, 10, 3600000, &b->time_ms},  {"--rate", FLAG_COUNT_RATE, 1, 100000000, &b->rate},
        {"--size", FLAG_COUNT, 1, BATCH_BYTES, &b->size}, {"--depth", FLAG_COUNT, 1, 10000, &b->depth},
        {"--clients", FLAG_COUNT, 1, 64, &b->clients},    {"--batch", FLAG_COUNT, 1, 10000, &b->batch},
        {"--address", FLAG_TEXT, 0, 0, &b->address},      {0}};

    if (!flags_read(l, v, 2, flags, r->protocol == &bench_amqp ? &b->vhost : NULL))
        return false;
    if (b->batch == 0)
        b->batch =
            r->protocol != &bench_kafka ? 1 : MAX_OF(1, MIN_OF(100, BATCH_BYTES / (b->size + OVERHEAD)));
    if (b->depth == 0)
        b->depth = MIN_OF(r->protocol->depth, MAX_OF(1, IN_FLIGHT_BYTES / 16 / b->clients / b->size));
    if (strlen(b->vhost) > UINT8_MAX)
        fprintf(stderr, "gomsgctl: a virtual host name must be at most 255 bytes\n");
    else if ((int64_t)b->size * b->batch * b->depth * b->clients > IN_FLIGHT_BYTES)
        fprintf(stderr,
                "gomsgctl: more than 256 MiB would be in flight: lower --size, --depth or --clients\n");
    else
        return true;
    return false;
}

static void prepare(struct bench *b)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    uint64_t nonce;

    rand_secure(&nonce, sizeof(nonce));
    snprintf(b->name, sizeof(b->name), "gomsg-bench-%016llx", (unsigned long long)nonce);
    rand_secure(buf_reserve(&b->value, (size_t)b->size), (size_t)b->size);
    buf_advance(&b->value, (size_t)b->size);
    for (unsigned i = 0; i < BENCH_LANES_MAX; i++)
        b->lanes[i].index = i;
    if (b->options.user != NULL) /* while Ctrl-C still ends the program */
        (void)client_password(&b->options);
    /* A second signal exits without waiting for cleanup. */
    for (size_t i = 0; i < ARRAY_LEN(signals); i++)
        sigaction(signals[i],
                  &(struct sigaction){.sa_handler = on_signal, .sa_flags = (int)(SA_RESTART | SA_RESETHAND)},
                  NULL);
    signal(SIGPIPE, SIG_IGN);
}

/* Cleans up and returns the exit code. */
static int finish(struct run *r)
{
    struct bench *b = r->b;
    int code;

    if (b->first_error != NULL)
        (void)bench_fail(b, "the server refused a request: %s", b->first_error);
    code = b->code;
    for (unsigned i = 0; i < 2 * BENCH_LANES_MAX; i++)
        wire_close(link_at(b, i));
    b->code = EXIT_DONE;
    if (b->created && !r->protocol->close(b)) {
        fprintf(stderr, "gomsgctl: cannot delete the benchmark data %s*\n", b->name);
        code = EXIT_REFUSED;
    }
    for (unsigned i = 0; i < BENCH_LANES_MAX; i++) {
        mem_free(b->lanes[i].due_ns);
        buf_fini(&b->lanes[i].keys);
    }
    buf_fini(&b->value);
    mem_free(b->first_error);
    mem_free(r->address);
    mem_free(b);
    return code;
}

int bench_main(const struct ctl_line *l, const struct verb *v)
{
    const char *name = strchr(v->words, ' ') + 1;
    struct bench *b = mem_zalloc(sizeof(*b));
    struct run r = {.b = b, .limit = UINT64_MAX};

    r.protocol = strcmp(name, "resp") == 0    ? &bench_resp
                 : strcmp(name, "kafka") == 0 ? &bench_kafka
                                              : &bench_amqp;
    b->options = l->options;
    b->options.timeout_ms = l->options.timeout_ms != 0 ? l->options.timeout_ms : TIMEOUT_MS;
    b->vhost = "/";
    b->time_ms = 5000;
    b->size = 100;
    b->clients = 4;
    if (!parse_args(l, v, &r)) {
        b->code = EXIT_USAGE;
    } else if (b->address != NULL || query_node(&r)) {
        prepare(b);
        if (r.protocol->open(b) && !interrupted)
            report(&r, v, run(&r));
    }
    return finish(&r);
}
