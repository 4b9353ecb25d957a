/* gomsgctl bench: a single-threaded load generator for one protocol, on temporary data.
 *
 *   1. `open` creates the lanes, and keys, a topic or queues whose names contain 64 random bits.
 *   2. Each lane has at most `depth` requests in flight. With a rate, latency is measured from a
 *      request's scheduled time, so a stall counts in every request that it delayed.
 *   3. When the time is up or a signal arrives, the run waits for in-flight requests.
 *   4. `close` deletes the data on a new connection, even after an error. If that fails too, the
 *      data expires by its TTL. */
#ifndef GM_CTL_BENCH_BENCH_H
#define GM_CTL_BENCH_BENCH_H

#include "base/buf.h"
#include "ctl/client/amqp.h"
#include "ctl/command_line.h"
#include "ctl/verbs.h"
#include "metrics/metrics.h"

enum { BENCH_LANES_MAX = 256, BENCH_TTL_MS = 600000 };

/* A lane is a writer connection and, except for Redis, a reader that consumes its messages. */
struct bench_lane {
    union { /* an amqp_link begins with its wire */
        struct wire writer;
        struct amqp_link publisher;
    };
    union {
        struct wire reader;
        struct amqp_link consumer;
    };
    unsigned index;
    uint64_t sent, answered, received; /* requests */
    uint64_t *due_ns;                  /* owned; request n is at n % depth */
    int64_t position;                  /* Kafka's next offset, AMQP's last delivery tag */
    struct buf keys;                   /* Redis: key numbers, each a be32 */
};

struct bench {
    struct ctl_options options;
    const char *address, *vhost;
    int time_ms, rate, size, depth, clients, batch;
    char name[32];    /* name of the temporary data */
    struct buf value; /* `size` random bytes */
    struct bench_lane lanes[BENCH_LANES_MAX];
    unsigned lane_count;
    bool created; /* there may be data to delete */
    struct bench_measure {
        uint64_t errors;
        struct hist latency;
    } measures[2];     /* for writes and reads */
    char *first_error; /* owned */
    int code;          /* if not EXIT_DONE, a fatal error was printed */
};

struct bench_protocol {
    const char *name, *measures[2];
    int depth;
    bool (*open)(struct bench *b);
    void (*send)(struct bench *b, struct bench_lane *lane); /* into writer.out */
    /* Handles what is whole in link->in; returns how many bytes the caller must consume. */
    size_t (*take)(struct bench *b, struct bench_lane *lane, struct wire *link);
    bool (*close)(struct bench *b);
};
extern const struct bench_protocol bench_resp, bench_kafka, bench_amqp;

int bench_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */

/* ---- helpers for the protocols; they print the error before returning false ---- */
bool bench_fail(struct bench *b, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool bench_dial(struct bench *b, const char *address, struct wire *link);
bool bench_io_error(struct bench *b, const struct wire *link); /* prints link->why */
/* Sends and receives what it can without waiting. */
bool bench_transfer(struct bench *b, struct wire *link, bool readable);
/* Sends link->out and waits for more input in link->in. */
bool bench_await(struct bench *b, struct wire *link);
void bench_record(struct bench *b, unsigned measure, uint64_t due_ns, uint64_t count);
void bench_record_error(struct bench *b, unsigned measure, struct slice text);
/* Marks the lane's oldest request as answered and returns its scheduled time. */
uint64_t bench_answered(const struct bench *b, struct bench_lane *lane);

#endif
