/*
 * Messages between Redis, Kafka and AMQP servers, for bridges.py. An end is KIND:PORT:NAME; the kinds are at
 * the bottom of bridge_relay_resp.c, bridge_relay_kafka.c and bridge_relay_amqp.c.
 *
 *   pump relay FROM TO   the bridge that people write: it reads a batch, writes it, waits for the server's
 *                        acknowledgement and then gives its own. At least once.
 *   pump load TO FROM    the applications on both sides. Each line on stdin is answered by one of JSON:
 *       flow SECONDS RATE   writes and reads at once; rate 0 is as fast as the messages arrive
 *       write COUNT         only writes
 *       read                reads what was written
 *
 * Both print a line when they are ready. The load opens FROM with its first command, so that a bridge that
 * was started in between may make it. A message names its key in its value, and no key is under way twice:
 * the load ends with an error when a message is lost or comes again.
 */
#include "tests/bench/bridge_relay.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#define KEYS 100000
#define VALUE_BYTES 100
#define WRITE_BATCH 500
#define WINDOW 10000 /* messages under way */
#define PATIENCE_NS 60000000000ull
#define ENDLESS UINT64_MAX

static struct end from, to;
static _Atomic uint64_t due_ns[KEYS]; /* of the message that is under way with this key, or 0 */
static _Atomic uint64_t arrived, wanted;
static uint64_t sent;
static struct hist latency;

void batch_add(struct batch *batch, const void *key, size_t key_len, const void *value, size_t value_len)
{
    struct message *m = &batch->messages[batch->n];

    if (batch->n++ == BATCH_MAX || key_len >= sizeof(m->key) || value_len >= sizeof(m->value))
        die("a message does not fit its batch: %.*s", (int)value_len, (const char *)value);
    if (key_len > 0)
        memcpy(m->key, key, key_len);
    m->key[key_len] = '\0';
    memcpy(m->value, value, value_len);
    m->value[value_len] = '\0';
    m->value_len = value_len;
}

static void parse_end(struct end *end, const char *text, bool written)
{
    static const struct kind *const tables[] = {pump_resp_kinds, pump_kafka_kinds, pump_amqp_kinds};
    char kind[32];

    if (sscanf(text, "%31[^:]:%d:%63s", kind, &end->port, end->name) != 3)
        die("%s is not KIND:PORT:NAME", text);
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++)
        for (const struct kind *k = tables[i]; k->name != NULL; k++)
            if (strcmp(k->name, kind) == 0 && (k->write != NULL) == written)
                end->kind = k;
    if (end->kind == NULL)
        die("%s is no way to %s", kind, written ? "write" : "read");
}

static void say_ready(void)
{
    puts("{}");
    fflush(stdout);
}

/* Passes the next messages to `use`, if any come. */
static void carry(void (*use)(const struct batch *batch))
{
    static struct batch batch;

    batch.n = 0;
    from.kind->read(&from, &batch);
    if (batch.n == 0)
        return;
    use(&batch);
    if (from.kind->acknowledge != NULL)
        from.kind->acknowledge(&from);
}

static void pass_on(const struct batch *batch)
{
    to.kind->write(&to, batch);
}

static void relay(void)
{
    from.kind->open(&from);
    say_ready();
    for (;;)
        carry(pass_on);
}

/* ---- the load ---- */

static void write_next(size_t n, uint64_t due, uint64_t step_ns)
{
    static struct batch batch;
    char value[VALUE_BYTES];

    memset(value, 'x', sizeof(value));
    for (batch.n = 0; batch.n < n; sent++, due += step_ns) {
        int key_len = snprintf(value, sizeof(value), KEY_PREFIX "%06u", (unsigned)(sent % KEYS));

        value[key_len] = ' ';
        batch_add(&batch, value, (size_t)key_len, value, sizeof(value));
        if (atomic_exchange(&due_ns[sent % KEYS], due) != 0)
            die("message %llu has not arrived", (unsigned long long)(sent - KEYS));
    }
    pass_on(&batch);
}

static void count(const struct batch *batch)
{
    uint64_t now = clock_mono_ns();

    for (const struct message *m = batch->messages; m < batch->messages + batch->n; m++) {
        const char *key = m->value;
        uint64_t due;

        /* A change record may name the pattern, too. */
        while ((key = strstr(key, KEY_PREFIX)) != NULL && *(key += strlen(KEY_PREFIX)) != '0')
            continue;
        due = key == NULL ? 0 : atomic_exchange(&due_ns[strtoul(key, NULL, 10) % KEYS], 0);
        if (due == 0)
            die("this came twice, or was never sent: %s", m->value);
        hist_add(&latency, now - due);
    }
    arrived += batch->n;
}

static void *read_wanted(void *unused)
{
    uint64_t last_progress = clock_mono_ns();

    while (arrived < wanted) {
        uint64_t before = arrived;

        carry(count);
        if (arrived != before)
            last_progress = clock_mono_ns();
        else if (clock_mono_ns() > last_progress + PATIENCE_NS)
            die("nothing came for a minute, after %llu messages", (unsigned long long)before);
    }
    return unused;
}

/* Returns how many are due. They go together, or one slow answer would delay all that follow. */
static size_t await_turn(uint64_t due, uint64_t step_ns)
{
    struct timespec at = {(time_t)(due / 1000000000), (long)(due % 1000000000)};
    uint64_t late;

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL) == EINTR)
        continue;
    late = (clock_mono_ns() - due) / step_ns;
    return late < WRITE_BATCH ? late + 1 : WRITE_BATCH;
}

static size_t await_room(void)
{
    while (sent - arrived >= WINDOW)
        usleep(500);
    return WRITE_BATCH;
}

/* At a rate the latency counts from when a message was due, however late it was written. */
static void flow(double seconds, double rate)
{
    uint64_t due = clock_mono_ns(), end = due + (uint64_t)(seconds * 1e9);
    uint64_t step_ns = rate > 0 ? (uint64_t)(1e9 / rate) : 0;
    pthread_t reader;

    wanted = ENDLESS;
    if (pthread_create(&reader, NULL, read_wanted, NULL) != 0)
        die("no thread for the reader");
    while (wanted == ENDLESS) {
        size_t n = step_ns > 0 ? await_turn(due, step_ns) : await_room();

        if (step_ns == 0)
            due = clock_mono_ns();
        if (due >= end) /* told before the last write, or the reader would wait for more */
            wanted = sent + n;
        write_next(n, due, step_ns);
        due += n * step_ns;
    }
    pthread_join(reader, NULL);
}

/* Returns the number of messages. */
static uint64_t obey(const char *line)
{
    uint64_t sent_before = sent, arrived_before = arrived;
    double seconds, rate, n;

    if (sscanf(line, "write %lf", &n) == 1) {
        while (sent - sent_before < (uint64_t)n)
            write_next(WRITE_BATCH, clock_mono_ns(), 0);
        return sent - sent_before;
    }
    if (sscanf(line, "flow %lf %lf", &seconds, &rate) == 2) {
        flow(seconds, rate);
    } else if (strcmp(line, "read\n") == 0) {
        wanted = sent;
        read_wanted(NULL);
    } else {
        die("unknown command %s", line);
    }
    return arrived - arrived_before;
}

static void load(void)
{
    char line[100];

    say_ready();
    while (fgets(line, sizeof(line), stdin) != NULL) {
        uint64_t start, n;

        if (from.client == NULL)
            from.kind->open(&from);
        memset(&latency, 0, sizeof(latency));
        start = clock_mono_ns();
        n = obey(line);
        printf("{\"operations\": %llu, \"rate\": %.0f", (unsigned long long)n,
               (double)n * 1e9 / (double)(clock_mono_ns() - start));
        hist_print(&latency);
        puts("}");
        fflush(stdout);
    }
}

int main(int argc, char **argv)
{
    bool is_relay = argc == 4 && strcmp(argv[1], "relay") == 0;

    if (!is_relay && (argc != 4 || strcmp(argv[1], "load") != 0))
        die("usage: pump relay FROM TO, or pump load TO FROM");
    parse_end(&from, argv[is_relay ? 2 : 3], false);
    parse_end(&to, argv[is_relay ? 3 : 2], true);
    to.kind->open(&to);
    if (is_relay)
        relay();
    else
        load();
    return 0;
}
