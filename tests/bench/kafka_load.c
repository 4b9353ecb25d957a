/*
 * Load for Kafka brokers over raw sockets, from one thread: a producer and consumers, each with a connection
 * to every broker that leads a partition of theirs.
 *
 *   kafka_load HOST PORT [name=number]...
 *
 * Produce v7 with one batch (format v2, uncompressed, made once: the CRC does not cover what the broker
 * writes) a request, partitions in turn. Fetch v11, one request in flight, as clients do by default (min 1
 * byte, 500 ms, 1 MiB a partition). Prints one line of JSON: operations are MiB produced and fetched by all
 * who read them. Latency is that of Produce's answer or, at a given rate with consumers, from when a batch
 * was due until a consumer has it.
 */
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/timerfd.h>
#include <time.h>

#include "base/crc32c.h"
#include "tests/bench/kafka_wire.h"

static double record_o = 1024, batch_o = 65536, partitions_o = 4, replicas_o = 1, depth_o = 5, acks_o = 1,
              window_o = 64, fetch_o = 1, session_o = 0, produce_o = 1, rate_o = 0, seconds_o = 5, mb_o = 0,
              tls_o = 0, topic_o = 0, flush_o = 0, hold_o = 0;
static const struct option_row rows[] = {
    {"record", &record_o},         /* bytes of a value */
    {"batch", &batch_o},           /* most bytes of a batch; it has at least one record */
    {"partitions", &partitions_o}, /* of the topic, if it is new */
    {"replicas", &replicas_o},     /* the same */
    {"flush", &flush_o},           /* the same: 1 sets flush.messages to 1 */
    {"topic", &topic_o},           /* the number in its name; 0: the pid */
    {"depth", &depth_o},           /* requests in flight to a broker */
    {"acks", &acks_o},
    {"window", &window_o},   /* most MiB produced and not yet fetched */
    {"fetch", &fetch_o},     /* consumers: they share the partitions, or several read each */
    {"session", &session_o}, /* 1: fetch sessions (KIP-227) */
    {"produce", &produce_o}, /* 0: the consumers read what the topic has, from its start */
    {"rate", &rate_o},       /* batches a second; 0: as many as it takes */
    {"seconds", &seconds_o},
    {"mb", &mb_o}, /* stop after so many MiB */
    {"tls", &tls_o},
    {"hold", &hold_o}, /* 1: before and after the timed part, prints a line and waits for one */
};

#define MAX_PARTITIONS 10000
#define MAX_BROKERS 16
#define MAX_DEPTH 1024
#define MIB (1 << 20)
#define TRIES 1200 /* of a tenth of a second, while the topic is made */

enum { API_PRODUCE = 0, API_FETCH = 1, API_LIST_OFFSETS = 2, API_METADATA = 3, API_CREATE_TOPICS = 19 };
enum { TOPIC_ALREADY_EXISTS = 36, INVALID_REPLICATION_FACTOR = 38 };

struct broker {
    int id, port;
    struct in in; /* the producer's connection */
    unsigned sent, answered;
    uint64_t sent_at[MAX_DEPTH];
};

struct partition {
    struct broker *leader;
    int64_t end; /* before the first batch of this run */
};

struct position {
    int partition;
    int64_t offset, told; /* told: to the fetch session */
};

/* One consumer at one broker. */
struct consumer {
    struct in in;
    int32_t session, epoch;
    int count;
    struct position positions[]; /* in the order of their partitions */
};

static const char *host;
static char topic[64];
static struct broker brokers[MAX_BROKERS];
static struct partition partitions[MAX_PARTITIONS];
static int first_port, n_brokers, n_partitions, events, timer;
static uint8_t scratch[512 + 28 * MAX_PARTITIONS];

static struct out request; /* Produce */
static size_t partition_at, batch_len;
static int batch_records;

static uint64_t readers;                 /* of each batch */
static uint64_t sent, answered, fetched; /* batches */
static uint64_t paced_from, start;       /* the first batch that keeps to the rate, and when it is due */
static struct hist latency;

/* A batch v2 of `count` records with a value of record_o bytes and no key; returns its length. */
static size_t build_batch(uint8_t *out, int count)
{
    struct out o = {.b = out};
    int64_t now = (int64_t)time(NULL) * 1000;
    size_t value = (size_t)record_o;

    put64(&o, 0);         /* base offset */
    put32(&o, 0);         /* length, below */
    put32(&o, -1);        /* leader epoch */
    put8(&o, 2);          /* magic */
    put32(&o, 0);         /* crc, below */
    put16(&o, 0);         /* attributes */
    put32(&o, count - 1); /* last offset delta */
    put64(&o, now);
    put64(&o, now);
    put64(&o, -1);
    put16(&o, -1);
    put32(&o, -1);
    put32(&o, count);
    for (int i = 0; i < count; i++) {
        uint8_t body[64];
        size_t n = 0;

        body[n++] = 0;                                /* attributes */
        body[n++] = 0;                                /* timestamp delta */
        n += uvarint_put(body + n, (uint64_t)i << 1); /* offset delta, zigzag */
        body[n++] = 1;                                /* key: null (-1, zigzag) */
        n += uvarint_put(body + n, (uint64_t)value << 1);
        o.n += uvarint_put(o.b + o.n, (uint64_t)(n + value + 1) << 1);
        memcpy(o.b + o.n, body, n);
        o.n += n;
        for (size_t k = 0; k < value; k++)
            o.b[o.n++] = (uint8_t)(k * 131 + (size_t)i * 7);
        put8(&o, 0); /* headers */
    }
    be32_put(o.b + 8, (uint32_t)(o.n - 12));
    be32_put(o.b + 17, crc32c(0, o.b + 21, o.n - 21));
    return o.n;
}

static void build_request(void)
{
    struct out *o = &request;

    o->b = malloc((size_t)(batch_o + record_o) * 2 + 4096);
    batch_records = (int)((batch_o - 61) / (record_o + 10));
    if (batch_records < 1)
        batch_records = 1;
    begin(o, API_PRODUCE, 7, 0);
    put16(o, -1); /* no transactional id */
    put16(o, (int)acks_o);
    put32(o, 30000);
    put32(o, 1);
    put_str(o, topic);
    put32(o, 1);
    partition_at = o->n;
    put32(o, 0);
    put32(o, 0);
    batch_len = build_batch(o->b + o->n, batch_records);
    be32_put(o->b + o->n - 4, (uint32_t)batch_len);
    o->n += batch_len;
    finish(o);
}

/* ---- the topic and its brokers ---- */

static void connect_to(struct in *in, int port, size_t room)
{
    *in = (struct in){.fd = tcp_connect(host, port), .b = malloc(room), .room = room};
    if (tls_o != 0)
        tls_begin(in);
}

static void watch(int fd, void *whose)
{
    if (epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN, .data.ptr = whose}) !=
        0)
        die("epoll: %s", strerror(errno));
}

/* False: not all brokers are there yet. */
static bool make_topic(struct in *in)
{
    struct out o = {.b = scratch};
    struct reader r;
    int64_t code;

    begin(&o, API_CREATE_TOPICS, 2, 1);
    put32(&o, 1);
    put_str(&o, topic);
    put32(&o, (int64_t)partitions_o);
    put16(&o, (int)replicas_o);
    put32(&o, 0); /* assignments */
    put32(&o, flush_o != 0);
    if (flush_o != 0) {
        put_str(&o, "flush.messages");
        put_str(&o, "1");
    }
    put32(&o, 60000);
    put8(&o, 0);
    r = ask(in, &o);
    get(&r, 4); /* throttle */
    get(&r, 4);
    skip_str(&r);
    code = get(&r, 2);
    if (code != 0 && code != TOPIC_ALREADY_EXISTS && code != INVALID_REPLICATION_FACTOR)
        die("the topic was refused with error %d", (int)code);
    return code != INVALID_REPLICATION_FACTOR;
}

static struct broker *broker_of(int64_t id)
{
    for (int i = 0; i < n_brokers; i++)
        if (brokers[i].id == id)
            return &brokers[i];
    return NULL;
}

/* True when every partition has a leader, and its replicas in sync. */
static bool find_leaders(struct in *in)
{
    struct out o = {.b = scratch};
    struct reader r;
    int ready = 0;

    begin(&o, API_METADATA, 4, 1);
    put32(&o, 1);
    put_str(&o, topic);
    put8(&o, 0);
    r = ask(in, &o);
    get(&r, 4); /* throttle */
    n_brokers = (int)get(&r, 4);
    if (n_brokers > MAX_BROKERS)
        die("more than %d brokers", MAX_BROKERS);
    for (int i = 0; i < n_brokers; i++) {
        brokers[i].id = (int)get(&r, 4);
        skip_str(&r); /* all are at HOST */
        brokers[i].port = (int)get(&r, 4);
        skip_str(&r);
    }
    if (n_brokers == 1)
        brokers[0].port = first_port; /* whatever it advertises */
    skip_str(&r);                     /* cluster id */
    get(&r, 4);                       /* controller */
    get(&r, 4);
    get(&r, 2);
    skip_str(&r);
    get(&r, 1);
    n_partitions = (int)get(&r, 4);
    for (int i = 0; i < n_partitions; i++) {
        int64_t code = get(&r, 2), p = get(&r, 4), replicas, in_sync;

        if (p < 0 || p >= MAX_PARTITIONS)
            die("more than %d partitions", MAX_PARTITIONS);
        partitions[p].leader = broker_of(get(&r, 4));
        replicas = get(&r, 4);
        r.p += 4 * replicas;
        in_sync = get(&r, 4);
        r.p += 4 * in_sync;
        ready += code == 0 && partitions[p].leader != NULL && in_sync >= (int64_t)replicas_o;
    }
    return n_partitions > 0 && ready == n_partitions;
}

/* A broker's metadata may run ahead of the broker: true when each of its partitions tells its end. */
static bool find_ends(struct in *in)
{
    struct out o = {.b = scratch};
    struct reader r;
    int count = 0, errors = 0;

    for (int p = 0; p < n_partitions; p++)
        count += &partitions[p].leader->in == in;
    if (count == 0)
        return true;
    begin(&o, API_LIST_OFFSETS, 1, 1);
    put32(&o, -1);
    put32(&o, 1);
    put_str(&o, topic);
    put32(&o, count);
    for (int p = 0; p < n_partitions; p++) {
        if (&partitions[p].leader->in == in) {
            put32(&o, p);
            put64(&o, -1);
        }
    }
    r = ask(in, &o);
    get(&r, 4);
    skip_str(&r);
    for (int64_t n = get(&r, 4); n > 0; n--) {
        int64_t p = get(&r, 4);

        errors += get(&r, 2) != 0;
        get(&r, 8);
        partitions[p].end = get(&r, 8);
    }
    return errors == 0;
}

static void until(bool (*done)(struct in *), struct in *in, const char *otherwise)
{
    for (int try = 0; !done(in); try++) {
        if (try == TRIES)
            die("%s", otherwise);
        usleep(100000);
    }
}

static void meet_brokers(void)
{
    static struct in first;

    connect_to(&first, first_port, 4096);
    until(make_topic, &first, "too few brokers for the replicas");
    until(find_leaders, &first, "the topic got no leaders");
    for (struct broker *b = brokers; b < brokers + n_brokers; b++) {
        connect_to(&b->in, b->port, 4096);
        until(find_ends, &b->in, "the partitions do not answer");
        watch(b->in.fd, b);
    }
}

/* ---- the producer ---- */

static uint64_t due_at(uint64_t batch)
{
    return start + (uint64_t)((double)(batch - paced_from) * 1e9 / rate_o);
}

/* False: the next batch has to wait for an answer, or for the consumers. */
static bool send_produce(void)
{
    uint64_t p = sent % (uint64_t)n_partitions;
    struct broker *b = partitions[p].leader;

    if (b->sent - b->answered >= (unsigned)depth_o ||
        (readers > 0 && (double)((sent - fetched / readers) * batch_len) >= window_o * MIB))
        return false;
    be32_put(request.b + 8, b->sent);
    be32_put(request.b + partition_at, (uint32_t)p);
    b->sent_at[b->sent++ % MAX_DEPTH] = clock_mono_ns();
    say(&b->in, request.b, request.n);
    sent++;
    if (acks_o == 0) {
        b->answered++;
        answered++;
    }
    return true;
}

static void take_produce_answers(struct broker *b)
{
    size_t len;

    while ((len = in_answer(&b->in)) > 0) {
        struct reader r = {b->in.b + 8, b->in.b + len};

        get(&r, 4);
        skip_str(&r);
        get(&r, 4);
        get(&r, 4);
        if (get(&r, 2) != 0)
            die("produce was refused with error %d", (int16_t)be16_get(r.p - 2));
        if (start != 0 && (rate_o == 0 || readers == 0))
            hist_add(&latency, clock_mono_ns() - b->sent_at[b->answered % MAX_DEPTH]);
        b->answered++;
        answered++;
        in_drop(&b->in, len);
    }
}

/* ---- the consumers ---- */

static void send_fetch(struct consumer *c)
{
    struct out o = {.b = scratch};
    size_t topics_at, count_at;
    uint32_t count = 0;

    begin(&o, API_FETCH, 11, 7);
    put32(&o, -1);
    put32(&o, 500);
    put32(&o, 1);
    put32(&o, 50 << 20);
    put8(&o, 0);
    put32(&o, c->session);
    put32(&o, session_o == 0 ? -1 : c->epoch);
    topics_at = o.n;
    put32(&o, 1);
    put_str(&o, topic);
    count_at = o.n;
    put32(&o, 0);
    for (struct position *at = c->positions; at < c->positions + c->count; at++) {
        if (c->session != 0 && at->told == at->offset)
            continue;
        put32(&o, at->partition);
        put32(&o, -1);
        put64(&o, at->offset);
        put64(&o, -1);
        put32(&o, MIB);
        at->told = at->offset;
        count++;
    }
    be32_put(o.b + count_at, count);
    if (count == 0) {
        o.n = topics_at;
        put32(&o, 0);
    }
    put32(&o, 0); /* nothing is forgotten */
    put_str(&o, "");
    finish(&o);
    say(&c->in, o.b, o.n);
}

static void start_consumer(int nth, const struct broker *b)
{
    int step = fetch_o < n_partitions ? (int)fetch_o : n_partitions;
    struct consumer *c = calloc(1, sizeof(*c) + (size_t)(n_partitions / step + 1) * sizeof(c->positions[0]));

    for (int p = nth % step; p < n_partitions; p += step)
        if (partitions[p].leader == b)
            c->positions[c->count++] = (struct position){p, produce_o != 0 ? partitions[p].end : 0, -1};
    if (c->count == 0) {
        free(c);
        return;
    }
    connect_to(&c->in, b->port, 65536);
    watch(c->in.fd, c);
    send_fetch(c);
}

static int by_partition(const void *key, const void *position)
{
    return *(const int *)key - ((const struct position *)position)->partition;
}

/* Partitions are written in turn, so an offset tells which batch of the run it begins. */
static void take_batches(struct position *at, const uint8_t *p, const uint8_t *end, uint64_t now)
{
    while (end - p >= 61 && (size_t)(end - p) >= (size_t)be32_get(p + 8) + 12) {
        int64_t base = (int64_t)be64_get(p);

        if (base != at->offset)
            die("partition %d: offset %lld came for %lld", at->partition, (long long)base,
                (long long)at->offset);
        if (start != 0 && rate_o != 0) {
            int64_t turn = (base - partitions[at->partition].end) / batch_records;

            hist_add(&latency, now - due_at((uint64_t)(turn * n_partitions + at->partition)));
        }
        at->offset = base + (int64_t)be32_get(p + 23) + 1;
        fetched++;
        p += (size_t)be32_get(p + 8) + 12;
    }
}

static void take_fetched_partition(struct consumer *c, struct reader *r, uint64_t now)
{
    int p = (int)get(r, 4);
    struct position *at = bsearch(&p, c->positions, (size_t)c->count, sizeof(*at), by_partition);
    int64_t aborted, bytes;

    if (get(r, 2) != 0 || at == NULL)
        die("fetch of partition %d failed with error %d", p, (int16_t)be16_get(r->p - 2));
    get(r, 8);
    get(r, 8);
    get(r, 8);
    aborted = get(r, 4);
    if (aborted > 0)
        r->p += 16 * aborted;
    get(r, 4);
    bytes = get(r, 4);
    if (bytes > 0) {
        take_batches(at, r->p, r->p + bytes, now);
        r->p += bytes;
    }
}

static void take_fetch_answer(struct consumer *c)
{
    size_t len = 0;
    uint64_t now;
    struct reader r;

    while (len == 0 && in_fill(&c->in, MSG_DONTWAIT))
        len = in_answer(&c->in);
    if (len == 0)
        return;
    now = clock_mono_ns();
    r = (struct reader){c->in.b + 8, c->in.b + len};
    get(&r, 4);
    if (get(&r, 2) != 0)
        die("fetch was refused with error %d", (int16_t)be16_get(r.p - 2));
    c->session = (int32_t)get(&r, 4);
    c->epoch = c->session == 0 ? 0 : c->epoch + 1;
    for (int64_t topics = get(&r, 4); topics > 0; topics--) {
        skip_str(&r);
        for (int64_t n = get(&r, 4); n > 0; n--)
            take_fetched_partition(c, &r, now);
    }
    in_drop(&c->in, len);
    send_fetch(c);
}

/* ---- the run ---- */

static void take_answers(int wait_ms)
{
    struct epoll_event ready[64];
    int n = epoll_wait(events, ready, 64, wait_ms);

    for (int i = 0; i < n; i++) {
        uintptr_t whose = (uintptr_t)ready[i].data.ptr;

        if (whose - (uintptr_t)brokers < sizeof(brokers)) {
            struct broker *b = ready[i].data.ptr;

            if (in_fill(&b->in, MSG_DONTWAIT))
                take_produce_answers(b);
        } else if (whose != 0) {
            take_fetch_answer(ready[i].data.ptr);
        }
    }
}

/* Whether the next batch is due; if it is not, the timer ends the wait for it. */
static bool is_due(uint64_t now)
{
    static uint64_t set;
    uint64_t due = start == 0 || rate_o == 0 ? 0 : due_at(sent);

    if (due > now && due != set) {
        struct itimerspec at = {.it_value = {(time_t)(due / 1000000000), (long)(due % 1000000000)}};

        timerfd_settime(timer, TFD_TIMER_ABSTIME, &at, NULL);
        set = due;
    }
    return due <= now;
}

/* Produces until `most` batches are sent or the time is up, and waits for all that comes of them. */
static void produce(uint64_t most, uint64_t end)
{
    uint64_t last_progress = clock_mono_ns(), before = 0;

    for (;;) {
        uint64_t now = clock_mono_ns();
        bool more = now < end && sent < most;

        if (!more && answered == sent && fetched == sent * readers)
            return;
        if (fetched + answered != before)
            last_progress = now;
        before = fetched + answered;
        if (now > last_progress + 60000000000ull)
            die("nothing came for 60 s: %llu batches sent, %llu fetched", (unsigned long long)sent,
                (unsigned long long)fetched);
        take_answers(more && is_due(now) && send_produce() ? 0 : 100);
    }
}

static void read_to_the_end(uint64_t end)
{
    uint64_t batches = 0;

    for (int p = 0; p < n_partitions; p++)
        batches += (uint64_t)(partitions[p].end / batch_records);
    while (fetched < batches * readers && clock_mono_ns() < end)
        take_answers(100);
}

static void start_consumers(void)
{
    struct rlimit files;

    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    if (fetch_o > n_partitions && (int)fetch_o % n_partitions != 0)
        die("more consumers than partitions must be a multiple of them");
    readers = fetch_o > n_partitions ? (uint64_t)fetch_o / (uint64_t)n_partitions : fetch_o != 0;
    for (int nth = 0; nth < fetch_o; nth++)
        for (int b = 0; b < n_brokers; b++)
            start_consumer(nth, &brokers[b]);
}

static void hold(void)
{
    puts("ready");
    fflush(stdout);
    if (getchar() == EOF)
        exit(1);
}

int main(int argc, char **argv)
{
    uint64_t end, batches;
    double seconds, mib;

    if (argc < 3)
        die("usage: kafka_load HOST PORT [name=number]...");
    parse_options(argc, argv, 3, rows, sizeof(rows) / sizeof(rows[0]));
    if (depth_o < 1 || depth_o > MAX_DEPTH || partitions_o < 1 || partitions_o > MAX_PARTITIONS)
        die("depth is 1 to %d, partitions 1 to %d", MAX_DEPTH, MAX_PARTITIONS);
    if (produce_o == 0 && (fetch_o < 1 || rate_o != 0))
        die("produce=0 needs a consumer, and has no rate");
    host = argv[1];
    first_port = atoi(argv[2]);
    snprintf(topic, sizeof(topic), "load-%d", topic_o != 0 ? (int)topic_o : (int)getpid());
    events = epoll_create1(0);
    timer = timerfd_create(CLOCK_MONOTONIC, 0);
    epoll_ctl(events, EPOLL_CTL_ADD, timer, &(struct epoll_event){.events = EPOLLIN | EPOLLET});
    build_request();
    meet_brokers();
    if (produce_o !=
        0) { /* a batch to each partition: files are made and sessions begun before the clock runs */
        start_consumers();
        produce((uint64_t)n_partitions, UINT64_MAX);
    }
    if (hold_o != 0)
        hold();

    paced_from = sent;
    start = clock_mono_ns();
    end = start + (uint64_t)(seconds_o * 1e9);
    if (produce_o != 0) {
        produce(mb_o == 0 ? UINT64_MAX : sent + (uint64_t)(mb_o * MIB) / batch_len, end);
        batches = sent - paced_from;
    } else {
        start_consumers();
        read_to_the_end(end);
        batches = fetched / readers;
    }
    seconds = (double)(clock_mono_ns() - start) / 1e9;
    mib = (double)(batches * batch_len) / MIB;
    printf("{\"operations\": %.3f, \"batches\": %llu, \"seconds\": %.3f, \"rate\": %.1f", mib,
           (unsigned long long)batches, seconds, mib / seconds);
    if (latency.n != 0)
        hist_print(&latency);
    puts("}");
    if (hold_o != 0)
        hold();
    return 0;
}
