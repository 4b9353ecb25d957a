/* The ends between which bench-pump carries messages (bridge_relay.c). One thread uses an end at a time. */
#ifndef BENCH_PUMP_H
#define BENCH_PUMP_H

#include "tests/bench/load.h"

#define BATCH_MAX 1000
#define KEY_PREFIX "user:"
#define READ_WAIT_MS 1000

/* Both are text. */
struct message {
    char key[32], value[1024];
    size_t value_len;
};

struct batch {
    size_t n;
    struct message messages[BATCH_MAX];
};

struct end {
    const struct kind *kind;
    int port;      /* of 127.0.0.1 */
    char name[64]; /* of the stream, topic or queue */
    void *client;  /* owned; it ends with the process */
};

/* A way to write, or to read. */
struct kind {
    const char *name;
    void (*open)(struct end *end);
    /* Returns when the server has acknowledged all. */
    void (*write)(struct end *end, const struct batch *batch);
    /* Adds what is there to an empty batch; waits at most READ_WAIT_MS for the first. */
    void (*read)(struct end *end, struct batch *batch);
    /* Tells the server that the batch read last is dealt with. May be NULL. */
    void (*acknowledge)(struct end *end);
};

/* Each ends with a row without a name. */
extern const struct kind pump_resp_kinds[], pump_kafka_kinds[], pump_amqp_kinds[];

void batch_add(struct batch *batch, const void *key, size_t key_len, const void *value, size_t value_len);

#endif
