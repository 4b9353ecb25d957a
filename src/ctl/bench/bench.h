/* gomsgctl bench: load in one protocol, from one thread, on data of its own.
 *
 *   1. `open` makes keys, a topic or queues whose names hold 64 random bits, and the lanes.
 *   2. Each lane keeps at most `depth` requests under way. With a rate, a request's latency counts
 *      from when it was due, so a stall shows in all that it delayed.
 *   3. The time is up, or a signal came: what is under way is waited for.
 *   4. `close` deletes the data on a new connection, whatever went wrong before. Where even that
 *      fails, the data ends by its time to live. */
#ifndef GM_CTL_BENCH_BENCH_H
#define GM_CTL_BENCH_BENCH_H

#include "base/buf.h"
#include "ctl/client/amqp.h"
#include "ctl/command_line.h"
#include "ctl/verbs.h"
#include "metrics/metrics.h"

enum { BENCH_LANES_MAX = 256, BENCH_LIFE_MS = 600000 };

/* A client that writes and, but for Redis, one that reads what it wrote. */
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
    uint64_t *due_ns;                  /* owned: of request n at n % depth */
    int64_t position;                  /* Kafka's next offset, AMQP's last delivery tag */
    struct buf keys;                   /* Redis: their numbers, each a be32 */
};

struct bench {
    struct ctl_options options;
    const char *address, *vhost;
    int time_ms, rate, size, depth, clients, batch;
    char name[32];    /* of its data */
    struct buf value; /* `size` random bytes */
    struct bench_lane lanes[BENCH_LANES_MAX];
    unsigned lane_count;
    bool made; /* there may be data to delete */
    struct bench_measure {
        uint64_t errors;
        struct hist latency;
    } measures[2];     /* of writing and of reading */
    char *first_error; /* owned */
    int code;          /* not EXIT_DONE: it cannot go on, which was said */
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

int bench_main(const struct ctl_line *l, const struct verb *v); /* the exit code */

/* ---- for the protocols: bench_link.c. Those that return false have said why. ---- */
bool bench_fail(struct bench *b, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool bench_dial(struct bench *b, const char *address, struct wire *link);
bool bench_broke(struct bench *b, const struct wire *link); /* says link->why */
/* Sends and receives what it can without waiting. */
bool bench_transfer(struct bench *b, struct wire *link, bool readable);
/* Sends link->out, and waits until more is in link->in. */
bool bench_await(struct bench *b, struct wire *link);
void bench_note(struct bench *b, unsigned measure, uint64_t due_ns, uint64_t count);
void bench_note_error(struct bench *b, unsigned measure, struct slice text);
/* The lane's oldest request is answered; returns when it was due. */
uint64_t bench_answered(const struct bench *b, struct bench_lane *lane);

#endif
