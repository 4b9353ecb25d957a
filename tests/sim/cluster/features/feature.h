/* A feature workload is a row in features.def and three functions:
 *
 *   _setup    creates what it needs in the healthy cluster, and sets the ack level of its items
 *   _step     writes one item; true if that was acknowledged. One thread repeats it during the faults
 *   _verify   reads everything back without consuming it; repeated until it is true or the time is up */
#ifndef GM_TESTS_SIM_FEATURES_FEATURE_H
#define GM_TESTS_SIM_FEATURES_FEATURE_H

#include "cluster/amqp_client.h"
#include "cluster/kafka_client.h"
#include "cluster/resp_client.h"
#include "cluster/world.h"
#include "items.h"

enum { FEATURE_TIMEOUT_MS = 700 };

struct workload {
    struct items items;
    struct resp *resp;                 /* owned */
    struct kafka *kafka;               /* owned */
    struct amqp *publisher, *consumer; /* owned; NULL: not connected */
    uint8_t priority;                  /* of the next queue_write */
    unsigned body_bytes;               /* to which queue_write pads the item's number; 0: no padding */
};

#define X(name, prefix, flags)                                                                               \
    void prefix##_setup(struct workload *w);                                                                 \
    bool prefix##_step(struct workload *w);                                                                  \
    bool prefix##_verify(struct workload *w);
#include "features.def"
#undef X

/* Records why verification has not succeeded yet, and returns false. */
bool feature_pending(const char *format, ...) __attribute__((format(printf, 1, 2)));
const char *feature_pending_reason(void);
/* Runs an administrative command, which must succeed. */
void feature_admin(const char *command);
/* Quorum or synced, by the seed. */
enum ack_level feature_draw_level(void);

/* Repeats a request of _setup until it succeeds. */
#define SETUP(succeeded)                                                                                     \
    for (unsigned setup_tries = 0; !(succeeded); world_sleep_ms(20)) {                                       \
        if (++setup_tries == 200)                                                                            \
            world_fail("%s: setup fails: %s", __func__, #succeeded);                                         \
    }

/* ---- redis_items.c: scripts get the lane's hash tag as `tag`, the item as `n` and redis.call as `call` ---- */

enum outcome keys_write(struct workload *w, unsigned lane, unsigned n, const char *script);
/* Adds the numbers that the script returns or passes to `add`. `n` is the last item. */
bool keys_read(struct workload *w, unsigned lane, const char *script, struct view *v);
bool keys_read_all_lanes(struct workload *w, const char *script, struct view *v);

/* ---- amqp_items.c: arguments as for amqp_declare_with ---- */

/* Connects to a random node; NULL: that failed. */
struct amqp *queue_connect(void);
void queue_disconnect(struct amqp **c);
/* A quorum queue for ack level synced, otherwise a classic one. */
void queue_create(const char *queue, enum ack_level level, const char *arguments);
void queue_create_stream(const char *queue);
/* Also binds the queue to it. */
bool exchange_create(const char *name, const char *type, const char *arguments, const char *queue);
enum outcome queue_write(struct workload *w, const char *exchange, const char *key, const char *headers,
                         unsigned n);
/* Receives one message on w->consumer. */
bool queue_receive(struct workload *w, const char *queue, struct amqp_event *ret);
/* Receives one message and removes its item. */
bool queue_acknowledge_one(struct workload *w, const char *queue);
bool queue_read(const char *queue, const char *arguments, struct view *v);

/* ---- reassignment_workload.c: lets "topic-moves" reassign this topic, whose name must stay valid ---- */

void topic_moves_add(const char *topic, unsigned partitions);

/* ---- kafka_items.c ---- */

struct item_record {
    const char *key;      /* NULL: null */
    unsigned value;       /* 0: null */
    const char *redis_op; /* the value of that header; NULL: none */
    unsigned age_s;
};

/* configs: names and values, ending with NULL; or NULL. */
void topic_create(struct workload *w, const char *topic, unsigned partitions, enum ack_level level,
                  const char *const *configs);
/* Produces to partition 0, without retries. ret_offset may be NULL. */
enum outcome topic_write(struct workload *w, const char *topic, struct item_record record,
                         int64_t *ret_offset);
bool topic_start(struct workload *w, const char *topic, unsigned partition, int64_t *ret);
/* Visits all committed records. */
bool topic_scan(struct workload *w, const char *topic, unsigned partition, kafka_record_fn *each, void *arg);
/* Add the number in each record's value, or at the end of its key. */
bool topic_read(struct workload *w, const char *topic, struct view *v);
bool topic_read_keys(struct workload *w, const char *topic, struct view *v);
/* The last decimal number in the text, or 0. */
unsigned item_number(struct slice text);

#endif
