/* A client for a Kafka cluster, which is one "side" of a migration: caches brokers, topics and leaders, and
 * routes requests to the right broker. Single-threaded.
 *
 * A transient error, such as a broken connection or a leader change, is recorded, and the caller tries again
 * after side_retry. A fatal error is printed at once and sets `code`. A transient error that persists becomes
 * fatal. */
#ifndef GM_CTL_CLIENT_KAFKA_CLUSTER_H
#define GM_CTL_CLIENT_KAFKA_CLUSTER_H

#include <jansson.h>

#include "ctl/client/kafka.h"

enum { SIDE_ID_BYTES = 16, SIDE_CONTROLLER = -1, SIDE_FAILED = INT16_MIN };
#define SIDE_OFFSET_MAX (INT64_MAX / 2) /* so offset + count cannot overflow */

struct side_part {
    struct side_topic *topic; /* borrowed */
    int32_t index, leader;
    bool wanted;        /* side_send includes it; cleared by a successful response */
    bool in_flight;     /* part of the request in flight */
    int64_t offset;     /* result of side_offsets or side_produce */
    struct slice batch; /* borrowed: for side_produce */
    void *user;         /* borrowed: the caller's */
};

struct side_topic {
    char *name;                /* owned; has only the characters that Kafka allows */
    size_t index;              /* index in side.topics */
    uint8_t id[SIDE_ID_BYTES]; /* zeros before Kafka 2.8 */
    bool internal, listed;     /* listed: in the last metadata */
    bool used;                 /* a change of its id is fatal */
    struct side_part **parts;  /* owned; element addresses are stable */
    int32_t count;
};

struct side_broker {
    int32_t id;
    char address[KAFKA_ADDRESS_MAX];
    struct wire wire;
};

struct side {                   /* zero-initialise and set the first three fields */
    struct ctl_options options; /* `server` is the bootstrap address */
    struct link_login login;
    int retry_limit_ms;
    char *cluster_id; /* owned */
    const struct link_api *metadata;
    bool offers[INT8_MAX];       /* by API key */
    struct wire seed;            /* for metadata */
    size_t next_seed;            /* next broker to use as `seed` */
    struct side_broker *brokers; /* owned */
    size_t broker_count;
    int32_t controller;
    struct side_topic **topics; /* owned; element addresses are stable */
    size_t topic_count;
    json_t *topic_index; /* owned; maps a name to its index in `topics` */
    struct buf request;
    size_t fetches;
    uint64_t error_since_us; /* start of the current transient error, or 0 */
    char why[600];
    int code; /* EXIT_DONE until a fatal error */
};

/* Functions that return bool return false after any error, unless they are documented to retry. */
/* Every error is fatal here. If the broker seems to require a login, `log_in` (or NULL) may set one. */
bool side_open(struct side *s, bool (*log_in)(void *arg), void *arg);
void side_close(struct side *s);
void side_change_login(struct side *s, struct link_login login); /* closes the connections */
bool side_refresh(struct side *s);
struct side_topic *side_topic(const struct side *s, struct slice name); /* NULL if unknown */
struct side_part *side_part(const struct side_topic *t, int64_t index); /* `t` may be NULL */

/* The first two return false. The text is escaped for the terminal. */
bool side_fail(struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
bool side_transient(struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
void side_warn(const struct side *s, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns true if `code` is 0. Otherwise raises a transient or fatal error for the partition. */
bool side_check_part(struct side *s, const struct side_part *p, int16_t code);
/* Backs off and refreshes the metadata. Returns false after a fatal error. */
bool side_retry(struct side *s);
void side_recovered(struct side *s); /* ends the transient error */

/* ---- one request to one broker ---- */

struct kout *side_begin(struct side *s, struct link_request *r, const struct link_api *api);
/* Sends a finished request once. On success, *ret_code is the response's first non-retriable error, or 0. */
bool side_call_once(struct side *s, int32_t broker, const struct link_request *r, struct kin *ret,
                    int16_t *ret_code);
/* These finish the request and retry transient errors. They return the first non-retriable error, 0 or
 * SIDE_FAILED. The response is valid until the next request. */
int16_t side_call(struct side *s, int32_t broker, struct link_request *r, struct kin *ret);
int16_t side_call_coordinator(struct side *s, struct slice group, struct link_request *r, struct kin *ret);
/* Returns true if `code`, a result of the calls above, is 0. Otherwise fails with `what` and `name`. */
bool side_check(struct side *s, int16_t code, const char *what, const char *name);

/* ---- a request to each leader ---- */

struct side_exchange {
    const struct link_api *api;
    const char *name, *index; /* response fields that hold the topic name and partition index */
    void (*head)(struct kout *o, void *arg);
    void (*topic)(struct kout *o, const char *name);
    void (*part)(struct kout *o, const struct side_part *p, void *arg);
    void (*tail)(struct kout *o); /* or NULL */
    /* `in` is positioned after the partition's ErrorCode. */
    bool (*take)(struct side *s, struct kin *in, struct side_part *p, int16_t code);
};

/* Sends the request for the `wanted` partitions in `parts`, which must be grouped by topic. */
bool side_send(struct side *s, const struct side_exchange *x, struct side_part *const *parts, size_t count,
               void *arg);
/* Stores each partition's log start offset or high watermark in its `offset`. Retries transient errors. */
enum side_which { SIDE_START = -2, SIDE_END = -1 };
bool side_offsets(struct side *s, struct side_part *const *parts, size_t count, enum side_which which);
/* Produces the `batch` of each `wanted` partition and stores its base offset in `offset`. */
bool side_produce(struct side *s, struct side_part *const *parts, size_t count);

#endif
